package api

import (
	"net/http"
	"strconv"
	"strings"
	"time"
)

// AuditEntry is a change that somebody made, or something that was refused
// (PROTOCOL.md section 13.17). Each holds the hash of the one before it.
type AuditEntry struct {
	Seq       int64     `json:"seq"` // counts up from 1, and leaves nothing out
	At        time.Time `json:"at"`
	ActorID   string    `json:"actor_id"`  // of the operator token, or of the node; empty where it was neither
	Actor     string    `json:"actor"`     // name of the token
	Address   string    `json:"address"`   // from which the call came, as the server sees it
	Operation string    `json:"operation"` // as POST /api/v1/nodes/{node}/revoke, or the command on the server's machine
	Target    string    `json:"target"`    // what stood for the names in braces
	Outcome   string    `json:"outcome"`   // ok, the code of the refusal, or many: refusals of several codes
	Summary   string    `json:"summary"`   // the events of the change, or why it was refused
	Count     int64     `json:"count"`     // 1; more where refusals came too often to have an entry each
	Previous  string    `json:"previous"`  // hash of the entry before; empty in the first
	Hash      string    `json:"hash"`      // SHA-256 over all of the above
	Signature []byte    `json:"signature"` // of the hash
	Key       string    `json:"key"`       // id of the signing key
}

// The outcomes that are no code.
const (
	AuditOK         = "ok"         // a change
	AuditAggregated = "aggregated" // refusals that came too often to have an entry each
)

// AuditCheckpoint is a place in the audit. Who notes the newest one finds out later
// whether anything up to there was changed or cut off.
type AuditCheckpoint struct {
	Seq  int64     `json:"seq"`
	Hash string    `json:"hash"`
	At   time.Time `json:"at"` // when it was the newest
}

// String is what a person notes.
func (m AuditCheckpoint) String() string { return strconv.FormatInt(m.Seq, 10) + ":" + m.Hash }

// ParseAuditCheckpoint reads what String wrote.
func ParseAuditCheckpoint(text string) (m AuditCheckpoint, err error) {
	seq, hash, _ := strings.Cut(text, ":")
	m.Hash = hash
	if m.Seq, err = strconv.ParseInt(seq, 10, 64); err != nil || m.Seq < 1 || len(hash) != 64 {
		return m, Errorf(Invalid, "%q is not a place in the audit, like 120:9f86d081…", text)
	}
	return m, nil
}

// AuditHead is the first line of an export: what proves the entries behind it to
// who has the pin.
type AuditHead struct {
	Head  Envelope `json:"head"`  // an AuditMark
	Trust Envelope `json:"trust"` // as GET /agent/v1/trust answers it
}

// ListAudit lists who changed what, and who was refused what, the oldest first
// unless the newest are asked for; after is the seq of the last one that is known.
// Who accepts application/x-ndjson gets an export of all of it, an object a line:
// an AuditHead, and behind it each AuditEntry.
var ListAudit = Endpoint[ListAuditRequest, Page[AuditEntry]]{
	Method: http.MethodGet, Path: "/api/v1/audit", Scope: ScopeAdmin, AltContentTypes: []string{"application/x-ndjson"},
}

// ListAuditRequest may name who did it.
type ListAuditRequest struct {
	PageRequest
	Actor       string    `query:"actor" json:"-"`        // id or name of an operator token, or id of a node
	Denied      bool      `query:"denied" json:"-"`       // only what was refused
	Since       time.Time `query:"since" json:"-"`        // not before; RFC 3339
	NewestFirst bool      `query:"newest_first" json:"-"` // the newest first
}

// Validate refuses an after that is no number.
func (r ListAuditRequest) Validate() error {
	if _, err := strconv.ParseInt(r.After, 10, 64); r.After != "" && err != nil {
		return Errorf(Invalid, "after must be the seq of an entry, not %q", r.After)
	}
	return nil
}
