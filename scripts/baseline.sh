#!/usr/bin/env bash
# Manages the compatibility baseline in schema/baseline. See docs/compatibility.md.
#
#	scripts/baseline.sh check OASDIFF   report breaking changes since the baseline
#	scripts/baseline.sh update          make the current commit the baseline
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"

baseline=schema/baseline
documents=(agent operator messages)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# collect writes the current OpenAPI documents to $work.
collect() {
	cp schema/openapi/{agent,operator}.yaml "$work"
	go run ./schema/generate -messages >"$work/messages.yaml"
}

# levels overrides oasdiff's default severities: clients tolerate unknown enum
# values, and no field or parameter may be removed, even an optional one. See
# PROTOCOL.md, "Compatibility".
levels() {
	cat <<-END
		response-property-enum-value-added info
		response-mediatype-enum-value-added info
		request-parameter-removed err
		request-property-removed err
		response-optional-property-removed err
	END
}

check() {
	local oasdiff=$1 name broken=()
	collect
	for name in "${documents[@]}"; do
		gzip -dc "$baseline/$name.yaml.gz" >"$work/baseline.yaml"
		"$oasdiff" breaking --fail-on ERR --severity-levels <(levels) \
			"$work/baseline.yaml" "$work/$name.yaml" || broken+=("$name")
	done
	((${#broken[@]} == 0)) || die "breaking changes in: ${broken[*]}; see docs/compatibility.md"
}

# update stores the current OpenAPI documents as the baseline. They are compressed so
# that searches and bulk edits skip them.
update() {
	local name
	go run ./schema/generate
	git diff --quiet HEAD -- . ":!$baseline" || die "commit your changes and the generated files first"
	collect
	mkdir -p "$baseline"
	for name in "${documents[@]}"; do
		gzip -9nc "$work/$name.yaml" >"$baseline/$name.yaml.gz"
	done
	git rev-parse HEAD >"$baseline/commit.txt"
}

case ${1:-}/$# in
check/2) check "$2" ;;
update/1) update ;;
*) die "usage: scripts/baseline.sh check OASDIFF | update" ;;
esac
