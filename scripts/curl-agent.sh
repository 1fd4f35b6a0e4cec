#!/usr/bin/env bash
# A minimal Beckon agent built from curl, openssl and jq. It passes the "core"
# conformance profile and is meant to be read alongside PROTOCOL.md. Quoted
# titles in the comments refer to sections of that document.
#
# Usage: curl-agent.sh [--leave] https://HOST:PORT STATE_DIR [TOKEN CA_SHA256]
#
# TOKEN and CA_SHA256 are needed only to join. With --leave, SIGTERM or SIGINT removes
# the node from the fleet. The script exits with 77 if the node is revoked.
#
# For each command, the agent runs the executable named by CURL_AGENT_HOOK with
# the command kind as its argument and the payload on stdin. The hook must
# validate the payload and print the command's output as JSON. If there is no
# hook, the agent rejects all commands. The payload of a deploy has the complete
# spec, and the hook must fail if it does not implement one of its settings.
#
# Files in STATE_DIR:
#
#   node.pem           private key and client certificate
#   trust/             pinned CA certificate, and signing keys by key ID
#   results/           the journal: one result per command ID
#   epoch              random ID of the journal, and the number of agent starts
#   cursor             latest commands cursor, a counter that signals new commands
#   results-requested  IDs of the commands whose results the server is missing
#   revoked            exists if the node has been revoked
#
# When editing, use at most one $(...) per command. Bash 5.2 loses a signal that
# arrives between two command substitutions in the same command.
set -uo pipefail
umask 077
LC_ALL=C # makes ${#var} count bytes

readonly EXIT_REVOKED=77
readonly CAPABILITIES='["app-services", "link-capabilities"]'

# Settings from the command line.
address=''
state_dir=''
tmp_dir=''
pin=''
leave_on_signal=false

# Agent state.
node_id=''
joined=false
curl_args=()   # TLS options and headers for every request
failures=0     # consecutive failed requests, for backoff
clock_offset=0 # server time minus local time, in seconds
heartbeat_seq=0
heartbeat_delay=30 # seconds until the next heartbeat
send_hello=true   # include the hello field (host details) in the next heartbeat
fetched_cursor='' # commands cursor as of the last fetch

# Helpers

# log MESSAGE prints a message to stderr.
log() {
	printf 'curl-agent: %s\n' "$*" >&2
}

# die MESSAGE [CODE] logs a message and exits with CODE (default: 1).
die() {
	log "$1"
	exit "${2:-1}"
}

# interruptible_sleep SECONDS is like sleep but does not delay signal handlers.
interruptible_sleep() {
	sleep "$1" &
	wait $!
}

# kill_jobs terminates the background jobs of the current shell.
kill_jobs() {
	jobs -p | xargs -r kill 2>/dev/null
}

# write_atomic FILE replaces FILE with stdin and syncs it to disk.
write_atomic() {
	cat >"$tmp_dir/new" || return 1
	sync "$tmp_dir/new" || return 1
	mv "$tmp_dir/new" "$1" || return 1
	sync "${1%/*}"
}

# is_json FILE succeeds if FILE contains exactly one JSON value.
is_json() {
	jq -es 'length == 1' "$1" &>/dev/null
}

# big_endian SIZE NUMBER prints NUMBER as a big-endian integer of SIZE bytes.
big_endian() {
	printf '%0*X' "$(($1 * 2))" "$2" | basenc --base16 -d
}

# HTTP client

