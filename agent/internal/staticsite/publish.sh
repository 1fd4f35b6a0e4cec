#!/bin/sh
# Copies the site from /app to /srv/beckon/www and completes the nginx
# configuration. It runs in the nginx image, which may have only BusyBox.
#
#   publish.sh SPA BUILT OUTPUT_DIR CANDIDATES
#
# SPA (auto, yes or no) is whether the site is a single-page application. BUILT
# (true or false) is whether an install or build command has run.
#
# If OUTPUT_DIR is empty, it is the first of the patterns in CANDIDATES that
# matches a directory with an index.html. If BUILT is true, /source holds the files
# as they were before the build.
set -eu
umask 022
spa=$1 built=$2 dir=$3 candidates=$4
www=/srv/beckon/www

fail() {
	echo "Error: $1" >&2
	found=$(find . -maxdepth 5 -name node_modules -prune -o -name index.html -print |
		sed -e 's|/index.html$||' -e 's|^\./||' | sort | head -n 10 | tr '\n' ' ')
	echo "Directories with an index.html: ${found:-none}" >&2
	found=$(find . -mindepth 1 -maxdepth 1 ! -name '.*' | cut -c3- | sort | head -n 30 | tr '\n' ' ')
	echo "Top-level files: ${found:-none}" >&2
	exit 1
}

# check_not_stale fails if the build left the index.html in $dir unchanged and
# created or changed one in another directory, which is then likely to be the real
# output. It compares contents, because a cached build has old modification times.
check_not_stale() {
	[ "$dir" != . ] || return 0 # a candidate only if there is no build command
	cmp -s "$dir/index.html" "/source/$dir/index.html" || return 0
	written=$(find . -mindepth 1 -maxdepth 5 \( -name node_modules -o -name '.*' -o -path "./$dir" \) -prune \
		-o -name index.html -print | sort | while read -r page; do
		cmp -s "$page" "/source/$page" || echo "${page#./}"
	done | head -n 1)
	[ -z "$written" ] ||
		fail "the build wrote $written and did not change $dir/index.html: set output_dir to the directory to serve"
}

cd /app
set -f
for pattern in $candidates; do
	[ -z "$dir" ] || break
	set +f
	for match in $pattern; do
		[ -f "$match/index.html" ] || [ -f "$match/200.html" ] || continue
		[ -z "$dir" ] || fail "both $dir and $match contain a site: set output_dir to one of them"
		dir=$match
	done
	[ -z "$dir" ] || [ "$built" = false ] || check_not_stale
done
set +f
[ -n "$dir" ] || fail "found no index.html in any of: $candidates; set output_dir to the directory to serve"
[ -d "./$dir" ] || fail "output_dir $dir is not a directory: correct it, or check the build command"
case $(realpath "./$dir")/ in
/app/*) ;;
*) fail "$dir is a link to a directory outside the source: set output_dir to another directory" ;;
esac

# The copies get the current time. nginx derives ETags from time and size, so
# preserving the time would hide changes that leave the size the same.
mkdir -p "$www"
cp -RP "./$dir/." "$www"
find "$www" -mindepth 1 \( -name '.*' ! -name .well-known -o -name '*.env' \
	-o ! -type f ! -type d ! -type l \) -prune -exec rm -rf {} +
if [ "$(realpath "./$dir")" = /app ]; then
	echo "Warning: the whole source directory is public; list private files in .dockerignore"
	rm -rf "$www"/compose*.y*ml "$www"/docker-compose*.y*ml "$www"/Dockerfile*
fi
# Links must lead to a served file. Replace each with its final target, so that
# it cannot resolve differently in the running container.
find "$www" -type l -exec sh -ec '
	for link; do
		target=$(realpath "$link" 2>/dev/null) && [ -e "$target" ] || target=
		rm "$link"
		case $target in
		"$0"/*) ln -s "$target" "$link" ;;
		*) echo "Warning: skipped ${link#"$0"/}, a link to a file that is not served" ;;
		esac
	done' "$www" {} +
find "$www" ! -type l -exec chmod u=rwX,go=rX {} +
[ -n "$(find "$www" -type f | head -n 1)" ] || fail "$dir has no files to serve: check the build command and output_dir"

fallback=index.html
[ ! -f "$www/200.html" ] || fallback=200.html
if [ "$spa" = auto ]; then
	# A single-page application has one HTML page. A build may add auxiliary pages,
	# so after a build only index.html files are counted.
	pages='*.html'
	[ "$built" = false ] || pages=index.html
	spa=no
	if [ "$fallback" = 200.html ]; then
		spa=yes
	elif [ ! -f "$www/404.html" ] && [ "$(find "$www" -name "$pages" | wc -l)" -eq 1 ] &&
		grep -qsi '<script' "$www/index.html"; then
		spa=yes
	fi
fi
[ "$spa" = no ] || [ -f "$www/$fallback" ] || fail "spa is yes, but $dir has no index.html: check output_dir"
[ -f "$www/$fallback" ] || echo "Warning: $dir has no index.html, so requests for / return 404"

{
	[ "$spa" = yes ] || fallback=
	echo "set \$fallback \"$fallback\";"
	echo "set \$built $built;"
	[ ! -f "$www/404.html" ] || echo 'error_page 404 /404.html;'
} >/srv/beckon/site.conf
cat /etc/beckon/nginx.conf >/srv/beckon/nginx.conf
echo "Serving $dir (single-page application: $spa)"
