# shellcheck shell=bash disable=SC2034,SC2154 # variables are shared with demo.sh
# The parts of demo.sh that only DEMO_HA=1 needs: two servers that share the
# PostgreSQL database started by postgres.sh, behind HAProxy with the configuration
# from docs/high-availability.md.

declare -A server_pid agent_addr operator_addr # by server name, or "haproxy"

# start_servers is the high-availability counterpart of start_server in demo.sh.
start_servers() {
	local name
	agent_addr[haproxy]=127.0.0.1:$(free_port 8443)
	operator_addr[haproxy]=127.0.0.1:$(free_port 8080)
	export BECKON_URL=http://${operator_addr[haproxy]}
	(umask 077 && head -c 32 /dev/urandom | base64 >"$dir/secret.key")
	install -m 600 /dev/null "$dir/server.out" # receives the admin token
	for name in a b; do
		agent_addr[$name]=127.0.0.1:$(free_port 18443)
		operator_addr[$name]=127.0.0.1:$(free_port 18080)
		start_named_server "$name"
	done
	start_haproxy
	export_token
}

start_named_server() {
	log "starting server $1 (operator API: http://${operator_addr[$1]})"
	BECKON_DATABASE=$BECKON_TEST_POSTGRES setsid bin/beckon server --server-name "$1" \
		--data "$dir/server-$1" --storage "$dir/storage" --secret-key-file "$dir/secret.key" \
		--agent-listen "${agent_addr[$1]}" --operator-listen "${operator_addr[$1]}" \
		--agent-url "https://${agent_addr[haproxy]}" --trusted-proxies 127.0.0.1 \
		>>"$dir/server.out" 2>>"$dir/server-$1.log" </dev/null &
	server_pid[$1]=$!
	wait_for 30 http_get "http://${operator_addr[$1]}/readyz" || die "server $1 did not become ready"
}

# documented_config NAME prints the code block in docs/high-availability.md that is
# marked "config: NAME".
documented_config() {
	sed -n "/^<!-- config: $1 -->\$/,/^\`\`\`\$/p" docs/high-availability.md | sed '1,2d;$d'
}

start_haproxy() {
	log "starting HAProxy (operator API: $BECKON_URL, agent API: https://${agent_addr[haproxy]})"
	{
		printf 'global\n    maxconn 200\n'
		documented_config haproxy | sed 's/ ssl .*//' # operators use plain HTTP on loopback
		documented_config haproxy-passthrough
	} | sed -e "s/beckon.example.com:443/${operator_addr[haproxy]}/" \
		-e "s/beckon.example.com:8443/${agent_addr[haproxy]}/" \
		-e "s/10.0.0.11:8080/${operator_addr[a]}/; s/10.0.0.11:8443/${agent_addr[a]}/" \
		-e "s/10.0.0.12:8080/${operator_addr[b]}/; s/10.0.0.12:8443/${agent_addr[b]}/" >"$dir/haproxy.cfg"
	PATH=$PATH:/usr/sbin setsid haproxy -db -f "$dir/haproxy.cfg" >"$dir/haproxy.log" 2>&1 </dev/null &
	server=$!
	wait_for 30 http_get "$BECKON_URL/readyz" || die "HAProxy did not become ready"
}

# stop_servers skips a graceful shutdown, because the data is about to be deleted.
stop_servers() { kill -9 "${server_pid[@]}" && wait "${server_pid[@]}"; }

leader() { bin/beckon server list -o json | jq -er '.items[] | select(.leader) | .name'; }

leader_is() { [[ $(leader) == "$1" ]]; }

is_offline() {
	bin/beckon server list -o json | jq -e --arg name "$1" '.items[] | select(.name == $name) | .state == "offline"'
}

# show_failover kills the leader, deploys through the other server and restarts the first.
show_failover() {
	local old new=a service=()
	[[ $runtime != docker ]] || service=(--service web)
	wait_for 30 leader || die "there is no leader"
	old=$(leader)
	[[ $old != a ]] || new=b
	bin/beckon server list
	log "killing server $old, the leader"
	kill -9 "${server_pid[$old]}"
	wait "${server_pid[$old]}" 2>/dev/null || true
	wait_for 30 leader_is "$new" || die "server $new did not take over"
	log "server $new is the leader; running: beckon app env set $app APP=failover"
	bin/beckon app env set "$app" "${service[@]}" APP=failover --timeout 2m || die "deployment failed"
	[[ $(http_get "$url") == *failover* ]] || die "the app was not updated"
	[[ $(bin/beckon event list --limit 200) != *node_offline* ]] || die "the node went offline"
	log "the app was updated, and node $node stayed online"
	wait_for 30 is_offline "$old" || die "server $old is not listed as offline"
	start_named_server "$old"
	bin/beckon server list
	log "to fail over again: kill ${server_pid[a]} (server a) or kill ${server_pid[b]} (server b)"
}
