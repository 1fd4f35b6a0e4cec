package api

import (
	"net/http"
	"strconv"
	"strings"
	"time"
)

// AuditEntry records a change or a denied request. Entries form a hash chain.
type AuditEntry struct {
	// Sequence number, starting at 1 with no gaps.
	Seq int64     `json:"seq"`
	At  time.Time `json:"at"`
	// ID of the operator token, OpenID Connect user or node. Empty for other actors.
	ActorID string `json:"actor_id"`
	// Name of the operator token or user.
	Actor string `json:"actor"`
	// Client address as seen by the server.
	Address string `json:"address"`
	// The action: an API route such as "POST /api/v1/nodes/{node}/revoke", a CLI
	// command that was run on the server host, "automatic pause" or "automatic
	// rollback".
	Operation string `json:"operation"`
	// Values of the route's path parameters.
	Target string `json:"target"`
	// "ok", the error code of a denied request, or "aggregated" for an entry
	// that summarizes rate-limited denials.
	Outcome string `json:"outcome"`
	// Events caused by the change, or the reason for the denial. Never contains
	// secrets.
	Summary string `json:"summary"`
	// Number of requests represented: 1 unless the entry is aggregated.
	Count int64 `json:"count"`
	// Hash of the previous entry. Empty for the first entry.
	Previous string `json:"previous"`
	// Hex SHA-256 of the fields from `seq` to `previous`, in order, each
	// formatted as text and followed by a NUL byte.
	Hash string `json:"hash"`
	// The server's signature of the hash, computed as for a signed envelope with
	// the tag beckon-audit:v1 and an empty node ID.
	Signature []byte `json:"signature"`
	// ID of the signing key.
	Key string `json:"key"`
}

// Audit outcomes other than error codes.
const (
	AuditOK         = "ok"         // a successful change
	AuditAggregated = "aggregated" // a summary of rate-limited denials
)

// AuditCheckpoint identifies an audit log entry. A saved checkpoint makes it
// possible to detect later modification or truncation of the log up to that
// entry.
type AuditCheckpoint struct {
	Seq  int64  `json:"seq"`
	Hash string `json:"hash"`
	// Time at which the entry was the latest one.
	At time.Time `json:"at"`
}

// String formats the checkpoint as "seq:hash".
func (c AuditCheckpoint) String() string { return strconv.FormatInt(c.Seq, 10) + ":" + c.Hash }

// ParseAuditCheckpoint parses a checkpoint of the form "seq:hash".
func ParseAuditCheckpoint(text string) (c AuditCheckpoint, err error) {
	seq, hash, _ := strings.Cut(text, ":")
	c.Hash = hash
	if c.Seq, err = strconv.ParseInt(seq, 10, 64); err != nil || c.Seq < 1 || len(hash) != 64 {
		return c, Errorf(Invalid, "invalid audit checkpoint %q (example: 120:9f86d081…)", text)
	}
	return c, nil
}

// AuditHead is the first line of an audit export. It allows the entries that
// follow to be verified with only the fingerprint of the fleet CA.
type AuditHead struct {
	// [AuditCheckpoint] of the latest entry, signed with the tag
	// beckon-audit-head:v1.
	Head Envelope `json:"head"`
	// Trust document, as returned by GET /agent/v1/trust.
	Trust Envelope `json:"trust"`
}

// ListAudit lists audit entries, oldest first by default. The log covers
// changes by operators, joins, leaves and operator requests denied with a 4xx
// status (except 404 for a GET). The after parameter is the seq of the last
// entry received.
//
// With "Accept: application/x-ndjson" and no query parameters, it exports the
// whole log: an [AuditHead] followed by one [AuditEntry] per line.
var ListAudit = Endpoint[ListAuditRequest, Page[AuditEntry]]{
	Method:          http.MethodGet,
	Path:            "/api/v1/audit",
	Scope:           ScopeAdmin,
	AltContentTypes: []string{"application/x-ndjson"},
}

// ListAuditRequest holds the parameters of [ListAudit].
type ListAuditRequest struct {
	PageRequest
	// Filter by operator token ID or name, or by node ID.
	Actor string `query:"actor" json:"-"`
	// Return only denied requests.
	Denied bool `query:"denied" json:"-"`
	// Return only entries at or after this RFC 3339 time.
	Since time.Time `query:"since" json:"-"`
	// Sort from newest to oldest.
	NewestFirst bool `query:"newest_first" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ListAuditRequest) Validate() error {
	if _, err := strconv.ParseInt(r.After, 10, 64); r.After != "" && err != nil {
		return Errorf(Invalid, "after must be the seq of an entry, not %q", r.After)
	}
	return nil
}
