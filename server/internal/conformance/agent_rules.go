package conformance

// agentRules lists the requirements for an agent. The rules share one agent, so
// order matters: join rules come first, and rules that leave the agent stopped
// or backed off come last. Rules that need the event stream precede the rule that
// blocks the stream, because an agent may remember a failed transport.
var agentRules = []rule[*agentFixture]{
	{
		"CA pin", Core, (*agentFixture).checkPinProtectsToken,
		"the join token is not sent to a server that does not match the CA pin",
	},
	{
		"Join", Core, (*agentFixture).checkJoinRetry,
		"a join is retried with the same key after proxy errors and lost responses",
	},
	{
		"Trust document", Full, (*agentFixture).checkForgedTrustDocument,
		"a join response with a forged trust document is rejected",
	},

	{
		"Headers", Core, (*agentFixture).checkRequestHeaders,
		"every request includes the protocol version, agent version and session",
	},
	{
		"Headers", Core, (*agentFixture).checkSessionAfterRestart,
		"a restart increments the session's start count and does not join again",
	},
	{
		"Errors", Core, (*agentFixture).checkIntermediaryErrors,
		"responses from intermediaries are retried, and redirects are not followed",
	},
	{
		"Limits", Core, (*agentFixture).checkRetryDelay,
		"the agent waits at least one second before retrying",
	},
	{
		"Agent sessions", Full, (*agentFixture).checkNewSessionOnRequest,
		"the agent picks a new session ID when the server requests one",
	},
	{
		"Envelopes", Core, (*agentFixture).checkForgedCommands,
		"forged, modified or misaddressed commands get no ack and no result",
	},
	{
		"Transport fallback", Full, (*agentFixture).checkFetchRateLimit,
		"commands are fetched at most once per second, regardless of nudges",
	},
	{
		"Event stream", Full, (*agentFixture).checkStreamIdleTimeout,
		"a stream that is silent for 37.5 s is abandoned",
	},
	{
		"Event stream", Full, (*agentFixture).checkTransportFallback,
		"the agent opens a stream, and still receives commands if it is blocked",
	},
	{
		// A hello is the heartbeat field with host details.
		"Heartbeat", Core, (*agentFixture).checkHelloOnRequest,
		"a requested hello is sent with the next heartbeat",
	},
	{
		"Heartbeat", Core, (*agentFixture).checkResultOnRequest,
		"a requested result is sent again",
	},
	{
		"Tiers", Full, (*agentFixture).checkTierEnforced,
		"a correctly signed command above the node's tier is rejected",
	},
	{
		"Configuration", Full, (*agentFixture).checkConfigDocument,
		"a valid config is applied and reported; forged or stale ones are ignored",
	},
	{
		"Commands", Core, (*agentFixture).checkCommandDeadlines,
		"a command without expires_at, or past its start_by, is rejected",
	},
	{
		"Commands", Core, (*agentFixture).checkUnknownCapability,
		"a command that requires an unknown capability is rejected",
	},
	{
		"Fetch", Core, (*agentFixture).checkRedelivery,
		"a redelivered command does not run again",
	},
	{
		"Acknowledgement", Core, (*agentFixture).checkAckBeforeRun,
		"a command does not run until its ack succeeds",
	},
	{
		"Acknowledgement", Core, (*agentFixture).checkAckDenied,
		"a command whose ack is denied never runs",
	},
	{
		"Acknowledgement", Full, (*agentFixture).checkRevisionDigest,
		"a revision that does not match the command's digest is not deployed",
	},
	{
		"Result", Core, (*agentFixture).checkResultRetry,
		"a result is retried until the server confirms it",
	},
	{
		"Result", Core, (*agentFixture).checkResultConflict,
		"a result is not retried after result_conflict",
	},
	{
		"Command kinds", Core, (*agentFixture).checkUnknownKind,
		"a command of an unknown kind is rejected",
	},
	{
		"Command kinds", Full, (*agentFixture).checkArchiveDeployment,
		"an archive can be deployed as a process and removed",
	},
	{
		"Crash recovery", Core, (*agentFixture).checkCrashDuringAck,
		"an ack interrupted by a crash is retried after the restart",
	},
	{
		"Crash recovery", Core, (*agentFixture).checkCrashDuringResult,
		"an unconfirmed result is sent again after a crash",
	},
	{
		"Secrets", Full, (*agentFixture).checkSecretsDocument,
		"forged or stale secret sets are ignored",
	},
	{
		"SSH access", Full, (*agentFixture).checkAccessDocument,
		"forged or stale access documents are ignored",
	},
	{
		"Reports", Full, (*agentFixture).checkMissingDeployment,
		"an active deployment that is missing from the node is reported as removed",
	},
	{
		// A log lease is a time-limited request to send logs.
		"Logs", Full, (*agentFixture).checkLogLease,
		"a log lease is served to completion",
	},
	{
		"Files", Full, (*agentFixture).checkFileDigest,
		"a file that does not match the command's digest is not run",
	},
	{
		"Error codes", Core, (*agentFixture).checkUnknownErrorCode,
		"an unknown error code with action stop does not stop the agent",
	},

	{
		"Version negotiation", Core, (*agentFixture).checkUnsupportedProtocol,
		"the agent retries slowly if its protocol version is unsupported",
	},
	{
		"Certificate renewal", Core, (*agentFixture).checkScheduledRenewal,
		"the certificate is renewed with a new key halfway through its lifetime",
	},
	{
		"Error codes", Core, (*agentFixture).checkRenewalAfterExpiry,
		"an expired certificate is renewed immediately",
	},
	{
		"Agent sessions", Core, (*agentFixture).checkDuplicateIdentity,
		"after duplicate_identity, the agent retries slowly and keeps its identity",
	},
	{
		"Revocation", Core, (*agentFixture).checkRevocation,
		"a revoked agent exits and does not resume when restarted",
	},
	{
		"Approval", Full, (*agentFixture).checkAwaitingApproval,
		"a node awaiting approval does not poll for commands",
	},
	{
		"CA rotation", Full, (*agentFixture).checkCARotation,
		"the agent adopts the new CA and signing keys during a rotation",
	},
	{
		"Configuration", Full, (*agentFixture).checkFailover,
		"the agent fails over to a configured server when its own is unreachable",
	},
}
