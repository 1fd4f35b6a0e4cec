#!/usr/bin/env bash
# Benchmarks the binaries against baselines from the same run and prints a
# table. It takes about thirty minutes. The process under test is pinned to the
# first CPU and the load generator to the rest. Arguments go to the test binary.
#
#   scripts/bench.sh -test.bench CommandLatency -test.count 6   repeat one, for benchstat
#   BENCH_NODES=100 scripts/bench.sh                  nodes (default: 1000; Rollout, Console: 5000)
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"
scripts/setup.sh bench

dir=$(mktemp -d "${TMPDIR:-/tmp}/beckon-bench.XXXXXX")
trap 'rm -rf "$dir"' EXIT
go test -c -o "$dir/bench.test" ./e2e/bench
# Warm the build cache while all CPUs are still available.
CGO_ENABLED=0 go build -o "$dir" ./server/cmd/beckon ./agent/cmd/beckon-agent

pin=()
last=$(($(nproc --all) - 1))
if ((last > 0)) && have taskset && taskset -c "0-$last" true 2>/dev/null; then
	export BENCH_CPU=0
	pin=(taskset -c "1-$last")
fi
cd e2e/bench
"${pin[@]}" "$dir/bench.test" -test.run '^$' -test.bench . -test.benchtime 1x -test.timeout 60m "$@"
