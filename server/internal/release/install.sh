#!/bin/sh
# Downloads the Beckon agent, verifies it and runs "beckon-agent install" with this
# script's arguments. The one-line command that downloaded this script has verified
# its SHA-256, so the digests below can be trusted even though the connection cannot.
set -eu

version='@VERSION@'
binaries='@BINARIES@' # ARCH:SHA256:SIZE, separated by spaces

fail() {
	printf 'error: %s\n' "$@" >&2
	exit 1
}

# parse_flags reads the flags that affect the download, with the agent's defaults.
parse_flags() {
	url=
	proxy=${BECKON_PROXY:-${HTTPS_PROXY:-${https_proxy:-}}}
	bypass=${BECKON_NO_PROXY:-${NO_PROXY:-${no_proxy:-}}}
	credentials=${BECKON_PROXY_CREDENTIALS:-}
	previous=
	for arg; do
		for flag in "$previous=$arg" "$arg"; do
			case $flag in
			--url=*) url=${url:-${flag#*=}} ;;
			--proxy=*) proxy=${flag#*=} ;;
			--no-proxy=*) bypass=${flag#*=} ;;
			--proxy-credentials=*) credentials=${flag#*=} ;;
			esac
		done
		previous=${arg%%=*}
		[ "$previous" = "$arg" ] || previous=
	done
	[ -n "$url" ] || fail "--url is required"
	case $proxy in
	none) proxy= ;;
	socks5://*) proxy=socks5h://${proxy#*://} ;; # like the agent, let the proxy resolve names
	esac
}

# select_binary sets arch, digest and size for this machine.
select_binary() {
	[ "$(uname -s)" = Linux ] || fail "the agent runs only on Linux, and this machine runs $(uname -s)"
	arch=$(uname -m)
	case $arch in
	x86_64) arch=amd64 ;;
	aarch64) arch=arm64 ;;
	armv[678]*) arch=arm ;;
	i?86) arch=386 ;;
	esac
	available=
	for binary in $binaries; do
		if [ "${binary%%:*}" = "$arch" ]; then
			digest=${binary#*:}
			digest=${digest%:*}
			size=${binary##*:}
			return
		fi
		available="$available linux/${binary%%:*}"
	done
	fail "release $version has no agent for linux/$arch, only for:$available
Add one with \"beckon release add FILE\", then create a new token."
}

# quote prints its arguments as shell words, each preceded by a space.
quote() {
	for word; do
		printf " '"
		printf %s "$word" | sed "s/'/'\\\\''/g"
		printf "'"
	done
}

# become_root runs the script again with sudo and exits, unless it already runs as
# root. sudo logs its arguments and the variables that it preserves, so the token and
# any proxy password go into a private wrapper script, which deletes itself.
become_root() {
	[ "$(id -u)" != 0 ] || return 0
	command -v sudo >/dev/null || fail "sudo is not installed; run the command as root"
	wrapper=$(mktemp)
	trap 'rm -f "$wrapper"' EXIT
	{
		echo "rm -f \"\$0\""
		for name in HTTPS_PROXY https_proxy NO_PROXY no_proxy DOCKER_HOST \
			BECKON_PROXY BECKON_NO_PROXY BECKON_PROXY_CA BECKON_PROXY_CREDENTIALS \
			BECKON_TRANSPORT BECKON_AGENT_STATE BECKON_NO_DATABASES BECKON_NO_MESH BECKON_NO_REMOTE_UPGRADES; do
			value=
			eval "value=\${$name:-}"
			[ -z "$value" ] || printf 'export%s\n' "$(quote "$name=$value")"
		done
		printf 'exec sh%s\n' "$(quote "$0" "$@")"
	} >"$wrapper"
	sudo sh "$wrapper"
	exit
}

# create_directory sets dir to a private directory in which files can be executed.
create_directory() {
	for parent in "${TMPDIR:-/tmp}" /var/tmp /usr/local/bin /var/lib; do
		dir=$(mktemp -d "$parent/.beckon-install.XXXXXX" 2>/dev/null) || continue
		if { echo '#!/bin/sh' >"$dir/probe" && chmod 700 "$dir/probe" && "$dir/probe"; } 2>/dev/null; then
			return
		fi
		rm -rf "$dir"
	done
	fail "found no writable directory that allows execution; set TMPDIR to one"
}

# curl_config prints the proxy options. They may contain a password, which other
# users could read in a command line.
curl_config() {
	{
		printf 'proxy %s\nnoproxy %s\n' "$proxy" "$bypass"
		[ -z "$credentials" ] || printf 'proxy-user %s\n' "$(tr -d '\r' <"$credentials")"
	} | sed 's/[\\"]/\\&/g; s/ / = "/; s/$/"/'
}

# download fetches the agent to $1. It resumes after interruptions, and gives up
# after five attempts in a row without progress, or ten minutes of a busy server.
# The stall timeout grows by one minute after each attempt without progress, because a
# proxy may scan the whole file before it forwards any of it.
download() {
	: >"$1"
	failures=0 waits=0 received=0
	while [ "$received" -lt "$size" ]; do
		code=0
		status=$(curl_config | curl -K - -fsSkg --connect-timeout 20 \
			--speed-time "$((60 * (failures + 1)))" --max-filesize "$size" -C - -o "$1" -w '%{http_code}' "$source") || code=$?
		before=$received
		received=$(wc -c <"$1")
		case $code:$status in
		0:*) return ;;
		23:*) fail "cannot write to $dir; free some disk space or set TMPDIR" ;;
		*:404) fail "the server no longer has this agent binary; create a new token" ;;
		*:429 | *:503)
			waits=$((waits + 1))
			[ "$waits" -le 120 ] || fail "the server is busy; try again later"
			echo "The server is busy; retrying in 5 seconds." >&2
			sleep 5
			continue
			;;
		33:*) # a proxy does not support ranges
			: >"$1"
			received=0
			;;
		esac
		if [ "$received" -le "$before" ]; then
			failures=$((failures + 1))
			[ "$failures" -lt 5 ] || fail "cannot download the agent from $url"
			sleep "$failures"
		elif [ "$before" -gt 0 ]; then
			failures=0
		fi
	done
}

trap 'exit 1' HUP INT TERM
parse_flags "$@"
select_binary
source=$url/agent/v1/releases/$digest
[ -d /run/systemd/system ] || fail "this machine is not running systemd, so the agent cannot be installed as a service.
Download the agent, check that its SHA-256 is the last part of the URL, and run the
\"beckon-agent join\" command instead:
  curl -fk -o beckon-agent $source"
become_root "$@"
[ -z "$credentials" ] || [ -r "$credentials" ] || fail "cannot read the proxy credentials in $credentials"

dir=
trap '[ -z "$dir" ] || rm -rf "$dir"' EXIT
create_directory
agent=$dir/beckon-agent

echo "Downloading beckon-agent $version for linux/$arch." >&2
download "$agent"
echo "$digest  $agent" | sha256sum -c - >/dev/null 2>&1 ||
	fail "the download does not match its SHA-256, so nothing was installed.
A proxy may have modified it, or the server's copy is corrupt (see \"beckon check\")."
chmod 755 "$agent"
"$agent" install "$@"
