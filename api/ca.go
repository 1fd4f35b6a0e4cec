package api

import (
	"net/http"
	"time"
)

// GetCA returns the fleet CA and the progress of any rotation. See
// PROTOCOL.md, "CA rotation".
var GetCA = Endpoint[CARequest, CA]{Method: http.MethodGet, Path: "/api/v1/ca", Scope: ScopeRead}

// CARequest is empty.
type CARequest struct{}

// CA is the status of the fleet's certificate authority. The signing and
// encryption keys are rotated together with it.
type CA struct {
	// Hex SHA-256 fingerprint of the CA certificate, which new nodes pin.
	SHA256 string `json:"ca_sha256"`
	// Fingerprint of the previous CA, which is still trusted. Set only during a
	// rotation.
	OldSHA256 string `json:"old_ca_sha256,omitempty"`
	// Increases whenever the trusted keys change. Agents receive it as
	// `cursors.trust`.
	Generation int64 `json:"generation"`
	// Start time of the current generation.
	ChangedAt time.Time `json:"changed_at"`
	// Expiry time of the CA certificate.
	ExpiresAt time.Time `json:"expires_at"`
	// Up to 200 nodes that can still connect but do not trust the new CA yet,
	// sorted by name.
	PendingNodes []PendingNode `json:"pending_nodes"`
	// Total number of pending nodes.
	PendingCount int `json:"pending_count"`
}

// PendingNode is a node that would be locked out if the CA rotation finished
// now.
type PendingNode struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node       string     `json:"node"`
	Presence   Presence   `json:"presence"`
	LastSeenAt *time.Time `json:"last_seen_at,omitempty"`
	// Expiry time of the node's certificate. Seven days later the node can no
	// longer renew and stops blocking the rotation.
	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty"`
}

// StageCA starts a CA rotation. It generates a new CA, signing key and encryption
// key and publishes the public keys to nodes. The old keys remain valid. It has
// no effect if a rotation is in progress.
var StageCA = Endpoint[StageCARequest, CA]{Method: http.MethodPost, Path: "/api/v1/ca/stage", Scope: ScopeAdmin}

// StageCARequest is empty.
type StageCARequest struct{ WriteOptions }

// FinishCA completes a CA rotation by deleting the old keys. Unless forced, it
// fails with ca_rotation_incomplete while any node is pending. It has no effect
// if no rotation is in progress.
var FinishCA = Endpoint[FinishCARequest, CA]{
	Method: http.MethodPost, Path: "/api/v1/ca/finish", Scope: ScopeAdmin,
	Errors: []Code{CARotationIncomplete},
}

// FinishCARequest holds the options for completing a CA rotation.
type FinishCARequest struct {
	WriteOptions
	// Lock out nodes that do not trust the new CA. They are listed in the
	// response's pending_nodes and must rejoin.
	Force bool `json:"force,omitempty"`
}
