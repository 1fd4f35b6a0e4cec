package api

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
)

// A Code is a stable, machine-readable error identifier. Its HTTP status never
// changes, but the accompanying message may.
type Code string

// Error codes. [Code.Description] explains each one. See PROTOCOL.md,
// "Error codes".
const (
	Invalid              Code = "invalid"
	CSRInvalid           Code = "csr_invalid"
	NotFound             Code = "not_found"
	MethodNotAllowed     Code = "method_not_allowed"
	EncodingUnsupported  Code = "encoding_unsupported"
	Misdirected          Code = "misdirected"
	TooLarge             Code = "too_large"
	Conflict             Code = "conflict"
	NameTaken            Code = "name_taken"
	IdempotencyKeyReused Code = "idempotency_key_reused"
	IdempotencyKeyInUse  Code = "idempotency_key_in_use"
	Unavailable          Code = "unavailable"
	Overloaded           Code = "overloaded"
	StorageFull          Code = "storage_full"
	Internal             Code = "internal"
	UpgradeRequired      Code = "upgrade_required"
	OperatorTokenMissing Code = "operator_token_missing"
	OperatorTokenInvalid Code = "operator_token_invalid"
	InsufficientScope    Code = "insufficient_scope"
	LastAdminToken       Code = "last_admin_token"
	CertificateMissing   Code = "certificate_missing"
	CertificateInvalid   Code = "certificate_invalid"
	CertificateExpired   Code = "certificate_expired"
	SignatureInvalid     Code = "signature_invalid"
	StaleSignature       Code = "stale_signature"
	Replayed             Code = "replayed"
	SigningNotAllowed    Code = "signing_not_allowed"
	ClockSkew            Code = "clock_skew"
	NodeUnknown          Code = "node_unknown"
	NodeRevoked          Code = "node_revoked"
	DuplicateIdentity    Code = "duplicate_identity"
	AwaitingApproval     Code = "awaiting_approval"
	ApprovalRequired     Code = "approval_required"
	ApprovalCodeWrong    Code = "approval_code_wrong"
	ApprovalLocked       Code = "approval_locked"
	NotAwaitingApproval  Code = "not_awaiting_approval"
	NotOwner             Code = "not_owner"
	WorkloadsRunning     Code = "workloads_running"
	FileInUse            Code = "file_in_use"
	FileMissing          Code = "file_missing"
	NoEarlierRevision    Code = "no_earlier_revision"
	SpecUnknown          Code = "spec_unknown"
	RangeUnsatisfiable   Code = "range_unsatisfiable"
	MachineEnrolled      Code = "machine_already_enrolled"
	TokenInvalid         Code = "token_invalid"
	TokenExpired         Code = "token_expired"
	TokenUsed            Code = "token_used"
	NodeInactive         Code = "node_inactive"
	NoNodeMatches        Code = "no_node_matches"
	TierTooLow           Code = "tier_too_low"
	CARotationIncomplete Code = "ca_rotation_incomplete"
	AckedElsewhere       Code = "acked_elsewhere"
	ResultConflict       Code = "result_conflict"
	BatchFinished        Code = "batch_finished"
	CommandNotAcked      Code = "command_not_acked"
	CommandAcked         Code = "command_acked"
	CommandExpired       Code = "command_expired"
	CommandCanceled      Code = "command_canceled"
	CommandFinished      Code = "command_finished"
	CommandLost          Code = "command_lost"
	NoEncryptionKey      Code = "no_encryption_key"
	SecretInUse          Code = "secret_in_use"
	VolumeInUse          Code = "volume_in_use"
	CapabilityMissing    Code = "capability_missing"
	RolloutFinished      Code = "rollout_finished"
	RouteConflict        Code = "route_conflict"
	CertificateInUse     Code = "certificate_in_use"
	NodeInUse            Code = "node_in_use"
	NoEligibleNode       Code = "no_eligible_node"
	InvalidState         Code = "invalid_state"
	SecretMissing        Code = "secret_missing"
	SecretNotAllowed     Code = "secret_not_allowed"
	SecretsTooLarge      Code = "secrets_too_large"
	WrongNodeKind        Code = "wrong_node_kind"
	ScopeChanged         Code = "scope_changed"
	SnapshotRequired     Code = "snapshot_required"
)

// Action is how an agent should react to an error. Every error response
// includes one, so agents can handle codes they do not recognize.
type Action string

