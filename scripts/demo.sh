#!/usr/bin/env bash
# Runs Beckon on one machine: builds it, starts a server, joins an agent as node
# web-1 and deploys scripts/demoweb/compose.yaml. Without Docker, it runs the web
# service as a process instead. Ctrl-C stops the demo and removes what it created.
#
#   DEMO_ONCE=1            exit as soon as the app responds (status 1 on failure)
#   DEMO_INGRESS=1         also redeploy the app behind ingress, under load
#   DEMO_HA=1              run two servers on PostgreSQL behind HAProxy, and kill one
#   DEMO_RUNTIME=process   run the app as a process even if Docker is available
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"
cd "$root"
# shellcheck source=scripts/demo-ha.sh
source scripts/demo-ha.sh

dir='' server='' agent='' node_id='' image='' load='' # resources to clean up
node=web-1
app=hello
runtime=${DEMO_RUNTIME:-docker}

# stop sends SIGTERM to a process, then SIGKILL after ten seconds.
stop() {
	[[ -n $1 ]] || return 0
	kill "$1" 2>/dev/null || return 0
	local end=$((SECONDS + 10))
	while kill -0 "$1" 2>/dev/null; do
		((SECONDS < end)) || kill -9 "$1" 2>/dev/null || true
		sleep 0.1
	done
}

# remove_app removes the app. The server and the agent must still be running.
remove_app() {
	[[ -n $node_id ]] || return 0
	timeout 30 bin/beckon app remove "$app" --volumes --timeout 20s
}

# remove_ingress stops Caddy, which would otherwise outlive the agent.
remove_ingress() {
	[[ -n $node_id && ${DEMO_INGRESS:-} == 1 ]] || return 0
	stop "$agent"
	timeout 60 bin/beckon-agent leave --force --state "$dir/agent"
}

# remove_docker_resources removes whatever was created by the demo's agent.
remove_docker_resources() {
	[[ -n $node_id && $runtime == docker ]] || return 0
	timeout 30 docker ps -aq --filter "label=beckon.node=$node_id" | xargs -r timeout 60 docker rm -f -v
	local kind
	for kind in network volume; do
		timeout 30 docker "$kind" ls -q --filter "label=beckon.node=$node_id" | xargs -r timeout 60 docker "$kind" rm
	done
}

# remove_image removes the image, and the latest tag if it still points to it.
remove_image() {
	[[ -n $image ]] || return 0
	local id
	id=$(docker image inspect -f '{{.Id}}' "$image") || return 0
	if [[ $(docker image inspect -f '{{.Id}}' beckon-demo:latest) == "$id" ]]; then docker rmi beckon-demo:latest; fi
	docker rmi "$image"
}

# cleanup ignores errors and signals so that it always runs to completion.
cleanup() {
	local code=$?
	trap '' INT TERM HUP
	set +e
	if ((code == 1)) && [[ -n $dir ]]; then show_logs; fi
	stop "$load"
	remove_app >/dev/null 2>&1
	remove_ingress >/dev/null 2>&1
	stop "$agent"
	remove_docker_resources >/dev/null 2>&1
	stop "$server"
	stop_servers >/dev/null 2>&1
	remove_image >/dev/null 2>&1
	[[ -z $dir ]] || rm -rf "$dir"
	exit "$code"
}

# show_logs prints the tail of each log before the directory is deleted.
show_logs() {
	local log
	for log in server server-a server-b haproxy agent cli; do
		[[ -s $dir/$log.log ]] || continue
		log "last lines of $log.log:"
		tail -n 15 "$dir/$log.log" >&2
	done
}

# interrupted handles Ctrl-C, which is the normal way to stop the demo.
interrupted() {
	printf '\n' >&2
	log "stopping and cleaning up"
	exit 0
}

