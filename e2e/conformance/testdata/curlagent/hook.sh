#!/bin/sh
# Command hook for the curl-agent.sh tests. It appends the command kind, its
# own PID and the payload to $HOOK_LOG.
echo "$1 $$ $(tr -d '\n ')" >>"$HOOK_LOG"
case $1 in
deploy) echo '{"instances": [{"service": "shop", "replica": 1, "runtime": "docker", "state": "running"}]}' ;;
stop) echo '{"state": "stopped"}' ;;
restart) exec sleep 60 ;;
*)
	echo "unsupported command: $1" >&2
	exit 3
	;;
esac