// Agent actions.
const (
	// Retry with backoff. This is the default for unknown codes.
	ActionRetry Action = "retry"
	// Do not retry; the same request would fail again.
	ActionGiveUp Action = "give_up"
	// Retry every five minutes until an operator fixes the cause.
	ActionRetrySlowly Action = "retry_slowly"
	// Purge local state and exit.
	ActionStop Action = "stop"
)

type codeInfo struct {
	status      int
	action      Action
	exit        int    // CLI exit code
	description string // served at /problems/<code>
}

// codes defines the HTTP status, agent action, CLI exit code and description of
// every error code.
var codes = map[Code]codeInfo{
	Invalid: {
		http.StatusBadRequest, ActionGiveUp, 2,
		"The request is invalid; the detail identifies the field and constraint. Nothing was changed.",
	},
	CSRInvalid: {
		http.StatusBadRequest, ActionGiveUp, 2,
		"The CSR does not contain an Ed25519 key or has an invalid signature. Nothing was changed.",
	},
	NotFound: {
		http.StatusNotFound, ActionGiveUp, 4,
		"The requested resource does not exist.",
	},
	MethodNotAllowed: {
		http.StatusMethodNotAllowed, ActionGiveUp, 2,
		"The resource does not support this HTTP method.",
	},
	EncodingUnsupported: {
		http.StatusUnsupportedMediaType, ActionGiveUp, 2,
		"The Content-Encoding is not supported. Use gzip or no encoding.",
	},
	Misdirected: {
		http.StatusMisdirectedRequest, ActionRetrySlowly, 2,
		"The agent and operator APIs share an address but use different host names, and the " +
			"request used the other API's name.",
	},
	TooLarge: {
		http.StatusRequestEntityTooLarge, ActionGiveUp, 2,
		"The body (compressed or decompressed) or a document in it exceeds the limit given in the detail.",
	},
	Conflict: {
		http.StatusConflict, ActionRetry, 5,
		"The request conflicts with a concurrent change. Check the current state before retrying.",
	},
	NameTaken: {
		http.StatusConflict, ActionGiveUp, 5,
		"The name is already in use. Choose a different one.",
	},
	IdempotencyKeyReused: {
		http.StatusUnprocessableEntity, ActionGiveUp, 5,
		"The Idempotency-Key was already used for a different request. Use a new key.",
	},
	IdempotencyKeyInUse: {
		http.StatusConflict, ActionRetry, 5,
		"A request with this Idempotency-Key is still in progress. Retry later.",
	},
	Unavailable: {
		http.StatusServiceUnavailable, ActionRetry, 6,
		"The server is temporarily unavailable. Retry after the delay in Retry-After.",
	},
	Overloaded: {
		http.StatusServiceUnavailable, ActionRetry, 6,
		"The server is overloaded. Nothing was changed. Retry after the delay in Retry-After.",
	},
	StorageFull: {
		http.StatusInsufficientStorage, ActionRetrySlowly, 6,
		"The server's disk is full. Writes fail until space is freed; stored data is intact.",
	},
	Internal: {
		http.StatusInternalServerError, ActionRetry, 1,
		"An internal error occurred. Search the server log for the request ID in the instance field.",
	},
	UpgradeRequired: {
		http.StatusUpgradeRequired, ActionRetrySlowly, 7,
		"The agent and server have no protocol version in common; the upgrade field " +
			"indicates which to upgrade. Nothing was changed.",
	},
	OperatorTokenMissing: {
		http.StatusUnauthorized, ActionGiveUp, 3,
		"The request requires an operator token (Authorization: Bearer bkn_op_…).",
	},
	OperatorTokenInvalid: {
		http.StatusUnauthorized, ActionGiveUp, 3,
		"The operator token is unknown, revoked or expired. Create one with `beckon server " +
			"token --data DIR` on the server host.",
	},
	InsufficientScope: {
		http.StatusForbidden, ActionGiveUp, 3,
		"The operator token's scope does not allow this request; the detail gives the " +
			"required and actual scopes.",
	},
	LastAdminToken: {
		http.StatusConflict, ActionGiveUp, 5,
		"The last non-expiring admin token cannot be revoked. Create another one first.",
	},
	CertificateMissing: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"The request requires a node client certificate, but none was presented.",
	},
	CertificateInvalid: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"The client certificate is not a node certificate issued by this fleet.",
	},
	// The agent tries to renew its certificate before it falls back to slow
	// retries.
	CertificateExpired: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"The client certificate has expired. It can be renewed for 7 days after expiry; " +
			"after that the node must rejoin.",
	},
	SignatureInvalid: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"Signature verification failed.",
	},
	StaleSignature: {
		http.StatusUnauthorized, ActionRetry, 3,
		"The request signature is too old. Sign the request again using the server's time.",
	},
	Replayed: {
		http.StatusUnauthorized, ActionRetry, 3,
		"The request signature was already used. Sign each attempt separately.",
	},
	SigningNotAllowed: {
		http.StatusForbidden, ActionRetrySlowly, 3,
		"Signed mode, used behind TLS-intercepting proxies, is not enabled for this node. " +
			"Run `beckon node allow-signed`, or `beckon server --allow-signed` for all nodes.",
	},
	ClockSkew: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"The certificate is not yet valid or the signature time is in the future. Check the " +
			"node and server clocks.",
	},
	NodeUnknown: {
		http.StatusUnauthorized, ActionRetrySlowly, 3,
		"The certificate is valid, but the node is unknown. The server may have been " +
			"restored from an older backup.",
	},
	// This is the only code that makes an agent discard its identity.
	NodeRevoked: {
		http.StatusForbidden, ActionStop, 77,
		"The node was revoked or has left the fleet. The machine can rejoin with a new token.",
	},
	DuplicateIdentity: {
		http.StatusConflict, ActionRetrySlowly, 5,
		"Another agent is using this node's identity, probably because a state directory or " +
			"machine was cloned. One of them must rejoin.",
	},
	AwaitingApproval: {
		http.StatusForbidden, ActionRetrySlowly, 3,
		"The node receives no work until it is approved. Run `beckon node approve` with the " +
			"code displayed by its agent.",
	},
	ApprovalRequired: {
		http.StatusForbidden, ActionGiveUp, 3,
		"The join token requires approval, so the request must include an approval code " +
			"hash. The token was not consumed.",
	},
	ApprovalCodeWrong: {
		http.StatusForbidden, ActionGiveUp, 3,
		"The approval code is incorrect. After five failed attempts the node can no longer be approved.",
	},
	ApprovalLocked: {
		http.StatusConflict, ActionGiveUp, 5,
		"Approval is locked after five incorrect codes. Revoke the node and rejoin with a new token.",
	},
	NotAwaitingApproval: {
		http.StatusConflict, ActionGiveUp, 5,
		"The node is not awaiting approval: it is already active, has not joined, has left or was revoked.",
	},
	NotOwner: {
		http.StatusForbidden, ActionGiveUp, 3,
		"The request refers to a resource owned by another node. Nothing was changed.",
	},
	WorkloadsRunning: {
		http.StatusConflict, ActionGiveUp, 5,
		"The deployments listed in workloads may still have instances on the node. Remove " +
			"them or force the leave.",
	},
	FileInUse: {
		http.StatusConflict, ActionGiveUp, 5,
		"The file is used by an app, a deployment or a recent revision; the detail lists the apps.",
	},
	FileMissing: {
		http.StatusConflict, ActionGiveUp, 5,
		"The app's archive no longer exists. Upload it again and update the app.",
	},
	NoEarlierRevision: {
		http.StatusConflict, ActionGiveUp, 5,
		"There is no matching revision that ran successfully, so the app cannot be rolled back.",
	},
	SpecUnknown: {
		http.StatusConflict, ActionGiveUp, 5,
		"The orphan cannot be adopted because its spec is unknown. Remove it, then recreate " +
			"and deploy the app.",
	},
	RangeUnsatisfiable: {
		http.StatusRequestedRangeNotSatisfiable, ActionGiveUp, 2,
		"The requested range starts past the end of the file; Content-Range gives the file size.",
	},
	MachineEnrolled: {
		http.StatusConflict, ActionGiveUp, 5,
		"The machine is already enrolled as the active node given in the detail. The token was not consumed.",
	},
	TokenInvalid: {
		http.StatusUnauthorized, ActionGiveUp, 3,
		"The join token is unknown or revoked.",
	},
	TokenExpired: {
		http.StatusUnauthorized, ActionGiveUp, 3,
		"The join token has expired.",
	},
	TokenUsed: {
		http.StatusConflict, ActionGiveUp, 5,
		"The join token has already been used. Join tokens are single-use.",
	},
	NodeInactive: {
		http.StatusConflict, ActionGiveUp, 5,
		"The node is not active and cannot receive commands.",
	},
	NoNodeMatches: {
		http.StatusConflict, ActionGiveUp, 5,
		"No active node has all of the labels.",
	},
	TierTooLow: {
		http.StatusConflict, ActionGiveUp, 5,
		"The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.",
	},
	CARotationIncomplete: {
		http.StatusConflict, ActionGiveUp, 5,
		"The nodes listed in the detail do not trust the new CA yet and would be locked " +
			"out. Nothing was changed.",
	},
	AckedElsewhere: {
		http.StatusConflict, ActionGiveUp, 5,
		"Another agent session acked the command. This session must not run it.",
	},
	ResultConflict: {
		http.StatusConflict, ActionGiveUp, 5,
		"A different result is already recorded for the command.",
	},
	BatchFinished: {
		http.StatusConflict, ActionGiveUp, 5,
		"The batch has already finished. Create a new one.",
	},
	CommandNotAcked: {
		http.StatusConflict, ActionGiveUp, 5,
		"The command has not been acked. Cancel it instead, which guarantees that it never runs.",
	},
	CommandAcked: {
		http.StatusConflict, ActionGiveUp, 5,
		"The command has been acked and can no longer be canceled.",
	},
	CommandExpired: {
		http.StatusGone, ActionGiveUp, 5,
		"The command expired before it was acked. It has not run and must not run.",
	},
	CommandCanceled: {
		http.StatusGone, ActionGiveUp, 5,
		"The command was canceled before it was acked. It has not run and must not run.",
	},
	CommandFinished: {
		http.StatusGone, ActionGiveUp, 5,
		"The command has already finished and must not run again.",
	},
	CommandLost: {
		http.StatusGone, ActionGiveUp, 5,
		"The command was marked as lost or abandoned and must not run.",
	},
	NoEncryptionKey: {
		http.StatusUnprocessableEntity, ActionGiveUp, 5,
		"The node cannot receive secrets because it has no encryption key. Its agent must " +
			"supply one when joining or renewing.",
	},
	SecretInUse: {
		http.StatusConflict, ActionGiveUp, 5,
		"The secret set is used by the apps listed in the detail. Remove it from them or force the deletion.",
	},
	VolumeInUse: {
		http.StatusConflict, ActionGiveUp, 5,
		"A deployed service mounts the volume. Remove the mount or the app first.",
	},
	CapabilityMissing: {
		http.StatusConflict, ActionGiveUp, 5,
		"The node's agent lacks a capability that the command requires. Upgrade the agent.",
	},
	RolloutFinished: {
		http.StatusConflict, ActionGiveUp, 5, "The rollout has already finished.",
	},
	RouteConflict: {
		http.StatusConflict, ActionGiveUp, 5, "The host and path belong to another app or to the server.",
	},
	CertificateInUse: {
		http.StatusConflict, ActionGiveUp, 5, "A route still uses the certificate.",
	},
	NodeInUse: {
		http.StatusConflict, ActionGiveUp, 5, "The node still has apps. Drain it first, or force the removal.",
	},
	NoEligibleNode: {
		http.StatusServiceUnavailable, ActionGiveUp, 5,
		"No selected node can run the app. The detail names the missing requirement or the nodes to upgrade.",
	},
	InvalidState: {
		http.StatusConflict, ActionGiveUp, 5,
		"The current state of the resource does not allow the request. The detail explains what to do first.",
	},
	WrongNodeKind: {
		http.StatusConflict, ActionGiveUp, 5,
		"The request applies only to machines or only to Kubernetes clusters. Nothing was changed.",
	},
	ScopeChanged: {
		http.StatusConflict, ActionRetry, 5,
		"The agent's inventory scope differs from the server's. Apply the current configuration and retry.",
	},
	SnapshotRequired: {
		http.StatusConflict, ActionGiveUp, 5,
		"The server cannot continue this inventory snapshot. Begin a new one.",
	},
	SecretMissing: {
		http.StatusConflict, ActionGiveUp, 5,
		"The app refers to a secret set that does not exist. Create the set or remove it from the app.",
	},
	SecretNotAllowed: {
		http.StatusForbidden, ActionGiveUp, 3,
		"The app may not use the secret set. Add the app to the set's allowed apps.",
	},
	SecretsTooLarge: {
		http.StatusUnprocessableEntity, ActionGiveUp, 5,
		"The combined secret sets of a node or app would exceed the limit given in the " +
			"detail. Nothing was changed.",
	},
}

