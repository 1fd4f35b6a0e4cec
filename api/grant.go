package api

import (
	"net/http"
	"strings"
	"time"
)

// Grant is a time-limited authorization for an SSH key to log in to nodes as a
// local user.
type Grant struct {
	ID   string `json:"id"`
	User string `json:"user"`
	// Public key in OpenSSH format ("type base64").
	Key string `json:"key"`
	// SHA256 fingerprint, as printed by ssh-keygen -l.
	Fingerprint string `json:"fingerprint"`
	// Comment from the public key, which usually identifies its owner.
	Comment string `json:"comment,omitempty"`
	NodeSelector
	Options   []string   `json:"options,omitempty"`
	State     GrantState `json:"state"`
	CreatedAt time.Time  `json:"created_at"`
	// Expiry time or, for a revoked grant, revocation time.
	ExpiresAt time.Time `json:"expires_at"`
	// Names of up to 20 active nodes that the grant applies to.
	AssignedNodes []string `json:"assigned_nodes"`
	// Total number of assigned nodes.
	AssignedCount int `json:"assigned_count"`
	// Time of the last reported use, if any.
	LastUsedAt *time.Time `json:"last_used_at,omitempty"`
	// Name of the node that reported the last use.
	LastUsedNode string `json:"last_used_node,omitempty"`
}

// GrantState is the lifecycle state of a grant.
type GrantState string

// Grant states.
const (
	GrantActive  GrantState = "active"
	GrantExpired GrantState = "expired"
	GrantRevoked GrantState = "revoked"
)

// CreateGrant grants temporary SSH access to the selected nodes. They are
// notified immediately. It fails with too_large if a node's grants would exceed
// 750 KiB.
var CreateGrant = Endpoint[CreateGrantRequest, Grant]{
	Method: http.MethodPost, Path: "/api/v1/access", Scope: ScopeAdmin, Status: http.StatusCreated,
	Errors: []Code{NotFound, NodeInactive, WrongNodeKind},
}

// CreateGrantRequest describes a new grant. At least one of nodes, labels and
// all_nodes is required.
type CreateGrantRequest struct {
	WriteOptions
	// Local user to log in as. The user must already exist on the nodes.
	User string `json:"user" limit:"1..64"`
	// One OpenSSH public key: Ed25519, ECDSA, their security-key variants, or
	// RSA with at least 2048 bits. Private keys are rejected.
	Key string `json:"key"`
	// Options for authorized_keys: restrict, no-touch-required and
	// verify-required; pty, agent-forwarding, port-forwarding, X11-forwarding
	// and user-rc, each optionally prefixed with "no-"; and command=, from=,
	// permitopen= and permitlisten= with an unquoted value of up to 1000 bytes.
	Options []string `json:"options,omitempty" limit:"..20"`
	NodeSelector
	// Lifetime in seconds. Default: 8 hours. Maximum: 365 days.
	ExpiresInS int `json:"expires_in_s,omitempty" limit:"0..31536000"`
}

// Validate returns an [Invalid] error for the first invalid field, never
// quoting the key. Clients should call it before sending, so that a private key
// passed by mistake is not transmitted.
func (r CreateGrantRequest) Validate() error {
	if strings.Contains(r.Key, "PRIVATE KEY") {
		return Errorf(Invalid,
			"key is a private key and must not be shared; use the matching .pub file instead")
	}
	kind, rest, _ := strings.Cut(strings.TrimSpace(r.Key), " ")
	key, _, _ := strings.Cut(rest, " ")
	switch err := (AccessKey{User: r.User, Key: kind + " " + key, Options: r.Options}).Validate(); {
	case err != nil:
		return err
	case len(r.Key) > 2*MaxSSHKeyBytes || strings.ContainsAny(strings.TrimSpace(r.Key), "\r\n"):
		return Errorf(Invalid, "key must be one public key; create a separate grant for each key")
	case r.ExpiresInS < 0 || r.ExpiresInS > int(MaxGrantTTL.Seconds()):
		return Errorf(Invalid,
			"expires_in_s must be 1 to %d seconds, or omitted for the default (%v)",
			int(MaxGrantTTL.Seconds()), DefaultGrantTTL)
	case r.IsEmpty():
		return Errorf(Invalid, "no nodes selected: specify nodes, labels or all_nodes")
	}
	return r.NodeSelector.Validate()
}

// ListGrants lists grants, newest first.
var ListGrants = Endpoint[ListGrantsRequest, Page[Grant]]{
	Method: http.MethodGet, Path: "/api/v1/access", Scope: ScopeRead,
}

// ListGrantsRequest holds the parameters of [ListGrants].
type ListGrantsRequest struct {
	PageRequest
	// Filter by local user name.
	User string `query:"user" json:"-"`
	// Return only grants that apply to this node (ID or name).
	Node string `query:"node" json:"-"`
	// Include grants that expired or were revoked in the last 30 days.
	IncludeInactive bool `query:"include_inactive" json:"-"`
}

// RevokeGrant revokes one grant, or all grants for a local user. Online nodes
// are notified immediately. An offline node honors the grant until it
// reconnects, the grant expires, or its cached SSH access list is 7 days old.
var RevokeGrant = Endpoint[RevokeGrantRequest, RevokeGrantResponse]{
	Method: http.MethodDelete, Path: "/api/v1/access/{grant}", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// RevokeGrantRequest identifies the grants to revoke.
type RevokeGrantRequest struct {
	WriteOptions
	// Grant ID or local user name.
	Grant string `path:"grant" json:"-"`
}

// RevokeGrantResponse is the list of revoked grants.
type RevokeGrantResponse struct {
	Revoked []Grant `json:"revoked"`
}

// ListAccessLog lists SSH key authorizations, newest first. Records are
// retained for 30 days, up to 1000 per node.
var ListAccessLog = Endpoint[ListAccessLogRequest, Page[GrantUse]]{
	Method: http.MethodGet, Path: "/api/v1/access-log", Scope: ScopeRead,
}

// ListAccessLogRequest holds the parameters of [ListAccessLog].
type ListAccessLogRequest struct {
	PageRequest
	// Filter by local user name.
	User string `query:"user" json:"-"`
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
}

// GrantUse records that a node authorized a key for sshd. It does not prove
// that the login succeeded.
type GrantUse struct {
	ID          string    `json:"id"`
	At          time.Time `json:"at"`
	GrantID     string    `json:"grant_id"`
	User        string    `json:"user"`
	Fingerprint string    `json:"fingerprint"`
	Comment     string    `json:"comment,omitempty"`
	NodeID      string    `json:"node_id"`
	// Node name.
	Node string `json:"node"`
}
