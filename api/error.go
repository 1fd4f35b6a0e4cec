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

// A Code names a reason, with its noun: one code has one status, for ever.
// The words beside it may change.
type Code string

// The codes (PROTOCOL.md section 14).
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
	CannotSeal           Code = "cannot_seal"
	SecretInUse          Code = "secret_in_use"
	SecretMissing        Code = "secret_missing"
	SecretsTooLarge      Code = "secrets_too_large"
)

// Action says what an agent does next. It goes with every problem, so that an
// agent need not know the code.
type Action string

// What a code may ask for.
const (
	ActionRetry       Action = "retry"        // with backoff; also what an unknown code without one means
	ActionGiveUp      Action = "give_up"      // this request is wrong: a repeat gets the same answer
	ActionRetrySlowly Action = "retry_slowly" // every five minutes, until a person has mended something
	ActionStop        Action = "stop"         // the agent purges what it holds and exits
)

type verdict struct {
	status int
	then   Action
	exit   int    // of an operator's command line
	means  string // what /problems/<code> says
}

// codes is the one table behind the server's status, the client's error, the
// agent's next move and the CLI's exit code. PROTOCOL.md's is checked against it.
var codes = map[Code]verdict{
	Invalid:              {http.StatusBadRequest, ActionGiveUp, 2, "The request breaks a rule; the detail names the member and the rule. Nothing was changed."},
	CSRInvalid:           {http.StatusBadRequest, ActionGiveUp, 2, "The certificate request is not one of an Ed25519 key, or its own signature is wrong. Nothing was changed."},
	NotFound:             {http.StatusNotFound, ActionGiveUp, 4, "What the request names is not there."},
	MethodNotAllowed:     {http.StatusMethodNotAllowed, ActionGiveUp, 2, "There is something at that path, but it does not take this method."},
	EncodingUnsupported:  {http.StatusUnsupportedMediaType, ActionGiveUp, 2, "The Content-Encoding is not known; send gzip or none."},
	Misdirected:          {http.StatusMisdirectedRequest, ActionRetrySlowly, 2, "Agents and operators come in at one address, each by names of their own, and the request came by a name of the others."},
	TooLarge:             {http.StatusRequestEntityTooLarge, ActionGiveUp, 2, "The body, as sent or inflated, or a document in it is larger than the limit in the detail."},
	Conflict:             {http.StatusConflict, ActionRetry, 5, "What the request builds on has changed meanwhile; look again."},
	NameTaken:            {http.StatusConflict, ActionGiveUp, 5, "The name belongs to something else; choose another one."},
	IdempotencyKeyReused: {http.StatusUnprocessableEntity, ActionGiveUp, 5, "The Idempotency-Key was used with another body; make a new key for a new request."},
	IdempotencyKeyInUse:  {http.StatusConflict, ActionRetry, 5, "The first request with this Idempotency-Key is still running; ask again."},
	Unavailable:          {http.StatusServiceUnavailable, ActionRetry, 6, "The server cannot do it now; wait as long as Retry-After says."},
	StorageFull:          {http.StatusInsufficientStorage, ActionRetrySlowly, 6, "The server's disk is full: what needs writing is refused until there is space, and nothing stored is lost."},
	Internal:             {http.StatusInternalServerError, ActionRetry, 1, "The server failed; its log says why, under the request id in instance."},
	UpgradeRequired:      {http.StatusUpgradeRequired, ActionRetrySlowly, 7, "The two sides speak no common protocol; upgrade says which side is to be upgraded. Nothing was changed."},
	OperatorTokenMissing: {http.StatusUnauthorized, ActionGiveUp, 3, "The call needs an operator token as Authorization: Bearer bkn_op_…."},
	OperatorTokenInvalid: {http.StatusUnauthorized, ActionGiveUp, 3, "The operator token is not known, was revoked, or has run out; mint one with `beckon server token --data DIR` on the server's machine."},
	InsufficientScope:    {http.StatusForbidden, ActionGiveUp, 3, "The operator token is not made for that; the detail names the scope that the call needs, and the one that the token has."},
	LastAdminToken:       {http.StatusConflict, ActionGiveUp, 5, "It is the last admin token that has no end, and would be missed: make another one first."},
	CertificateMissing:   {http.StatusUnauthorized, ActionRetrySlowly, 3, "The call needs the node's client certificate, and the connection shows none."},
	CertificateInvalid:   {http.StatusUnauthorized, ActionRetrySlowly, 3, "The client certificate is not one that this cluster gave to a node."},
	CertificateExpired:   {http.StatusUnauthorized, ActionRetrySlowly, 3, "The client certificate has expired. Until 7 days after its end renew still takes it; later the machine must join again."}, // renew is tried first
	SignatureInvalid:     {http.StatusUnauthorized, ActionRetrySlowly, 3, "A signature does not verify."},
	StaleSignature:       {http.StatusUnauthorized, ActionRetry, 3, "The request was signed too long ago; sign it anew, by the server's clock."},
	Replayed:             {http.StatusUnauthorized, ActionRetry, 3, "The request's signature has come before, and each is good for one request; sign it anew."},
	SigningNotAllowed:    {http.StatusForbidden, ActionRetrySlowly, 3, "A proxy opens TLS on the way, so the node signs its requests; no operator has allowed that: `beckon node allow-signed`, or `beckon server --allow-signed` for all."},
	ClockSkew:            {http.StatusUnauthorized, ActionRetrySlowly, 3, "The certificate is not valid yet, or the request was signed in the future, by the server's clock: one of the two clocks is wrong."},
	NodeUnknown:          {http.StatusUnauthorized, ActionRetrySlowly, 3, "The certificate is sound, but the node is not known here: the server may have been restored from an older backup."}, // the server may be an old backup: keep the identity
	NodeRevoked:          {http.StatusForbidden, ActionStop, 77, "This node was shut out by an operator, or left. It stays out; the machine can join again with a new token."},                 // the only code that ends an identity
	DuplicateIdentity:    {http.StatusConflict, ActionRetrySlowly, 5, "Another process speaks with the identity of this node and holds it: a state folder or a whole machine was copied. One of the two must join anew."},
	AwaitingApproval:     {http.StatusForbidden, ActionRetrySlowly, 3, "The node has joined, and gets no work until an operator has approved it: `beckon node approve` with the code that its agent shows."},
	ApprovalRequired:     {http.StatusForbidden, ActionGiveUp, 3, "The join token makes a node that an operator approves: the join must bring approval, the hash of a code. The token was not used up."},
	ApprovalCodeWrong:    {http.StatusForbidden, ActionGiveUp, 3, "That is not the code that the node's agent shows. The try was counted; after five the node cannot be approved any more."},
	ApprovalLocked:       {http.StatusConflict, ActionGiveUp, 5, "Five wrong approval codes were given for the node. Revoke it, and join the machine again with a new token."},
	NotAwaitingApproval:  {http.StatusConflict, ActionGiveUp, 5, "The node awaits no approval: it has it already, has not joined yet, or is out."},
	NotOwner:             {http.StatusForbidden, ActionGiveUp, 3, "The request names something of another node. All of it was refused."},
	WorkloadsRunning:     {http.StatusConflict, ActionGiveUp, 5, "Deployments may have instances on the node; workloads lists them. Remove them, or leave with force."},
	FileInUse:            {http.StatusConflict, ActionGiveUp, 5, "The file is needed: by an app, by a deployment, or by one of the last revisions of an app. The detail names the apps."},
	FileMissing:          {http.StatusConflict, ActionGiveUp, 5, "The file that the app runs from is not there any more; upload it again and put the app anew."},
	NoEarlierRevision:    {http.StatusConflict, ActionGiveUp, 5, "No such revision of the app has ever run, so there is nothing to go back to."},
	SpecUnknown:          {http.StatusConflict, ActionGiveUp, 5, "The node cannot say any more how the instance was deployed, so it cannot be adopted. Remove it, and put and deploy its app anew."},
	RangeUnsatisfiable:   {http.StatusRequestedRangeNotSatisfiable, ActionGiveUp, 2, "The Range begins behind the end of the file; Content-Range says how long it is."},
	MachineEnrolled:      {http.StatusConflict, ActionGiveUp, 5, "The machine is an active node already, which the detail names. The token was not used up."},
	TokenInvalid:         {http.StatusUnauthorized, ActionGiveUp, 3, "The join token is not known, or was revoked."},
	TokenExpired:         {http.StatusUnauthorized, ActionGiveUp, 3, "The join token was not used in time."},
	TokenUsed:            {http.StatusConflict, ActionGiveUp, 5, "The join token was used; each is good for one join."},
	NodeInactive:         {http.StatusConflict, ActionGiveUp, 5, "The node is not active, so it takes no commands."},
	NoNodeMatches:        {http.StatusConflict, ActionGiveUp, 5, "No active node has all of the labels."},
	TierTooLow:           {http.StatusConflict, ActionGiveUp, 5, "The node allows less than that: by its install, or because an operator has lowered it."},
	CARotationIncomplete: {http.StatusConflict, ActionGiveUp, 5, "Nodes that may still call do not trust the new CA yet, and would be shut out; the detail names them. Nothing was changed."},
	AckedElsewhere:       {http.StatusConflict, ActionGiveUp, 5, "Another process of this node acked the command; here it must not run."},
	ResultConflict:       {http.StatusConflict, ActionGiveUp, 5, "The command has another result already, which stays."},
	BatchFinished:        {http.StatusConflict, ActionGiveUp, 5, "The batch has ended; make another one."},
	CommandNotAcked:      {http.StatusConflict, ActionGiveUp, 5, "No agent has taken the command yet. Cancel it: then it has provably never run."},
	CommandAcked:         {http.StatusConflict, ActionGiveUp, 5, "The node's agent has taken the command; it can no longer be canceled."},
	CommandExpired:       {http.StatusGone, ActionGiveUp, 5, "The command was not acked in time; it has never run and must not run."},
	CommandCanceled:      {http.StatusGone, ActionGiveUp, 5, "The command was canceled before it was acked; it has never run and must not run."},
	CommandFinished:      {http.StatusGone, ActionGiveUp, 5, "The command has ended; it must not run again."},
	CommandLost:          {http.StatusGone, ActionGiveUp, 5, "The command was given up as lost or abandoned; it must not run any more."},
	CannotSeal:           {http.StatusUnprocessableEntity, ActionGiveUp, 5, "The node has no encryption key, so nothing secret can be sent to it; its agent must make one when it joins or renews."},
	SecretInUse:          {http.StatusConflict, ActionGiveUp, 5, "Apps take the secret set; the detail names them. Put them without it, or force it."},
	SecretMissing:        {http.StatusConflict, ActionGiveUp, 5, "The app takes a secret set that is not there; make it, or put the app without it."},
	SecretsTooLarge:      {http.StatusUnprocessableEntity, ActionGiveUp, 5, "The secret sets that one node or one app would get do not fit into one answer; the detail says how much does. Nothing was changed."},
}