# free_port prints the given loopback port if it is free, or else a random one.
free_port() {
	local port=$1
	while (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do
		port=$((20000 + RANDOM % 12000))
	done
	echo "$port"
}

# wait_for SECONDS COMMAND... retries a command until it succeeds. It fails on
# timeout, or as soon as the server or the agent exits.
wait_for() {
	local end=$((SECONDS + $1)) pid
	shift
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || return 1
		for pid in $server $agent; do
			kill -0 "$pid" 2>/dev/null || return 1
		done
		sleep 0.1
	done
}

# http_get fetches a local URL, bypassing any proxy.
http_get() { curl -sf --noproxy '*' --max-time 5 "$@"; }

start_server() {
	local agent_port operator_port
	agent_port=$(free_port 8443)
	operator_port=$(free_port 8080)
	export BECKON_URL=http://127.0.0.1:$operator_port
	log "starting the server (operator API: $BECKON_URL, agent API: https://127.0.0.1:$agent_port)"
	install -m 600 /dev/null "$dir/server.out" # receives the admin token
	# setsid prevents Ctrl-C from reaching the server before cleanup has run.
	setsid bin/beckon server --data "$dir/server" --agent-listen "127.0.0.1:$agent_port" \
		--operator-listen "127.0.0.1:$operator_port" --agent-url "https://127.0.0.1:$agent_port" \
		>"$dir/server.out" 2>"$dir/server.log" </dev/null &
	server=$!
	wait_for 30 http_get "$BECKON_URL/readyz" || die "the server did not become ready"
	export_token
}

# export_token passes the admin token to the CLI, here and in other terminals.
export_token() {
	unset BECKON_CA_SHA256
	BECKON_TOKEN=$(sed -n 's/^operator token: *//p' "$dir/server.out")
	[[ -n $BECKON_TOKEN ]] || die "the server printed no operator token"
	export BECKON_TOKEN
	install -m 600 /dev/null "$dir/env"
	cat >"$dir/env" <<-ENV
		export BECKON_URL=$BECKON_URL
		export BECKON_TOKEN=$BECKON_TOKEN
		export PATH=$(printf %q "$root/bin"):\$PATH
	ENV
}

start_agent() {
	local line words
	line=$(bin/beckon token create --name "$node" --auto-approve -o json 2>>"$dir/cli.log" | jq -er .command) ||
		die "cannot create a join token"
	log "joining this machine as node $node"
	read -ra words <<<"$line"
	BECKON_NO_DATABASES=1 PATH=$root/bin:$ingress_tools:$PATH setsid "${words[@]}" --state "$dir/agent" >"$dir/agent.log" 2>&1 </dev/null &
	agent=$!
	wait_for 30 online || die "the node did not come online"
	node_id=$(bin/beckon node show "$node" -o json | jq -r .id)
}

online() { bin/beckon node show "$node" -o json | jq -e '.presence == "online"'; }

# build_app builds the demo app as a static binary.
build_app() {
	mkdir "$dir/app"
	CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o "$dir/app/demoweb" ./scripts/demoweb
}

# build_image imports the binary as an image, which needs no builder or
# registry. The README examples use the latest tag.
build_image() {
	image=beckon-demo:${dir##*.}
	mkdir "$dir/app/data" # a volume mounted here inherits the owner
	# Status 1 means that a file changed while tar read it. Nothing writes to these files,
	# but fuse-overlayfs can update the timestamps of a new directory late.
	{ tar -C "$dir/app" --warning=no-file-changed --owner 65534 --group 65534 -c demoweb data || (($? == 1)); } |
		docker import --change 'ENTRYPOINT ["/demoweb"]' --change 'EXPOSE 8080' \
			--change 'USER 65534:65534' - "$image" >/dev/null
	docker tag "$image" beckon-demo:latest
}

deploy() {
	if [[ $runtime == docker ]]; then
		log "running: beckon deploy -f scripts/demoweb/compose.yaml --node $node"
		DEMO_IMAGE=$image bin/beckon deploy -f scripts/demoweb/compose.yaml --node "$node" --timeout 2m ||
			die "deployment failed"
	else
		log "deploying app $app as a process"
		bin/beckon app push "$app" "$dir/app" --command ./demoweb --port 8080 --node "$node" \
			--env "NODE=$node" --env "APP=$app" >>"$dir/cli.log" 2>&1 || die "cannot create the app"
		bin/beckon deploy "$app" --timeout 2m || die "deployment failed"
	fi
	url=$(bin/beckon deployment list --app "$app" -o json |
		jq -r '.items[0].instances[].ports[]? | "http://\(.host_ip):\(.published)"')
	local page
	page=$(http_get "$url") || die "the app is running but does not respond at $url"
	[[ $runtime != docker || $page == *'<dt>Visits</dt><dd>1</dd>'* ]] || die "the app did not count the visit"
}

# deploy_routed VERSION deploys the app with routes and two replicas.
deploy_routed() {
	log "deploying version $1 behind ingress"
	DEMO_IMAGE=$image DEMO_VERSION=$1 bin/beckon deploy -f scripts/demoweb/compose.yaml \
		-f scripts/demoweb/ingress.yaml --node "$node" --timeout 2m || die "deployment failed"
}

# show_ingress redeploys under load and fails unless every request succeeds.
show_ingress() {
	local port succeeded
	port=$(free_port 8000)
	log "running: beckon node set $node --ingress"
	bin/beckon node set "$node" --ingress --ingress-http "127.0.0.1:$port" \
		--ingress-https "127.0.0.1:$(free_port 8444)" || die "cannot enable ingress"
	deploy_routed 1
	url=http://hello.localhost:$port
	log "sending 200 requests per second to $url"
	hey -z 10m -c 20 -q 10 -disable-keepalive -host hello.localhost "http://127.0.0.1:$port" >"$dir/load.log" &
	load=$!
	deploy_routed 2
	deploy_routed 3
	log "running: beckon app rollback $app"
	bin/beckon app rollback "$app" --timeout 2m || die "rollback failed"
	kill -INT "$load"
	wait "$load"
	load=''
	bin/beckon route list
	succeeded=$(awk '/\[200\].*responses/ { print $2 }' "$dir/load.log")
	[[ -n $succeeded && $(grep -c 'responses\|Error distribution' "$dir/load.log") == 1 ]] ||
		die "requests failed: $(sed -n '/Status code/,$p' "$dir/load.log")"
	log "all $succeeded requests succeeded during two deploys and a rollback"
}

# ack_latency_ms prints the time from queuing the deploy command to its ack.
ack_latency_ms() {
	local created acked
	read -r created acked < <(bin/beckon command list --app "$app" -o json |
		jq -r '.items | map(select(.kind == "deploy")) | .[0] | "\(.created_at) \(.acked_at)"')
	echo $(($(date -d "$acked" +%s%3N) - $(date -d "$created" +%s%3N)))
}

summary() {
	cat <<-TEXT

		$(bin/beckon node list)

		  App       $url
		  Try       curl $url
		  Latency   the agent acknowledged the command after $1 ms

		  More      in another terminal: source $dir/env
		            then beckon app show $app, beckon logs $app, or the README's curl examples
		  Data      $dir
		  Logs      $dir/*.log
		  Binaries  $root/bin/beckon and $root/bin/beckon-agent

		  Console   $2
		            the link works once; run beckon console for another

	TEXT
}

main() {
	[[ $runtime == docker || $runtime == process ]] ||
		die "invalid DEMO_RUNTIME \"$runtime\" (must be docker or process)"
	if [[ ${DEMO_HA:-} == 1 && ${1:-} != --postgres-started ]]; then
		"$root/scripts/setup.sh" demo-ha
		log "starting PostgreSQL"
		exec scripts/postgres.sh run --durable scripts/demo.sh --postgres-started
	fi
	"$root/scripts/setup.sh" demo
	if [[ $runtime == docker ]] && ! timeout 10 docker version >/dev/null 2>&1; then
		log "Docker is unavailable; running the app as a process"
		runtime=process
	fi
	if [[ ${DEMO_INGRESS:-} == 1 ]]; then
		[[ $runtime == docker ]] || die "the ingress demo requires Docker"
		"$root/scripts/setup.sh" demo-full
	fi
	trap cleanup EXIT
	trap interrupted INT TERM HUP
	dir=$(mktemp -d "${TMPDIR:-/tmp}/beckon-demo.XXXXXX")
	chmod o+x "$dir" # a process app runs as another user
	log "building the binaries"
	make -s build
	build_app
	[[ $runtime != docker ]] || build_image
	if [[ ${DEMO_HA:-} == 1 ]]; then start_servers; else start_server; fi
	# Sample more often than by default, so that the charts fill quickly.
	bin/beckon node set --all --metrics-interval 10s >>"$dir/cli.log" 2>&1 || die "cannot change the settings"
	start_agent
	deploy
	local ms link
	ms=$(ack_latency_ms)
	[[ ${DEMO_INGRESS:-} != 1 ]] || show_ingress
	[[ ${DEMO_HA:-} != 1 ]] || show_failover
	link=$(bin/beckon console --no-browser 2>>"$dir/cli.log") || die "cannot create a sign-in link"
	if [[ ${DEMO_ONCE:-} == 1 ]]; then
		log "the app responded at $url; the agent acknowledged the command after $ms ms"
		return
	fi
	summary "$ms" "$link"
	log "press Ctrl-C to stop the demo and delete its data"
	wait -n "$server" "$agent" || true
	die "the server or the agent exited unexpectedly"
}

main "$@"
