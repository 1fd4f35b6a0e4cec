package api

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Protocol is the latest protocol version that this package implements. It is
// incremented only when a field, route or flow is removed or changes meaning.
// See PROTOCOL.md, "Compatibility".
//
//	1  2026-11-30  initial version
const Protocol = 1

// SupportedProtocols is the range of protocol versions that the server accepts.
var SupportedProtocols = ProtocolRange{Min: 1, Max: Protocol}

// ProtocolRange is an inclusive range of protocol versions.
type ProtocolRange struct{ Min, Max int }

// HTTP headers. The first three are sent with every agent request, and the next
// three with every response. See PROTOCOL.md, "Headers".
const (
	HeaderProtocol     = "X-Protocol"
	HeaderAgentVersion = "X-Agent-Version"
	HeaderAgentSession = "X-Agent-Session"
	HeaderProtocolMin  = "X-Protocol-Min"
	HeaderProtocolMax  = "X-Protocol-Max"
	HeaderRequestID    = "X-Request-Id"

	HeaderDigest         = "Content-Digest"      // body digest of an upload or signed message (RFC 9530)
	HeaderSignature      = "Signature"           // message signature (RFC 9421)
	HeaderSignatureInput = "Signature-Input"     // components and parameters of the signature
	HeaderIdempotencyKey = "Idempotency-Key"     // see [WriteOptions]
	HeaderReplayed       = "Idempotent-Replayed" // "true" on a replayed response
)

// ServerName is a DNS name included in every server certificate. Agents verify
// it instead of the dialed name, so moving the server or reaching it through
// NAT does not require a new certificate. See PROTOCOL.md, "Transport".
const ServerName = "control-plane.beckon.internal"

// Size limits. See PROTOCOL.md, "Limits".
const (
	MaxBody             = 1 << 20   // bytes per request or response, compressed or not
	MaxDocument         = 256 << 10 // bytes per command payload
	MaxOutput           = 64 << 10  // bytes of output per command result
	MaxMessage          = 4 << 10   // bytes per error or status message
	MaxPage             = 200       // items per page
	MaxFileBytes        = 1 << 30   // bytes per uploaded file
	MaxLogLines         = 500       // log lines per batch
	MaxLogLineBytes     = 2000      // bytes per log line
	MaxSecretValueBytes = 64 << 10  // per value in a secret set
	MaxSecretSetsBytes  = 750 << 10 // JSON size of all sets of a node or app; fits one response
	MaxSecretReads      = 500       // secret read records per request
	MaxSSHKeyBytes      = 4 << 10   // per decoded SSH public key
	MaxAccessBytes      = 750 << 10 // JSON size of all grants of a node; fits one response
	MaxAccessLogEntries = 500       // SSH access records per request

	MaxApprovalAttempts = 5   // incorrect codes before approval is locked
	MaxInstances        = 100 // instances per metrics sample, and per app on a node
)