// Status is the HTTP status that carries c.
func (c Code) Status() int {
	if v, ok := codes[c]; ok {
		return v.status
	}
	return http.StatusInternalServerError
}

// Action is what an agent does after c.
func (c Code) Action() Action { return cmp.Or(codes[c].then, ActionRetry) }

// ExitCode is the exit code of a command line that ends with c.
func (c Code) ExitCode() int { return max(codes[c].exit, 1) }

// Description is what c means, in a sentence or two; "" for a code of a newer server.
func (c Code) Description() string { return codes[c].means }

// Error makes a Code the target of errors.Is.
func (c Code) Error() string { return string(c) }

// Error is the body of every answer that is not a success, as RFC 9457 has
// it. Both sides hold the same value: errors.Is(err, api.NodeRevoked) holds
// across the wire.
type Error struct {
	Type             string    `json:"type"`
	Title            string    `json:"title"`
	Status           int       `json:"status"`
	Detail           string    `json:"detail"` // for the person: what, and what to do
	Code             Code      `json:"code"`
	Action           Action    `json:"action,omitempty"`   // what an agent does next
	Instance         string    `json:"instance,omitempty"` // urn:uuid of the request
	*VersionMismatch           // of upgrade_required only
	Workloads        []string  `json:"workloads,omitempty"` // of workloads_running only: ids of deployments
	Revoked          *Envelope `json:"revoked,omitempty"`   // of node_revoked only: the same, signed for the node

	RetryAfter time.Duration `json:"-"` // of the header; 0 when it was not said

	cause error // for the log of the side that made it; never on the wire
}

