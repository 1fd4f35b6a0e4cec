#!/usr/bin/env bash
# Writes DIR/rootfs.tar with the given binaries and their shared libraries.
#
#   rootfs.sh DIR NAME=PATH...
set -eu
umask 022
mkdir -p "$1"/root/{bin,etc,tmp,var/lib/nginx}
cd "$1/root"
shift
for pair in "$@"; do
	cp --preserve=xattr "${pair#*=}" "bin/${pair%%=*}"
	ldd "${pair#*=}" | grep -o '/[^ ]*' | xargs -r cp --parents -t .
done
"$PWD/bin/busybox" --install bin
chmod 1777 tmp
printf 'root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n' >etc/passwd
printf 'root:x:0:\nnogroup:x:65534:\n' >etc/group
tar --xattrs --xattrs-include=security.capability -cf ../rootfs.tar .