// Lifetimes and intervals.
const (
	// DefaultJoinTokenTTL and MaxJoinTokenTTL govern the lifetime of a join
	// token.
	DefaultJoinTokenTTL = time.Hour
	MaxJoinTokenTTL     = 30 * 24 * time.Hour
	// JoinRetryWindow is how long a completed join can be retried idempotently.
	JoinRetryWindow = 10 * time.Minute
	// CertificateTTL is the lifetime of a node certificate.
	CertificateTTL = 24 * time.Hour
	// CertificateBackdate is how far a certificate's NotBefore precedes its issue time.
	CertificateBackdate = 5 * time.Minute
	// RenewGrace is how long after expiry a certificate can still be renewed.
	RenewGrace = 7 * 24 * time.Hour
	// TombstoneTTL is how long a node's record is retained after it leaves or
	// is revoked.
	TombstoneTTL = 30 * 24 * time.Hour
	// DefaultCommandTTL and MaxCommandTTL govern when a command expires if the agent
	// has not acknowledged (acked) it.
	DefaultCommandTTL = 15 * time.Minute
	MaxCommandTTL     = 30 * 24 * time.Hour
	// HeartbeatInterval is the default time between heartbeats.
	HeartbeatInterval = 10 * time.Second
	// MetricsInterval is the default time between metrics samples.
	MetricsInterval = 30 * time.Second
	// SlowRetryInterval is the retry delay for [ActionRetrySlowly].
	SlowRetryInterval = 5 * time.Minute
	// ResyncInterval is how often an agent fetches documents even though their
	// cursors (versions) have not changed.
	ResyncInterval = 10 * time.Minute
	// AckTTL is how long an ack permits a command to start. After that the
	// agent must ack again.
	AckTTL = time.Minute
	// DuplicateIdentityTTL is how long one of two agents sharing an identity
	// must be inactive to be considered gone.
	DuplicateIdentityTTL = 15 * time.Minute
	// SignatureTTL is the maximum difference between a request's signing time
	// and the server's clock.
	SignatureTTL = 30 * time.Second
	// LogLeaseTTL is how long a log lease (a request that an agent send logs)
	// remains valid after the agent last fetched it with [ListLogLeases].
	LogLeaseTTL = time.Minute
	// MaxSkew is the largest node clock offset that is considered synchronized.
	MaxSkew = 5 * time.Second
	// UnusedFileTTL is how long an unreferenced file is retained.
	UnusedFileTTL = 24 * time.Hour
	// DefaultGrantTTL and MaxGrantTTL govern the lifetime of an SSH grant.
	DefaultGrantTTL = 8 * time.Hour
	MaxGrantTTL     = 365 * 24 * time.Hour
	// AccessDocumentTTL is how long an [AccessDocument] remains valid after it
	// is fetched.
	AccessDocumentTTL = 7 * 24 * time.Hour
	// RetainedRevisions is the number of revisions per app whose files are
	// retained for rollback.
	RetainedRevisions = 10
)

// OfflineAfter returns how long a node may go without a heartbeat before it is
// offline: three heartbeat intervals, but at least 30 seconds.
func OfflineAfter(interval time.Duration) time.Duration { return max(30*time.Second, 3*interval) }

// HealthTTL returns how long a health report remains valid: six heartbeat
// intervals, but at least 60 seconds.
func HealthTTL(interval time.Duration) time.Duration { return max(time.Minute, 6*interval) }

// AgentSession identifies one run of an agent process. Its wire format is
// "<epoch>.<starts>.<random>". See PROTOCOL.md, "Agent sessions".
type AgentSession struct {
	Epoch  string // random ID of the journal, the agent's on-disk record of commands
	Starts int64  // number of times an agent has started with that journal
	Random string // distinguishes processes that run on copies of one journal
}

// String returns the session in wire format.
func (s AgentSession) String() string {
	return fmt.Sprintf("%s.%d.%s", s.Epoch, s.Starts, s.Random)
}

// ParseAgentSession parses a session in wire format. The epoch and random parts
// must be 1 to 64 letters, digits, "-" or "_". Errors have the code [Invalid].
func ParseAgentSession(s string) (session AgentSession, err error) {
	parts := strings.Split(s, ".")
	if len(parts) != 3 || !isIdentifier(parts[0], 64) || !isIdentifier(parts[2], 64) {
		return session, Errorf(Invalid, "%s must be <epoch>.<starts>.<random>", HeaderAgentSession)
	}
	starts, err := strconv.ParseInt(parts[1], 10, 64)
	if err != nil || starts < 1 {
		return session, Errorf(Invalid, "%s: the start count must be a positive integer", HeaderAgentSession)
	}
	return AgentSession{parts[0], starts, parts[2]}, nil
}

// CanTakeOverFrom reports whether s may take over the commands that holder acked.
// That is the case if s is holder, or is a later run of the agent with the same
// journal. See PROTOCOL.md, "Acknowledgement".
func (s AgentSession) CanTakeOverFrom(holder AgentSession) bool {
	return s == holder || s.Epoch == holder.Epoch && s.Starts > holder.Starts
}
