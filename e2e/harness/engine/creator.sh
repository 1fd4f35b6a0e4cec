#!/bin/sh
# A fake of the "creator" binary from the Cloud Native Buildpacks lifecycle. It checks
# that its caller follows the Platform API, and exports the image to an OCI layout.
#
# Its only buildpack detects a Procfile, runs build.sh if there is one, and makes
# the Procfile's web process the image's entrypoint.
set -eu
fail() {
	echo "ERROR: $2" >&2
	exit "$1"
}

case ${CNB_PLATFORM_API:-} in
0.12 | 0.13) ;;
*) fail 11 "platform API version '${CNB_PLATFORM_API:-}' is incompatible with the lifecycle" ;;
esac
app=/workspace layers=/layers platform=/platform layout="" layout_dir="" cache="" run_image="" skip_restore=""
while [ $# -gt 1 ]; do
	case $1 in
	-app=*) app=${1#*=} ;;
	-layers=*) layers=${1#*=} ;;
	-platform=*) platform=${1#*=} ;;
	-cache-dir=*) cache=${1#*=} ;;
	-run-image=*) run_image=${1#*=} ;;
	-layout-dir=*) layout_dir=${1#*=} ;;
	-layout) layout=1 ;;
	-skip-restore) skip_restore=1 ;;
	-no-color) ;;
	*) fail 3 "flag provided but not defined: $1" ;;
	esac
	shift
done
[ -n "$layout" ] || fail 1 "the stand-in can only export to an OCI layout"
[ "${CNB_EXPERIMENTAL_MODE:-error}" != error ] || fail 1 "experimental features are disabled"
[ "$(id -u):$(id -g)" = "$CNB_USER_ID:$CNB_GROUP_ID" ] || fail 1 "not running as the CNB user"
for dir in "$app" "$layers" "$cache" "$layout_dir"; do
	[ -w "$dir" ] || fail 1 "'$dir' is not writable"
done

echo "===> ANALYZING"
base=$layout_dir/$(echo "$run_image" | tr : /)
output=$layout_dir/$(echo "$1" | tr : /)
[ -f "$base/index.json" ] || fail 32 "the run image could not be found at path: $base"

echo "===> DETECTING"
cd "$app"
[ -f Procfile ] || fail 20 "No buildpack groups passed detection."

echo "===> BUILDING"
[ -z "$skip_restore" ] || rm -rf "${cache:?}"/*
if [ -f build.sh ]; then
	(
		for file in "$platform"/env/*; do
			[ ! -f "$file" ] || export "${file##*/}=$(cat "$file")"
		done
		CACHE_DIR=$cache sh build.sh
	) || fail 51 "failed to build"
fi

echo "===> EXPORTING"
mkdir -p "$output"
cp -R "$base"/* "$output"
blob() { echo "$output/blobs/sha256/${1#sha256:}"; }
digest() { echo "sha256:$(sha256sum | cut -d' ' -f1)"; }
# store moves a file into the layout and prints its digest and size as JSON.
store() {
	sum=$(digest <"$1")
	echo "{\"digest\": \"$sum\", \"size\": $(wc -c <"$1")}"
	mv "$1" "$(blob "$sum")"
}
cd "$layers"
manifest=$(blob "$(jq -r '.manifests[0].digest' "$base/index.json")")
tar -cf app.tar -C / "${app#/}"
jq --arg id "$(digest <app.tar)" --arg app "$app" --arg web "$(sed -n 's/^web: *//p' "$app/Procfile")" \
	'.rootfs.diff_ids += [$id] | .history += [{}] | .config += {WorkingDir: $app, Entrypoint: ["sh", "-c", $web]}' \
	"$(blob "$(jq -r .config.digest "$manifest")")" >config.json
gzip app.tar
jq --argjson config "$(store config.json)" --argjson layer "$(store app.tar.gz)" \
	'.config += $config | .layers += [.layers[0] + $layer]' "$manifest" >manifest.json
jq --argjson manifest "$(store manifest.json)" '.manifests[0] += $manifest' "$base/index.json" >"$output/index.json"