# request PATH [BODY [CURL_ARG...]] sends a GET, or a POST if BODY is not empty.
# It saves the response body for query_response and sets http_status and
# response_etag. On failure it returns 1 and sets error_detail. It sets
# error_code and error_action only if the error came from the server rather than
# from the network or a proxy. See "Transport", "Headers" and "Errors".
request() {
	local path=$1 body=${2-}
	local ok=false content_type='' protocol_max='' date_header='' server_time
	local format='%{http_code}|%{content_type}|%header{x-protocol-max}|%header{date}|%header{etag}'
	http_status=000
	response_etag=''
	error_code=''
	error_action=''
	error_detail=''

	# The URL has the fixed name from the server's certificate, and --connect-to
	# supplies the real address. Running in the background lets signals through.
	curl -q -sS --connect-timeout 10 --max-time 60 --max-filesize 1048576 \
		--connect-to "::$address" "${curl_args[@]}" \
		-H 'X-Protocol: 1' -H 'X-Agent-Version: 0.1.0' ${body:+--json @-} "${@:3}" \
		--output "$tmp_dir/response" --write-out "$format\n" \
		"https://control-plane.beckon.internal/agent/v1/$path" \
		<<<"$body" >"$tmp_dir/headers" 2>"$tmp_dir/curl.err" &
	if wait $!; then
		IFS='|' read -r http_status content_type protocol_max date_header response_etag \
			<"$tmp_dir/headers"
	fi

	case "$http_status ${content_type%%;*}" in
	20[012]' application/json')
		if is_json "$tmp_dir/response"; then
			ok=true
		fi
		;;
	'304 '*)
		if [[ $protocol_max && $* == *If-None-Match* ]]; then
			ok=true
		fi
		;;
	[45]??' application/problem+json')
		read -r error_code error_action error_detail < <(
			jq -r --argjson status "$http_status" \
				'select(.status == $status and .code) | "\(.code) \(.action) \(.detail)"' \
				"$tmp_dir/response" 2>/dev/null
		)
		;;
	esac

	if ! $ok; then
		error_detail=${error_detail:-HTTP $http_status $(<"$tmp_dir/curl.err")}
		log "$path: ${error_code:-network or proxy error}: $error_detail"
		return 1
	fi
	failures=0
	server_time=$(date -d "${date_header:-now}" +%s) || return 1
	clock_offset=$((server_time - EPOCHSECONDS))
}

# query_response FILTER applies a jq filter to the last response body.
query_response() {
	jq -r "$1" "$tmp_dir/response"
}

# request_with_retry repeats a request until it succeeds or fails permanently.
# It takes the same arguments as request.
request_with_retry() {
	until request "$@"; do
		handle_error "$1" || return 1
	done
}

# handle_error PATH handles a failed request. It returns 0 when it is time to
# retry, or 1 if the error is permanent. See "Error codes" and "Revocation".
handle_error() {
	local path=$1
	if [[ $error_action == give_up ]]; then
		return 1
	fi
	# A user is waiting for a join or leave, so fail on errors that would take a
	# long time to clear.
	if ! $joined && [[ $error_action =~ retry_slowly|stop || $error_code == *revoked* ]]; then
		return 1
	fi
	if [[ $error_code == node_revoked ]]; then
		write_atomic "$state_dir/revoked" </dev/null
		die "node is revoked; join again with a new token" "$EXIT_REVOKED"
	fi
	if [[ $error_code =~ certificate_expired|clock_skew && $path != renew ]]; then
		renew_certificate && return 0
	fi
	if [[ $error_action == retry_slowly ]]; then
		interruptible_sleep 300
	else
		back_off
	fi
}

# back_off sleeps for a random time whose upper bound doubles with each
# consecutive failure, up to about 30 seconds. See "Limits".
back_off() {
	local max_seconds=30
	if ((failures < 4)); then
		max_seconds=$((2 << failures))
		failures=$((failures + 1))
	fi
	interruptible_sleep "$((1 + RANDOM % max_seconds)).$((RANDOM % 10))"
}

# Identity

# join_fleet TOKEN exchanges a join token for a client certificate. It sends
# the token only to a server that matches the CA pin. See "Join".
join_fleet() {
	local token=$1 key_file hostname body
	if [[ ! $token || ! $pin =~ ^[0-9a-f]{64}$ ]]; then
		die "joining requires a token and a CA pin of 64 hex digits"
	fi
	rm -rf "$state_dir"/{trust,results,epoch}
	mkdir "$state_dir"/{trust,results} || die "cannot write to $state_dir"
	fetch_ca || die "$address does not match the CA pin; the token was not sent"
	use_pinned_ca

	# Every attempt with the same token must use the same key.
	key_file=$state_dir/join.$(sha256sum <<<"$token" | cut -c1-16).key
	if [[ ! -s $key_file ]]; then
		openssl genpkey -algorithm ed25519 | write_atomic "$key_file" ||
			die "cannot write to $state_dir"
	fi
	hostname=$(uname -n)
	body=$(csr_json "$key_file" | jq --arg token "$token" --arg hostname "$hostname" \
		'. + {$token, $hostname, os: "linux", agent_version: "0.1.0"}')
	request_with_retry join "$body" || die "join failed: $error_detail"

	node_id=$(query_response .node_id) || die "invalid join response"
	save_signing_keys || die "cannot write to $state_dir"
	save_identity "$key_file" || die "cannot verify and save the issued certificate"
	rm -f "$key_file" "$state_dir/revoked"
}

