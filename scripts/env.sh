# shellcheck shell=bash
# Shared settings and helpers. The other scripts source this file.

export GOTOOLCHAIN=go1.27.3
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
export root
cache=${XDG_CACHE_HOME:-$HOME/.cache}/beckon # tools and images that are reused between runs
export ingress_tools=$cache/ingress-tools # Caddy and Pebble
script_name=$(basename "$0" .sh)

# log prints a message to stderr.
log() { printf '%s: %s\n' "$script_name" "$*" >&2; }

# die prints an error and exits with status 1.
die() {
	log "$*"
	exit 1
}

# have reports whether a command is on the PATH.
have() { command -v "$1" >/dev/null 2>&1; }

# as_root runs a command as root, using sudo if necessary.
as_root() {
	if [[ $EUID -eq 0 ]]; then "$@"; else sudo "$@"; fi
}

# can_be_root reports whether the user is root or sudo is installed.
can_be_root() { [[ $EUID -eq 0 ]] || have sudo; }