// VersionMismatch says which side of an UpgradeRequired is too old. Reason repeats
// the detail under the name that agents of any age read.
type VersionMismatch struct {
	Reason        string `json:"error"`
	AgentVersion  string `json:"agent_version"`
	AgentProtocol int    `json:"agent_protocol"`
	SupportedMin  int    `json:"supported_min"`
	SupportedMax  int    `json:"supported_max"`
	Upgrade       string `json:"upgrade"` // "agent" or "control-plane"
}

// Error is the code and the detail.
func (e *Error) Error() string { return string(e.Code) + ": " + e.Detail }

// Unwrap is the cause, which stays on the side that made it.
func (e *Error) Unwrap() error { return e.cause }

// Is makes errors.Is(err, code) hold, here and across the wire.
func (e *Error) Is(target error) bool { return target == e.Code }

// NextAction is what an agent does after e. Of a code that it does not know it
// believes what the problem says, but for stop: only node_revoked ends an
// identity.
func (e *Error) NextAction() Action {
	if _, known := codes[e.Code]; known || e.Action == ActionStop {
		return e.Code.Action()
	}
	return cmp.Or(e.Action, ActionRetry)
}

// WithCause keeps err as the cause, for the log.
func (e *Error) WithCause(err error) *Error {
	e.cause = err
	return e
}

// Errorf makes an Error whose detail is the formatted text.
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

// AsError finds the Error in err. What has none is Internal and says no more:
// its words may hold what the caller should not read.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return Errorf(Internal, "the server failed; its log says why").WithCause(err)
}

// Codes lists every code there is, with its verdict, in the order of the table.
func Codes() []Code { return slices.Sorted(maps.Keys(codes)) }
