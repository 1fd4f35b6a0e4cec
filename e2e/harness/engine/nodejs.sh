#!/usr/bin/env bash
# Writes a root file system with Node.js, npm and BusyBox to TAR. SOURCE is a
# directory of unpacked packages.
#
#   nodejs.sh TAR SOURCE
set -euo pipefail
umask 022
tar=$1 source=$2
work=$(mktemp -d "$tar.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{bin,etc,root,tmp}

cd "$source"
triplet=$(uname -m)-linux-gnu
tar -cf - --exclude='*.d.ts' --exclude='*.map' --exclude='*.md' --exclude='@babel' --exclude='core-js*' \
	--exclude='caniuse*' --exclude='lodash*' usr/bin/{node,npm,npx} usr/share/nodejs |
	tar -xf - -C "$root"

# Resolve the libraries with the source's own loader, because the source may be
# a different Debian release than the host.
loader=$(compgen -G "lib/$triplet/ld-linux*")
install -D "$loader" "$root$(ldd /bin/sh | awk '/ld-linux/ { print $1 }')"
mkdir -p "$root/lib/$triplet"
for binary in /bin/busybox usr/bin/node; do
	if ldd "$binary" >/dev/null 2>&1; then # BusyBox may be static
		"$loader" --library-path "usr/lib/$triplet:lib/$triplet" --list "$binary"
	fi
done | awk '$2 == "=>" { print $3 }' | sort -u | xargs cp -t "$root/lib/$triplet"

cd "$root"
cp /bin/busybox bin/
"$root/bin/busybox" --install bin
ln -s /bin/env usr/bin/env
echo 'root:x:0:0::/root:/bin/sh' >etc/passwd
chmod 1777 tmp
tar --numeric-owner -cf ../rootfs.tar .
mv ../rootfs.tar "$tar"
