#!/usr/bin/env bash
# Runs a test level, after installing what it needs and starting a temporary
# PostgreSQL cluster. See docs/testing.md.
#
#   scripts/test.sh test
#   scripts/test.sh test-full [SUITE]
#   scripts/test.sh soak
#
# TESTFLAGS holds additional go test flags, such as "-v -run TestName".
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"

level=${1:-} suite=${2:-}
[[ $level =~ ^(test|test-full|soak)$ ]] || die "usage: scripts/test.sh test | test-full [SUITE] | soak"
if [[ -n $suite && $suite != unit ]] && ! compgen -G "e2e/$suite/*_test.go" >/dev/null; then
	die "unknown suite \"$suite\": docs/testing.md lists the suites"
fi
scripts/setup.sh "$@"
if [[ $level == test && -z ${TMPDIR:-} ]]; then exec scripts/tmpfs.sh scripts/test.sh "$@"; fi
[[ -n ${BECKON_TEST_POSTGRES:-} ]] || exec scripts/postgres.sh run scripts/test.sh "$@"

# The faults tag compiles in the points at which tests can inject a crash. Omitting
# DWARF speeds up linking.
export GOFLAGS="${GOFLAGS:-} -tags=faults -ldflags=-w"
# SQLite is translated C that manages its own memory. Instrumenting it would
# triple the run time without finding anything.
race=(-race '-gcflags=modernc.org/...=-d=checkptr=0' '-gcflags=modernc.org/sqlite/lib=-race=false')
read -ra extra_flags <<<"${TESTFLAGS:-}"
failed=()

BECKON_TEST_BIN=$(mktemp -d "${TMPDIR:-/tmp}/beckon-test-bin.XXXXXX")
export BECKON_TEST_BIN
trap 'rm -rf "$BECKON_TEST_BIN"' EXIT
chmod 755 "$BECKON_TEST_BIN" # some tests run the agent as another user

# build_binaries [FLAG...] builds the binaries once for all end-to-end suites.
build_binaries() { go build "$@" -o "$BECKON_TEST_BIN/" ./server/cmd/... ./agent/cmd/...; }

# run_tests NAME ARG... runs go test. A failure does not stop later steps.
# Results are never cached, because the cache cannot see Docker or the binaries.
# Parallelism exceeds the CPU count because most slow tests wait on processes.
run_tests() {
	local name=$1 start=$SECONDS
	shift
	log "running $name"
	go test -count=1 -vet=off -parallel 8 "$@" "${extra_flags[@]}" || failed+=("$name")
	log "$name took $((SECONDS - start))s"
}

# repeat_on_two_servers MODE SUITE:TESTS... runs tests of other suites against two
# servers behind HAProxy. MODE is how HAProxy handles TLS: termination or
# passthrough. TESTS is a pattern for go test -run.
repeat_on_two_servers() {
	local mode=$1 selection
	shift
	for selection in "$@"; do
		BECKON_TEST_HA=$mode run_tests "suite ${selection%%:*} on two servers with TLS $mode" \
			"${race[@]}" -timeout 30m -parallel 4 "./e2e/${selection%%:*}" -run "${selection#*:}"
	done
}

# run_core_tests_on_two_servers repeats selected end-to-end tests on two servers. It
# omits the tests that depend on a single server's files or process. Tests that need
# mutual TLS run only with TLS passthrough.
run_core_tests_on_two_servers() {
	repeat_on_two_servers termination \
		'app:SecretsArePinned|WritableMount' \
		'build:PushIsBuilt|PushedImagesRun|InterruptedPush|BuildSurvivesServerCrash' \
		'cli:Transcripts/^(access|audit|command|file|logs|output|rollout|route|settings)$' \
		'console:SignIn' \
		'database:CLIImportAndExport|RecoverFromLostNode' \
		'fleet:.' \
		'install:UpgradeAndRollback$|UpgradeRunsInBatches'
	repeat_on_two_servers passthrough \
		'cli:Transcripts/^(ca|conformance|logs)$' \
		'conformance:CurlAgent(Lifecycle|Deploys|Renews|RunsCommand)' \
		'console:Lifecycle'
}