// Status returns the HTTP status for c, or 500 if c is unknown.
func (c Code) Status() int {
	if v, ok := codes[c]; ok {
		return v.status
	}
	return http.StatusInternalServerError
}

// Action returns the agent action for c, or [ActionRetry] if c is unknown.
func (c Code) Action() Action { return cmp.Or(codes[c].action, ActionRetry) }

// ExitCode returns the CLI exit code for c, or 1 if c is unknown.
func (c Code) ExitCode() int { return max(codes[c].exit, 1) }

// Description returns a short explanation of c, or "" if c is unknown.
func (c Code) Description() string { return codes[c].description }

// Error implements error so that a Code can be the target of [errors.Is].
func (c Code) Error() string { return string(c) }

// Error is the RFC 9457 problem document returned with every error response.
// See PROTOCOL.md, "Errors".
type Error struct {
	// Relative URL of a page that explains the code.
	Type string `json:"type"`
	// HTTP status text.
	Title string `json:"title"`
	// HTTP status code.
	Status int `json:"status"`
	// Human-readable explanation and remedy.
	Detail string `json:"detail"`
	Code   Code   `json:"code"`
	// How an agent should react.
	Action Action `json:"action,omitempty"`
	// Request ID, as a urn:uuid URI.
	Instance string `json:"instance,omitempty"`
	// Set only for upgrade_required.
	*VersionMismatch
	// IDs of the blocking deployments. Set only for workloads_running.
	Workloads []string `json:"workloads,omitempty"`
	// Signed proof of revocation. Set only for node_revoked.
	Revoked *Envelope `json:"revoked,omitempty"`

	// Value of the Retry-After header, or 0 if it is absent.
	RetryAfter time.Duration `json:"-"`

	cause error // for local logging; never sent
}

