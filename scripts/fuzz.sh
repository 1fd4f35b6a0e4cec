#!/usr/bin/env bash
# Runs each fuzz target for FUZZ_TIME (default: 1m) and stops at the first
# failure. go test saves the failing input under testdata/fuzz; commit it.
#
#   scripts/fuzz.sh [NAME]    run only targets whose name contains NAME
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"

found=0
while IFS=: read -r file name; do
	log "running $name"
	go test -run '^$' -fuzz "^$name\$" -fuzztime "${FUZZ_TIME:-1m}" "./${file%/*}"
	found=$((found + 1))
done < <(git grep -o "^func Fuzz[A-Za-z]*${1-}[A-Za-z]*" -- '*_test.go' | sed 's/func //')
((found > 0)) || die "no fuzz target matches ${1-}"
