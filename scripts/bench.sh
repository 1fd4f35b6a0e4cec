#!/usr/bin/env bash
# Benchmarks the binaries against baselines from the same run, prints a table and
# writes bench.json. The server is pinned to the first CPU and the load generator
# to the rest. See docs/performance.md for the groups and the BENCH_ variables.
#
#   scripts/bench.sh [GROUP|PATTERN] [TEST FLAG...]
#
#   scripts/bench.sh scale                                 one group
#   scripts/bench.sh 'Heartbeat/SQLite' -test.count 6      repeat one, for benchstat
#   BENCH_NODES=500 scripts/bench.sh 'Fleet/SQLite/./Rollout'
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"

# The benchmarks run in another directory.
export BENCH_JSON=${BENCH_JSON:-$root/bench.json}
for name in BENCH_JSON BENCH_SERVER BENCH_PROFILE; do
	if [[ -n ${!name:-} ]]; then export "$name=$(realpath -m "${!name}")"; fi
done
cd "$root"

pattern=.
if [[ ${1:--} != -* ]]; then
	pattern=$1
	shift
fi
scale='^Benchmark(Heartbeat|Command|CommandLatency|Fleet|Flood)$'
case $pattern in
scale) pattern=$scale/SQLite ;;
postgres) pattern=$scale/PostgreSQL ;;
rollout) pattern=GatedRollout/SQLite ;;
agent) pattern='^Benchmark(IdleAgent|Size)$' ;;
kube) pattern='^BenchmarkKube' ;;
mesh) pattern='^BenchmarkMesh' ;;
workloads) pattern='^Benchmark(History|Deploy|Database|Ingress|Registry)' ;;
esac

# The benchmarks for SQLite and Kubernetes need no other software.
wrappers=()
if [[ $pattern != */SQLite* && $pattern != '^BenchmarkKube' ]]; then
	if [[ $pattern != */PostgreSQL* ]] || ! scripts/postgres.sh installed; then scripts/setup.sh bench; fi
	wrappers=("$root/scripts/postgres.sh" run --durable)
fi

dir=$(mktemp -d "${TMPDIR:-/tmp}/beckon-bench.XXXXXX")
trap 'rm -rf "$dir"' EXIT
go test -c -o "$dir/bench.test" ./e2e/bench

last=$(($(nproc --all) - 1))
if ((last > 0)) && have taskset && taskset -c "0-$last" true 2>/dev/null; then
	export BENCH_CPU=0
	wrappers+=(taskset -c "1-$last")
fi
cd e2e/bench
"${wrappers[@]}" "$dir/bench.test" -test.run '^$' -test.bench "$pattern" -test.benchtime 1x -test.timeout 3h "$@" |
	tee "$dir/log"
grep -q '^Benchmark' "$dir/log" || die "no benchmark matches \"$pattern\""