// VersionMismatch holds the details of an [UpgradeRequired] error. Its JSON
// field names are the same in every protocol version.
type VersionMismatch struct {
	// Copy of the error's `detail` field, under a name that every agent version reads.
	Reason        string `json:"error"`
	AgentVersion  string `json:"agent_version"`
	AgentProtocol int    `json:"agent_protocol"`
	// Lowest protocol version that the server supports.
	SupportedMin int `json:"supported_min"`
	// Highest protocol version that the server supports.
	SupportedMax int `json:"supported_max"`
	// Component to upgrade: "agent" or "control-plane".
	Upgrade string `json:"upgrade"`
}

// Error returns "code: detail".
func (e *Error) Error() string { return string(e.Code) + ": " + e.Detail }

// Unwrap returns the cause set by [Error.WithCause].
func (e *Error) Unwrap() error { return e.cause }

// Is reports whether target is e's [Code]. This makes
// errors.Is(err, api.NodeRevoked) work on both the server and the client.
func (e *Error) Is(target error) bool { return target == e.Code }

// NextAction returns how an agent should react to e. For an unknown code it
// returns e.Action, but replaces [ActionStop] with [ActionRetry]: only [NodeRevoked]
// may make an agent discard its identity.
func (e *Error) NextAction() Action {
	if _, known := codes[e.Code]; known || e.Action == ActionStop {
		return e.Code.Action()
	}
	return cmp.Or(e.Action, ActionRetry)
}

// WithCause attaches err for logging and returns e. The cause is not sent to
// clients.
func (e *Error) WithCause(err error) *Error {
	e.cause = err
	return e
}

// Errorf returns an [Error] with the given code and a formatted detail.
func Errorf(c Code, format string, args ...any) *Error {
	return &Error{
		Type:   "/problems/" + string(c),
		Title:  http.StatusText(c.Status()),
		Status: c.Status(),
		Detail: fmt.Sprintf(format, args...),
		Code:   c,
		Action: c.Action(),
	}
}

// AsError returns the [Error] in err's chain. If there is none, it returns a
// generic [Internal] error, because err's message may contain sensitive
// information.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return Errorf(Internal, "internal server error; see the server log for details").WithCause(err)
}

// Codes returns all error codes in alphabetical order.
func Codes() []Code { return slices.Sorted(maps.Keys(codes)) }
