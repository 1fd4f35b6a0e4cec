#!/usr/bin/env bash
# Captures the console's pages. See docs/testing.md, "Screenshots".
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"

scripts/setup.sh screenshots
dir=${SCREENSHOTS_DIR:-screenshots}
mkdir -p "$dir"
SCREENSHOTS_DIR=$(cd "$dir" && pwd) BECKON_CI=1 \
	go test -count=1 -run '^(TestEveryPageHasAScene|TestScenes)$' ./e2e/console
log "saved in $dir"
