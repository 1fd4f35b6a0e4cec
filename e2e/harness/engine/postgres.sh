#!/usr/bin/env bash
# Writes an image with the layout of the official PostgreSQL image to TAR, in the
# format of docker save. SOURCE is / or a directory of unpacked packages.
#
#   postgres.sh TAR SOURCE VERSION
set -euo pipefail
umask 022
tar=$1 source=$2 home=usr/lib/postgresql/$3
work=$(mktemp -d "$tar.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{bin,etc,tmp,run/postgresql,usr/local/bin,var/lib/postgresql/data}

cd "$source"
tar -cf - --exclude='llvmjit*' --exclude=bitcode --exclude=man --exclude=pgxs \
	"$home" "usr/share/postgresql/$3" usr/lib/locale/C.utf8 usr/bin/locale | tar -xf - -C "$root"
tar -cf - -C / --exclude=right --exclude=posix usr/share/zoneinfo | tar -xf - -C "$root"

# Resolve the libraries with the source's own loader, because the source may be
# a different Debian release than the host.
triplet=$(uname -m)-linux-gnu
libraries=$source/usr/lib/$triplet:$source/lib/$triplet
loader=$(compgen -G "$source/usr/lib/$triplet/ld-linux*" || compgen -G "$source/lib/$triplet/ld-linux*")
interpreter=$(ldd /bin/sh | awk '/ld-linux/ { print $1 }')
install -D "$loader" "$root$interpreter"
mkdir -p "$root/lib/$triplet"
for binary in /bin/{busybox,bash} "$root/$home"/{bin/{postgres,psql},lib/{pgcrypto,uuid-ossp}.so}; do
	if ldd "$binary" >/dev/null 2>&1; then # BusyBox may be static
		"$loader" --library-path "$libraries" --list "$binary"
	fi
done | awk '$2 == "=>" { print $3 }' | sort -u | xargs cp -t "$root/lib/$triplet"

cd "$root"
cp /bin/{busybox,bash} bin/
"$root/bin/busybox" --install bin
ln -s /run var/run
ln -s /usr/share/zoneinfo/Etc/UTC etc/localtime
printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n' >etc/passwd
printf 'root:x:0:\npostgres:x:999:\n' >etc/group
printf '#!/bin/sh\necho "the test image has no entrypoint script" >&2\nexit 1\n' >usr/local/bin/docker-entrypoint.sh
chmod 755 usr/local/bin/docker-entrypoint.sh
chown -R 999:999 run/postgresql var/lib/postgresql
chmod 1777 tmp var/lib/postgresql var/lib/postgresql/data
chmod 3777 run/postgresql
tar --numeric-owner -cf ../layer.tar .

cd "$work"
cat >config.json <<JSON
{
  "os": "linux", "architecture": "$(dpkg --print-architecture)",
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]},
  "config": {
    "Env": ["PATH=/usr/local/bin:/usr/bin:/bin:/$home/bin", "LANG=C.UTF-8",
      "PG_MAJOR=$3", "PGDATA=/var/lib/postgresql/data"],
    "Volumes": {"/var/lib/postgresql/data": {}}, "ExposedPorts": {"5432/tcp": {}},
    "StopSignal": "SIGINT", "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["postgres"]
  }
}
JSON
cat >manifest.json <<JSON
[{"Config": "config.json", "RepoTags": ["postgres:$3"], "Layers": ["layer.tar"]}]
JSON
tar -cf image.tar manifest.json config.json layer.tar
mv image.tar "$tar"
