#!/bin/sh
# Command hook for the curl-agent.sh tests. It appends the command kind, its
# own PID and the payload to $HOOK_LOG.
echo "$1 $$ $(tr -d '\n ')" >>"$HOOK_LOG"
case $1 in
stop) echo '{"deployment_ids": []}' ;;
restart) exec sleep 60 ;;
*)
	echo "unsupported command: $1" >&2
	exit 3
	;;
esac
