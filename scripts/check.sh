#!/usr/bin/env bash
# Runs the static checks. All of them run even if one fails. The tools and the
# vulnerability database are built from Go modules and cached.
#
# With --fix, it formats the code instead.
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"

tools=$cache/tools-$GOTOOLCHAIN # govulncheck must be built by the toolchain it scans with
failed=()

# check NAME COMMAND... runs one check and prints its output only on failure.
check() {
	local name=$1 start=$EPOCHREALTIME output
	shift
	if output=$("$@" 2>&1); then
		log "$(printf '%-24s ok  %4d ms' "$name" $(((${EPOCHREALTIME/[.,]/} - ${start/[.,]/}) / 1000)))"
		return
	fi
	log "$(printf '%-24s FAILED' "$name")"
	printf '%s\n' "$output" >&2
	failed+=("$name")
}

build_tools() { GOBIN=$tools go -C scripts/tools install tool; }

# tidy verifies the module files. SQLite's generated code works with exactly
# one version of modernc.org/libc, so that version must not drift.
tidy() {
	go mod tidy -diff && go mod verify || return
	local wanted found
	wanted=$(awk '$1 == "modernc.org/libc" { print $2 }' "$(go list -m -f '{{.Dir}}' modernc.org/sqlite)/go.mod")
	found=$(go list -m -f '{{.Version}}' modernc.org/libc)
	[[ $wanted == "$found" ]] || {
		echo "modernc.org/libc is $found, but modernc.org/sqlite requires $wanted: run go get modernc.org/libc@$wanted"
		return 1
	}
}

# vulnerabilities runs govulncheck offline, against a database built from the
# pinned golang.org/x/vulndb module.
vulnerabilities() {
	local db
	db=$cache/vulndb-$(go -C scripts/tools list -m -f '{{.Version}}' golang.org/x/vulndb) || return
	[[ -d $db ]] || build_vulndb "$db" || return
	"$tools/govulncheck" -db "file://$db" ./...
}

build_vulndb() {
	local source
	source=$(go -C scripts/tools list -m -f '{{.Dir}}' golang.org/x/vulndb) || return
	rm -rf "$1.new"
	"$tools/indexdb" -vulns "$source/data/osv" -out "$1.new" && mv -T "$1.new" "$1"
}

"$root/scripts/setup.sh" check
mkdir -p "$cache"
if [[ ${1:-} == --fix ]]; then
	build_tools
	exec "$tools/golangci-lint" fmt
fi
check tools build_tools
check golangci-lint "$tools/golangci-lint" run
check modules tidy
check "release tool" go -C scripts/release test -vet=all .
check shellcheck shellcheck -x scripts/*.sh server/internal/release/install.sh scripts/release/*/p* .ci/run
for api in agent operator; do
	check "OpenAPI $api" "$tools/oasdiff" validate "schema/openapi/$api.yaml"
done
check compatibility scripts/baseline.sh check "$tools/oasdiff"
check govulncheck vulnerabilities
((${#failed[@]} == 0)) || die "failed: ${failed[*]}"