# list_packages prints the packages of make test, in the order in which to start
# them. End-to-end suites mostly wait, and the server's packages mostly link and
# compute, so alternating them keeps the CPUs busy. The quickest packages come last.
list_packages() {
	local suites others
	# Skip the suites whose tests run only in make test-full, to avoid linking them.
	suites=$(go list ./e2e/... | grep -Ev '/e2e/(compat|ingress|journey|soak|.*/.*)$')
	others=$(go list ./server/... ./agent/... ./... | grep -v '/e2e/[^/]*$')
	paste -d '\n' <(echo "$suites") - - - - <<<"$others" | grep .
}

cross_build() {
	local platform
	for platform in linux/amd64 linux/arm64 linux/arm darwin/arm64; do
		log "building for $platform"
		GOFLAGS=-trimpath CGO_ENABLED=0 GOOS=${platform%/*} GOARCH=${platform#*/} \
			go build -buildvcs=false ./server/cmd/... ./agent/cmd/... || failed+=("build for $platform")
	done
}

# list_suites prints the names of the suites in e2e.
list_suites() { printf '%s\n' e2e/*/*_test.go | cut -d/ -f2 | uniq; }

# run_suite NAME runs one suite of make test-full. The name unit stands for all
# other packages. Suites run one at a time, because each can keep two cores busy.
run_suite() {
	local flags=("${race[@]}" -timeout 60m -parallel 4) list packages
	if [[ $1 == unit ]]; then
		list=$(go list ./... | grep -v '/e2e/[^/]*$')
		mapfile -t packages <<<"$list"
		run_tests "unit tests" "${flags[@]}" -p 2 "${packages[@]}"
		cross_build
		return
	fi
	run_tests "suite $1" "${flags[@]}" "./e2e/$1"
	case $1 in
	model) run_tests "all fault scenario seeds" -timeout 30m -run '^TestGeneratedFaultScenarios$' ./e2e/model ;;
	ha) run_core_tests_on_two_servers ;;
	esac
}

case $level in
test)
	export RAPID_SEED=1
	export GOGC=400                       # most test processes have small heaps
	build_binaries
	list=$(list_packages)
	mapfile -t packages <<<"$list"
	# Three packages keep two cores busy. With more, the run takes longer.
	run_tests "unit and integration tests" -p 3 \
		-toolexec "'$root/scripts/linkcache.sh' '$cache/test-binaries'" "${packages[@]}"
	# Check only the packages with the most concurrency for races. make test-full
	# checks all packages.
	run_tests "race detector tests" "${race[@]}" -short \
		./server/internal/{command,event,heartbeat,logs,nudge,store} \
		./agent/internal/{dispatch,journal,logs,loop,serverclient}
	;;
test-full)
	export RAPID_SEED=1 BECKON_TEST_FULL=1
	build_binaries "${race[@]}"
	for name in ${suite:-unit $(list_suites)}; do run_suite "$name"; done
	;;
soak)
	export BECKON_TEST_FULL=1 BECKON_SOAK=${SOAK_TIME:-15m}
	build_binaries
	run_tests "property tests" -timeout 0 ./api/... ./agent/... ./server/...
	# The scenarios are divided among the three scenario generators (commandModel,
	# stackModel and rolloutModel), with three shards each.
	run_tests "fault scenarios" -timeout 0 -run '^TestGeneratedFaultScenarios$' ./e2e/model \
		"-rapid.checks=$(((${SOAK_RUNS:-10000} + 8) / 9))"
	run_tests "proxy and load tests" -timeout 0 -parallel 32 ./e2e/proxy ./e2e/soak
	scripts/fuzz.sh || failed+=(fuzzing)
	;;
esac

((${#failed[@]} == 0)) || die "failed: ${failed[*]}"
log "passed in ${SECONDS}s"
