#!/usr/bin/env bash
# Compares the OpenAPI documents with those of a release. A breaking change
# requires a higher protocol version.
#
#	scripts/compatible.sh OASDIFF TAG
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"
(($# == 2)) || die "usage: scripts/compatible.sh OASDIFF TAG"
oasdiff=$1
release=$2

# levels overrides oasdiff's default severities: clients tolerate unknown enum
# values, and the operator API rejects unknown fields and parameters. See
# PROTOCOL.md, "Compatibility".
levels() {
	cat <<-END
		response-property-enum-value-added info
		request-parameter-removed err
		request-property-removed err
	END
}

# protocol extracts api.Protocol from the Go source on stdin.
protocol() { sed -n 's/^const Protocol = \([0-9]*\)$/\1/p'; }

released=$(git show "$release:api/protocol.go" | protocol)
current=$(protocol <api/protocol.go)
if ((current > released)); then
	log "protocol changed from $released to $current since $release; breaking changes are allowed"
	exit
fi
broken=()
for document in schema/openapi/agent.yaml schema/openapi/operator.yaml; do
	"$oasdiff" breaking --fail-on ERR --severity-levels <(levels) \
		<(git show "$release:$document") "$document" || broken+=("$document")
done
((${#broken[@]} == 0)) ||
	die "${broken[*]}: breaking change since $release; revert it, or increment api.Protocol and serve both versions"
