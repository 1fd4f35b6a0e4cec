#!/usr/bin/env bash
# Runs a command against a temporary PostgreSQL cluster, which has its own
# directory, loopback port and password. Existing clusters are not affected.
#
#   scripts/postgres.sh run CMD...   run CMD with BECKON_TEST_POSTGRES set to the
#                                    cluster's URL, and exit with its status
#   scripts/postgres.sh run --durable CMD...
#                                    the same, but flush commits to disk
#   scripts/postgres.sh installed    exit 0 if PostgreSQL is installed
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"

# find_bin_dir prints the directory of the newest installed initdb.
find_bin_dir() {
	local newest
	newest=$(find /usr/lib/postgresql -mindepth 3 -maxdepth 3 -name initdb 2>/dev/null | sort -V | tail -n 1)
	newest=${newest:-$(command -v initdb || true)}
	[[ -n $newest ]] && dirname "$newest"
}

# as_owner runs a command as the cluster's owner, because PostgreSQL refuses to
# run as root.
as_owner() {
	if [[ $EUID -eq 0 ]]; then runuser -u postgres -- "$@"; else "$@"; fi
}

# create_cluster initializes $dir/data with durability disabled for speed, unless
# --durable was given.
create_cluster() {
	(umask 077 && head -c 18 /dev/urandom | base64 | tr '+/' '-_' >"$dir/password")
	: >"$dir/log"
	if [[ $EUID -eq 0 ]]; then chown -R postgres: "$dir"; fi
	as_owner "$bin/initdb" -D "$dir/data" -U beckon --pwfile="$dir/password" \
		--auth=scram-sha-256 -E UTF8 --locale=C.UTF-8 --no-sync >"$dir/log" 2>&1 || die_with_log "create"
	cat >>"$dir/data/postgresql.conf" <<-'CONF'
		listen_addresses = '127.0.0.1'
		unix_socket_directories = ''
		max_connections = 300
	CONF
	if $durable; then return; fi
	cat >>"$dir/data/postgresql.conf" <<-'CONF'
		fsync = off
		synchronous_commit = off
		full_page_writes = off
	CONF
}

# start_cluster starts the cluster on a random port, trying another if that one
# is in use.
start_cluster() {
	for _ in 1 2 3 4 5; do
		port=$((20000 + RANDOM % 10000)) # the tests use ports from 30000 up
		if as_owner "$bin/pg_ctl" -D "$dir/data" -o "-p $port" -l "$dir/log" -w -t 60 start >/dev/null 2>&1; then
			return
		fi
	done
	die_with_log "start"
}

die_with_log() {
	tail -n 20 "$dir/log" >&2
	die "cannot $1 a PostgreSQL cluster in $dir; see the log above"
}

stop_cluster() {
	if [[ -f $dir/data/postmaster.pid ]]; then
		as_owner "$bin/pg_ctl" -D "$dir/data" -m immediate -w stop >/dev/null 2>&1 ||
			log "could not stop the cluster in $dir"
	fi
	rm -rf "$dir"
}

run() {
	bin=$(find_bin_dir) || die "PostgreSQL is missing: run scripts/setup.sh test"
	dir=$(mktemp -d /tmp/beckon-postgres.XXXXXX)
	trap stop_cluster EXIT
	trap 'exit 130' INT
	trap 'exit 143' TERM HUP
	cd /tmp # accessible to the postgres user
	create_cluster
	start_cluster
	cd "$caller_dir"
	BECKON_TEST_POSTGRES="postgres://beckon:$(<"$dir/password")@127.0.0.1:$port/postgres?sslmode=disable" "$@"
}

caller_dir=$PWD
case ${1:-} in
run)
	shift
	durable=false
	if [[ ${1:-} == --durable ]]; then
		durable=true
		shift
	fi
	(($#)) || die "usage: scripts/postgres.sh run [--durable] CMD..."
	run "$@"
	;;
installed) find_bin_dir >/dev/null ;;
*) die "usage: scripts/postgres.sh run [--durable] CMD... | installed" ;;
esac
