#!/usr/bin/env bash
# Runs a command with TMPDIR on a new in-memory file system, where fsync is free.
# It uses /tmp instead without root, or with less than 8 GiB of available memory.
#
#   scripts/tmpfs.sh CMD...
set -euo pipefail

available_kib=$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo 2>/dev/null || true)
dir=$(mktemp -d /tmp/bXXX) # short, because socket paths are limited to 107 bytes
if ((${available_kib:-0} < 8 * 1024 * 1024)) || ! mount -t tmpfs beckon-test "$dir" 2>/dev/null; then
	rmdir "$dir"
	TMPDIR=/tmp exec "$@"
fi
trap 'umount --lazy "$dir" && rmdir "$dir"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP
TMPDIR=$dir "$@"
