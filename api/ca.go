package api

import (
	"net/http"
	"time"
)

// GetCA says how the keys stand that the fleet trusts, and how far a rotation of
// them is (PROTOCOL.md section 2).
var GetCA = Endpoint[CARequest, CA]{Method: http.MethodGet, Path: "/api/v1/ca", Scope: ScopeRead}

// CARequest is empty.
type CARequest struct{}

// CA is the cluster's CA, and with it its signing and sealing keys: they change
// together.
type CA struct {
	SHA256       string        `json:"ca_sha256"`               // the fingerprint, which new nodes get as their pin
	OldSHA256    string        `json:"old_ca_sha256,omitempty"` // of the CA before, which is still good; only in a rotation
	Generation   int64         `json:"generation"`              // counts the changes of trust; the trust cursor
	ChangedAt    time.Time     `json:"changed_at"`              // when the generation began
	ExpiresAt    time.Time     `json:"expires_at"`              // the end of the CA
	PendingNodes []PendingNode `json:"pending_nodes"`           // nodes that do not trust it yet and may still call, by name; at most 200
	PendingCount int           `json:"pending_count"`           // all of them
}

// PendingNode is a node that the end of a rotation would shut out.
type PendingNode struct {
	NodeID               string     `json:"node_id"`
	Node                 string     `json:"node"` // its name
	Presence             Presence   `json:"presence"`
	LastSeenAt           *time.Time `json:"last_seen_at,omitempty"`
	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty"` // RenewGrace later it cannot come back anyway
}

// StageCA makes the next CA, signing and sealing key, and has the nodes learn to
// trust them. The old ones go on working. While keys are staged it changes nothing.
var StageCA = Endpoint[StageCARequest, CA]{Method: http.MethodPost, Path: "/api/v1/ca/stage", Scope: ScopeAdmin}

// StageCARequest is empty.
type StageCARequest struct{ WriteOptions }

// FinishCA drops the old keys of a rotation. It is refused while a node that may
// still call does not trust the new ones, unless it is forced: then these nodes
// have to join again, and the answer names them. Without a rotation it changes
// nothing.
var FinishCA = Endpoint[FinishCARequest, CA]{Method: http.MethodPost, Path: "/api/v1/ca/finish", Scope: ScopeAdmin, Errors: []Code{CARotationIncomplete}}

// FinishCARequest may give nodes up.
type FinishCARequest struct {
	WriteOptions
	Force bool `json:"force,omitempty"` // shut out the nodes that do not trust the new CA
}
