#!/usr/bin/env bash
# Runs a command with TMPDIR on a new in-memory file system, where fsync is free.
# It falls back to /tmp if it is not run as root, or if less than 8 GiB of memory is
# available.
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
