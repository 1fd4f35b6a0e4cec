#!/usr/bin/env bash
# Caches linked test binaries, which Go's build cache does not store. It retains the
# latest binary of each package, and runs all tools other than the linker unchanged.
#
#   go test -toolexec "scripts/linkcache.sh DIR" PACKAGE...
set -euo pipefail

dir=$1
shift
[[ ${1##*/} == link && ${2:-} == -o && $* =~ \ -buildid=([^ ]+) ]] || exec "$@"

# The build ID is a hash of the linker, its flags and every package that it reads.
build_id=${BASH_REMATCH[1]} output=$3
package_dir=$dir/${TOOLEXEC_IMPORTPATH//\//_}
entry=$package_dir/${build_id//\//.}.bin
if cp "$entry" "$output" 2>/dev/null; then exit; fi

# store replaces the package's cached binary, unless less than 10 GiB of disk is free.
store() {
	rm -rf "$package_dir" && mkdir -p "$package_dir" &&
		(($(df -Pk "$dir" | awk 'NR == 2 { print $4 }') > 10 * 1024 * 1024)) &&
		cp "$output" "$entry.$$" && mv "$entry.$$" "$entry"
}

"$@"
store || true # the next run links again