# fetch_ca downloads the trust document and saves the CA certificate that
# matches the pin. It fails if there is none. See "CA pin".
fetch_ca() {
	local encoded digest cert=$tmp_dir/ca.crt
	curl_args=(--insecure) # the pin authenticates the download
	request_with_retry trust
	for encoded in $(query_response '.data | fromjson.cas[] | @base64'); do
		# Re-encode the certificate to drop any others appended to it.
		base64 -d <<<"$encoded" | openssl x509 -out "$cert"
		digest=$(openssl x509 -in "$cert" -outform DER | sha256sum)
		if [[ $digest == "$pin "* ]]; then
			cp "$cert" "$state_dir/trust/ca.crt"
		fi
	done
	[[ -e $state_dir/trust/ca.crt ]]
}

# use_pinned_ca makes later requests trust only the pinned CA. Without --capath,
# curl would also trust the system's CAs.
use_pinned_ca() {
	curl_args=(--capath /dev/null --cacert "$state_dir/trust/ca.crt")
}

# save_signing_keys saves the signing keys from the join response, which the
# pinned TLS connection has authenticated. See "Trust document".
save_signing_keys() {
	local encoded key_id public_key=$tmp_dir/signing.pub
	for encoded in $(query_response '.trust.data | fromjson.signing_certificates[] | @base64'); do
		base64 -d <<<"$encoded" | openssl x509 -noout -pubkey >"$public_key"
		key_id=$(openssl pkey -pubin -in "$public_key" -outform DER | sha256sum | cut -c1-16)
		cp "$public_key" "$state_dir/trust/$key_id"
	done
	sync "$state_dir"/trust/* "$state_dir/trust"
}

# csr_json KEY_FILE prints a JSON object with a certificate signing request.
csr_json() {
	openssl req -new -key "$1" -subj / | jq -Rs '{csr: .}'
}

# common_name CERT_FILE prints a certificate's common name, which is the node ID.
common_name() {
	openssl x509 -in "$1" -noout -subject -nameopt RFC2253 | cut -d= -f3
}

# save_identity KEY_FILE verifies that the certificate in the last response
# names this node, matches the key and was issued by the pinned CA. It saves the
# key and certificate in one file so that they are replaced atomically.
save_identity() {
	local key_file=$1 cert=$tmp_dir/node.crt public_key=$tmp_dir/node.pub
	query_response .certificate >"$cert" || return 1
	[[ $(common_name "$cert") == "$node_id" ]] || return 1
	openssl pkey -in "$key_file" -pubout >"$public_key" || return 1
	openssl x509 -in "$cert" -noout -pubkey | cmp -s - "$public_key" || return 1
	openssl verify -no_check_time -no-CApath -no-CAstore \
		-CAfile "$state_dir/trust/ca.crt" "$cert" &>/dev/null || return 1
	cat "$key_file" "$cert" | write_atomic "$state_dir/node.pem"
}

# renew_certificate replaces the key and certificate. See "Certificate renewal".
renew_certificate() {
	local key_file=$tmp_dir/renew.key
	openssl genpkey -algorithm ed25519 >"$key_file" || return 1
	request_with_retry renew "$(csr_json "$key_file")" || return 1
	save_identity "$key_file"
}

# renew_if_due renews the certificate when 45% to 55% of its 24-hour lifetime
# remains by the server's clock. The last hex digits of the node ID add jitter.
renew_if_due() {
	local jitter=$((2 * 0x${node_id: -3}))
	local threshold=$((24 * 3600 * 45 / 100 + jitter + clock_offset))
	if ! openssl x509 -in "$state_dir/node.pem" -noout -checkend "$threshold" >/dev/null; then
		renew_certificate
	fi
}

# start_session increments the start count and adds the client certificate and
# session header to later requests. See "Agent sessions".
start_session() {
	local epoch starts=0 nonce
	if [[ -r $state_dir/epoch ]]; then
		read -r epoch starts <"$state_dir/epoch"
	else
		epoch=$(openssl rand -hex 8)
	fi
	starts=$((starts + 1))
	write_atomic "$state_dir/epoch" <<<"$epoch $starts" || die "cannot write to $state_dir"
	nonce=$(openssl rand -hex 4)
	use_pinned_ca
	curl_args+=(--cert "$state_dir/node.pem" -H "X-Agent-Session: $epoch.$starts.$nonce")
	node_id=$(common_name "$state_dir/node.pem")
	joined=true
}

# leave_fleet removes the node from the fleet and deletes its identity.
# See "Leave".
leave_fleet() {
	# From here on, node_revoked means that an earlier attempt succeeded.
	joined=false
	if ! request_with_retry leave '{}' && [[ $error_code != node_revoked ]]; then
		die "leave failed: $error_detail: $(query_response '.workloads[]?')"
	fi
	rm "$state_dir/node.pem"
	log "left the fleet"
}

# Heartbeats

# heartbeat_json prints the body of a heartbeat request.
heartbeat_json() {
	local hostname cpu_cores pages page_size disk_bytes
	hostname=$(uname -n)
	cpu_cores=$(nproc)
	pages=$(getconf _PHYS_PAGES)
	page_size=$(getconf PAGE_SIZE)
	disk_bytes=$(df -B1 --output=size "$state_dir" | tail -n1)
	jq -n \
		--argjson seq "$heartbeat_seq" \
		--argjson cpu_cores "$cpu_cores" \
		--argjson mem_bytes "$((pages * page_size))" \
		--argjson disk_bytes "$disk_bytes" \
		--argjson send_hello "$send_hello" \
		--argjson capabilities "$CAPABILITIES" \
		--arg hostname "$hostname" \
		'{$seq, $cpu_cores, $mem_bytes, $disk_bytes, transport_status: {transport: "long_poll"}}
		+ if $send_hello then {hello: {$hostname, os: "linux", $capabilities}} else {} end'
}

# send_heartbeat sends one heartbeat. It passes the cursor and any requests for
# results to command_loop through files, because the two loops are separate
# processes. See "Heartbeat".
send_heartbeat() {
	heartbeat_seq=$((heartbeat_seq + 1))
	heartbeat_delay=30
	request_with_retry heartbeat "$(heartbeat_json)" || return 1

	send_hello=$(query_response .hello_requested)
	if [[ $send_hello == true ]]; then
		heartbeat_delay=0
	else
		heartbeat_delay=$(query_response '[.next_heartbeat_s, 1] | max | floor')
	fi
	query_response '.cursors.commands // empty' >"$state_dir/cursor"
	query_response '.results_requested[]? | select(test("^cmd_[0-9a-z-]+$"))' \
		>"$state_dir/results-requested"
	renew_if_due
}

# heartbeat_loop sends heartbeats until the main process exits. It must run in
# a subshell.
heartbeat_loop() {
	trap kill_jobs EXIT
	trap exit TERM
	tmp_dir=$tmp_dir/heartbeat
	while interruptible_sleep "$heartbeat_delay" && kill -0 $$ 2>/dev/null; do
		send_heartbeat
	done
}

# Commands

# verify_envelope FILE succeeds if a trusted key signed the envelope for this
# node. It extracts the command to $tmp_dir/command. See "Envelopes".
verify_envelope() {
	local envelope=$1 seq key_id
	read -r seq key_id < <(jq -r '"\(.seq) \(.key)"' "$envelope" 2>/dev/null) || return 1
	[[ $seq =~ ^[1-9][0-9]{0,15}$ && $key_id =~ ^[0-9a-f]{16}$ ]] || return 1
	jq -j '.data | strings' "$envelope" >"$tmp_dir/command" || return 1
	jq -r .signature "$envelope" | base64 -d >"$tmp_dir/signature" 2>/dev/null
	{
		printf beckon-command:v1
		big_endian 2 "${#node_id}"
		printf %s "$node_id"
		big_endian 8 "$seq"
		cat "$tmp_dir/command"
	} >"$tmp_dir/message"
	openssl pkeyutl -verify -pubin -inkey "$state_dir/trust/$key_id" \
		-rawin -in "$tmp_dir/message" -sigfile "$tmp_dir/signature" &>/dev/null
}

# handle_command FILE runs the command in an envelope at most once. Before each
# step it saves the result to report if the agent crashes during that step.
# See "Commands", "Acknowledgement" and "Crash recovery".
handle_command() {
	local id kind expires_at start_by reason missing payload
	if ! verify_envelope "$1"; then
		log "ignoring a command with an invalid signature"
		return 1
	fi
	read -r id kind expires_at start_by < <(
		jq -r '"\(.id) \(.kind) \(.expires_at) \(.start_by)"' "$tmp_dir/command"
	)
	[[ $id =~ ^cmd_[0-9a-z-]+$ ]] || return 1

	# For a redelivered command, resend the saved result unless the ack is pending.
	if reason=$(jq -r .reason "$state_dir/results/$id" 2>/dev/null) &&
		[[ $reason != ack_pending ]]; then
		send_result "$id"
		return
	fi
	if ! missing=$(jq -r "(.requires // []) - $CAPABILITIES | join(\", \")" "$tmp_dir/command") ||
		[[ $missing ]]; then
		save_result "$id" rejected capability_missing "unsupported capabilities: $missing" || return 1
		send_result "$id"
		return
	fi
	if [[ ! ${CURL_AGENT_HOOK-} || ! $kind =~ ^(deploy|start|restart|stop|remove)$ ]] ||
		[[ $expires_at == null || $start_by != null ]]; then
		save_result "$id" rejected invalid \
			"unsupported command (kind: $kind, start_by: $start_by)" || return 1
		send_result "$id"
		return
	fi

	save_result "$id" unknown ack_pending "agent exited before starting the command" || return 1
	if ! request_with_retry "commands/$id/ack" "{\"capabilities\": $CAPABILITIES}"; then
		save_result "$id" rejected "$error_code" "$error_detail"
		return
	fi
	save_result "$id" unknown interrupted "agent exited during the command" || return 1
	if payload=$(complete_payload); then
		run_hook "$id" "$kind" "$payload"
	else
		save_result "$id" failed invalid "the revision in the ack does not match revision_sha256"
	fi
	send_result "$id"
}

# complete_payload prints the payload of the command that was just acked. For a
# deploy, it replaces the redacted spec with the one in the ack response, and
# fails unless that matches the signed digest. The response is not encrypted end
# to end because this agent has no encryption key. See "Acknowledgement".
complete_payload() {
	local want got
	want=$(jq -r '.payload.revision_sha256 // empty' "$tmp_dir/command") || return 1
	if [[ ! $want ]]; then
		jq .payload "$tmp_dir/command"
		return
	fi
	got=$(query_response .secrets.revision | base64 -d | sha256sum) || return 1
	[[ $got == "$want "* ]] || return 1
	jq '.payload + (input.secrets.revision | @base64d | fromjson | {spec})' \
		"$tmp_dir/command" "$tmp_dir/response"
}

# run_hook ID KIND PAYLOAD runs the hook for a command and saves the result.
# It drops output that exceeds the protocol's 64 KiB limit.
run_hook() {
	local id=$1 kind=$2 payload=$3 stdout=$tmp_dir/hook.out stderr=$tmp_dir/hook.err
	timeout 300 "$CURL_AGENT_HOOK" "$kind" <<<"$payload" >"$stdout" 2>"$stderr" &
	if wait $! && is_json "$stdout"; then
		jq '{
			status: "succeeded",
			output: (if (tojson | utf8bytelength) > 65536 then null else . end)
		}' "$stdout" | write_atomic "$state_dir/results/$id"
	else
		save_result "$id" failed '' "hook failed or did not print JSON: $(tail -c 4000 "$stderr")"
	fi
}

# save_result ID STATUS REASON MESSAGE journals an unsuccessful result.
save_result() {
	jq -n --arg status "$2" --arg reason "$3" --arg message "$4" \
		'{$status, $reason, error: $message[-1000:]}' | write_atomic "$state_dir/results/$1"
}

# send_result ID posts a saved result until the server accepts it or rejects it
# permanently. See "Result".
send_result() {
	request_with_retry "commands/$1/result" "$(<"$state_dir/results/$1")"
}

# send_requested_results resends the results that the server asked for in the
# last heartbeat response.
send_requested_results() {
	local id
	while read -r id; do
		if [[ -e $state_dir/results/$id ]]; then
			send_result "$id"
		fi
	done <"$state_dir/results-requested"
}

# fetch_commands handles all queued commands, one page at a time, and then
# prunes old results. See "Fetch".
fetch_commands() {
	local after=0 page=$tmp_dir/page envelope
	while [[ $after ]] && request_with_retry "commands?after=$after"; do
		mv "$tmp_dir/response" "$page"
		fetched_cursor=$(jq .cursor "$page")
		after=$(jq 'select(.more).commands[-1].seq' "$page")
		while read -r envelope; do
			printf %s "$envelope" >"$tmp_dir/envelope" || continue
			handle_command "$tmp_dir/envelope"
		done < <(jq -c '.commands[]' "$page")
	done
	find "$state_dir/results" -type f -mtime +37 -delete
}

# cursor_changed succeeds if the commands cursor has changed since the last fetch.
cursor_changed() {
	local cursor
	read -r cursor <"$state_dir/cursor" || return 1
	[[ $cursor != "$fetched_cursor" ]]
}

# command_loop long-polls the cursors and fetches commands when they change.
# See "Cursors" and "Long polling".
command_loop() {
	local polls etag=''
	for ((polls = 0; ; polls++)); do
		send_requested_results
		# Agents must fetch at least every 10 minutes. Six polls take less than that.
		if ((polls % 6 == 0)) || cursor_changed; then
			fetch_commands
		fi
		interruptible_sleep 1
		if ! request 'cursors?wait=25' '' -H "If-None-Match: $etag"; then
			handle_error cursors || interruptible_sleep 30
		elif [[ $http_status == 200 ]]; then
			etag=$response_etag
			query_response '.commands // empty' >"$state_dir/cursor"
		fi
	done
}

# Startup and shutdown

# handle_signal exits, first leaving the fleet if --leave was given.
handle_signal() {
	trap - TERM INT
	kill_jobs
	if $leave_on_signal && $joined; then
		leave_fleet
	fi
	exit 0
}

# main parses the arguments, joins if necessary and runs both loops.
main() {
	if [[ ${1-} == --leave ]]; then
		leave_on_signal=true
		shift
	fi
	if [[ ! ${1-} =~ ^https://([^/]+)/?$ || ! ${2-} ]]; then
		die "usage: $0 [--leave] https://HOST:PORT STATE_DIR [TOKEN CA_SHA256]" 2
	fi
	address=${BASH_REMATCH[1]}
	state_dir=$2
	tmp_dir=$state_dir/tmp
	local token=${3-} raw_pin=${4-}
	# Accept common fingerprint formats, such as "SHA256 Fingerprint=AB:CD:...".
	pin=$(tr -d ': \t\r\n' <<<"${raw_pin,,}" | sed -E 's/^sha-?256(fingerprint=)?//')

	mkdir -p "$tmp_dir/heartbeat" || die "cannot write to $state_dir"
	truncate -s 0 "$state_dir"/{cursor,results-requested} || die "cannot write to $state_dir"
	trap kill_jobs EXIT
	trap handle_signal TERM INT

	if [[ -e $state_dir/revoked && ! $token ]]; then
		die "node is revoked; join again with a new token" "$EXIT_REVOKED"
	fi
	if [[ -e $state_dir/revoked || ! -e $state_dir/node.pem ]]; then
		join_fleet "$token"
	fi
	start_session
	log "running as $node_id"

	send_heartbeat
	(heartbeat_loop) &
	command_loop
}

# Tests source this file to call and override individual functions.
if [[ ${BASH_SOURCE[0]} == "$0" ]]; then
	main "$@"
fi
