package conformance

// serverRules lists the requirements for a server, in the order of PROTOCOL.md.
// The "Operator API" rules come from docs/operator-api.md.
var serverRules = []rule[*serverFixture]{
	{
		"Transport", Core, (*serverFixture).checkTLSVersion,
		"the server requires TLS 1.3",
	},
	{
		"Transport", Core, (*serverFixture).checkServerCertificate,
		"the pinned CA issued the server certificate for control-plane.beckon.internal",
	},
	{
		"Transport", Core, withNode((*serverFixture).checkClientCertificateErrors),
		"a missing or untrusted client certificate is an HTTP error, not a handshake failure",
	},
	{
		"Transport", Core, withNode((*serverFixture).checkRoutingErrors),
		"an unknown path returns 404 and an unsupported method returns 405",
	},
	{
		"Headers", Core, withNode((*serverFixture).checkResponseHeaders),
		"every response includes the supported protocol range and a request ID",
	},
	{
		"Request bodies", Core, withNode((*serverFixture).checkJSONBodies),
		"a body must be one unambiguous JSON object; unknown fields are ignored",
	},
	{
		"Request bodies", Full, withNode((*serverFixture).checkBodyEncodings),
		"gzip is accepted; other encodings and bodies over 1 MiB are rejected",
	},
	{
		"Errors", Core, withNode((*serverFixture).checkErrorFormat),
		"errors are problem details that include the agent's next action",
	},
	{
		"Version negotiation", Core, (*serverFixture).checkUnsupportedProtocol,
		"an unsupported protocol version returns 426 and has no effect",
	},
	{
		"Version negotiation", Core, withNode((*serverFixture).checkAnyProtocolEndpoints),
		"the trust and renew endpoints accept every protocol version",
	},
	{
		"Trust document", Core, withNode((*serverFixture).checkTrustDocument),
		"the trust document matches the CA pin and echoes the nonce",
	},
	{
		"Join", Core, withNode((*serverFixture).checkJoin),
		"a join issues a 24-hour certificate for the node's key",
	},
	{
		"Join", Core, (*serverFixture).checkJoinRetry,
		"a join can be retried with the same key, but not with a different one",
	},
	{
		"Join", Core, (*serverFixture).checkFailedJoinKeepsToken,
		"a rejected join does not consume the token",
	},
	{
		"Join", Full, (*serverFixture).checkDuplicateMachine,
		"a machine that is already an active node cannot join again",
	},
	{
		"Certificate renewal", Core, withNode((*serverFixture).checkRenewal),
		"renewal certifies a new key, and the old certificate stays valid until it expires",
	},
	{
		"Revocation", Core, withNode((*serverFixture).checkRevocation),
		"a revoked node is rejected immediately with a signed revocation",
	},
	{
		"Leave", Core, withNode((*serverFixture).checkLeave),
		"a node that has left is rejected",
	},
	{
		"Agent sessions", Full, withNode((*serverFixture).checkExclusiveSession),
		"a second agent process must wait, but a restarted agent takes over immediately",
	},
	{
		"Approval", Full, (*serverFixture).checkApproval,
		"a node receives no commands until an operator enters its approval code",
	},
	{
		"Signed mode", Full, (*serverFixture).checkSignedMode,
		"signed requests get signed responses and cannot be replayed or modified",
	},
	{
		"Envelopes", Core, withNode((*serverFixture).checkCommandSignature),
		"a command is signed for exactly one node",
	},
	{
		"Cursors", Full, withNode((*serverFixture).checkCursorsConsistent),
		"heartbeats, long polls and streams report the same cursors",
	},
	{
		"Event stream", Full, withNode((*serverFixture).checkStreamCursors),
		"a stream sends the cursors when it opens and whenever they change",
	},
	{
		"Event stream", Full, withNode((*serverFixture).checkStreamReplacement),
		"a new stream replaces the node's previous stream, which is notified",
	},
	{
		"Event stream", Full, withNode((*serverFixture).checkStreamKeepalive),
		"an idle stream sends keepalives",
	},
	{
		"Long polling", Core, withNode((*serverFixture).checkLongPoll),
		"a long poll returns when the cursors change, or with 304 on timeout",
	},
	{
		"Heartbeat", Core, withNode((*serverFixture).checkHeartbeatValidation),
		"invalid capacity fails a heartbeat; invalid optional fields are only warnings",
	},
	{
		"Heartbeat", Core, withNode((*serverFixture).checkHeartbeatResponse),
		"the response includes the server time, heartbeat interval and cursors",
	},
	{
		"Heartbeat", Core, withNode((*serverFixture).checkResultsRequested),
		"results of acked commands are requested until they arrive",
	},
	{
		"Tiers", Full, (*serverFixture).checkTierEnforced,
		"commands above the node's tier are not queued",
	},
	{
		"Configuration", Full, withNode((*serverFixture).checkConfigDocument),
		"the config is signed, has an increasing seq, and matches its cursor",
	},
	{
		"Commands", Core, withNode((*serverFixture).checkCommandFields),
		"a command includes its ID, kind, payload and expiry time",
	},
	{
		"Commands", Full, withNode((*serverFixture).checkRequiredCapabilities),
		"a command lists the capabilities it requires and never runs on an agent that lacks one",
	},
	{
		"Fetch", Core, withNode((*serverFixture).checkFetch),
		"commands are delivered in order from the requested seq until they are acked",
	},
	{
		"Acknowledgement", Core, withNode((*serverFixture).checkAckIdempotent),
		"an ack is idempotent, even across a restart, and prevents cancellation",
	},
	{
		"Acknowledgement", Core, withNode((*serverFixture).checkAckDenied),
		"acking a canceled, expired or finished command returns 410",
	},
	{
		"Acknowledgement", Core, withNode((*serverFixture).checkCommandIsolation),
		"acking another node's command returns 404",
	},
	{
		"Acknowledgement", Full, withNode((*serverFixture).checkSealedRevision),
		"a deploy command has a redacted spec, and its ack has the sealed revision",
	},
	{
		"Acknowledgement", Full, (*serverFixture).checkRevisionWithoutKey,
		"a node without an encryption key receives the revision over mutual TLS",
	},
	{
		"Result", Core, withNode((*serverFixture).checkResultIsFinal),
		"the first result is final: a repeat succeeds and a different one is result_conflict",
	},
	{
		"Result", Core, withNode((*serverFixture).checkRejectionWithoutAck),
		"a command rejected without an ack is marked never_ran",
	},
	{
		"Result", Core, withNode((*serverFixture).checkUnknownCommandResult),
		"a result for an unknown command is accepted",
	},
	{
		"Result", Full, withNode((*serverFixture).checkLateResult),
		"an abandoned command accepts one late result",
	},
	{
		"Command states", Full, withNode((*serverFixture).checkCommandsAfterRevocation),
		"revocation cancels unacked commands and marks acked ones lost",
	},
	{
		"Secrets", Full, withNode((*serverFixture).checkNodeSecrets),
		"secret sets are sealed to the nodes they are assigned to",
	},
	{
		"Secrets", Full, withNode((*serverFixture).checkAppSecrets),
		"an app's secrets are delivered in the ack response",
	},
	{
		"SSH access", Full, withNode((*serverFixture).checkAccessDocument),
		"the access document includes active grants and omits revoked ones",
	},
	{
		"Reports", Full, withNode((*serverFixture).checkReportIsAtomic),
		"a report is applied atomically",
	},
	{
		// A log lease is a time-limited request to send logs.
		"Logs", Full, withNode((*serverFixture).checkLogLeases),
		"reading an app's logs gives its nodes a log lease",
	},
	{
		"Files", Full, withNode((*serverFixture).checkFileDownload),
		"a file is served only to nodes that need it, with support for ranges",
	},
	{
		"Operator API", Core, (*serverFixture).checkOperatorValidation,
		"requests without a token or with unknown fields are rejected",
	},
	{
		"Operator API", Full, withNode((*serverFixture).checkIdempotencyKey),
		"requests with the same Idempotency-Key take effect once",
	},
}
