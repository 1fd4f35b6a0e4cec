package api

import (
	"net/http"
	"strings"
	"time"
)

// Grant lets whoever has a key log in to nodes as a local user, until it ends.
type Grant struct {
	ID          string `json:"id"`
	User        string `json:"user"`
	Key         string `json:"key"`               // type and key
	Fingerprint string `json:"fingerprint"`       // as ssh-keygen -l shows it
	Comment     string `json:"comment,omitempty"` // that came with the key: often whose it is
	NodeSelector
	Options       []string   `json:"options,omitempty"`
	State         GrantState `json:"state"`
	CreatedAt     time.Time  `json:"created_at"`
	ExpiresAt     time.Time  `json:"expires_at"`               // when it ends by itself, or was revoked
	AssignedNodes []string   `json:"assigned_nodes"`           // names of active nodes that have it, at most 20
	AssignedCount int        `json:"assigned_count"`           // how many there are
	LastUsedAt    *time.Time `json:"last_used_at,omitempty"`   // absent where no use is known
	LastUsedNode  string     `json:"last_used_node,omitempty"` // the name of that node
}

// GrantState is how a grant stands.
type GrantState string

// The states of a grant.
const (
	GrantActive  GrantState = "active"
	GrantExpired GrantState = "expired"
	GrantRevoked GrantState = "revoked"
)

// CreateGrant lets a key log in. The nodes learn it at once. It ends by itself.
var CreateGrant = Endpoint[CreateGrantRequest, Grant]{
	Method: http.MethodPost, Path: "/api/v1/access", Scope: ScopeAdmin, Status: http.StatusCreated, Errors: []Code{NotFound, NodeInactive},
}

// CreateGrantRequest says who, where and for how long.
type CreateGrantRequest struct {
	WriteOptions
	User    string   `json:"user" limit:"1..64"`             // the local user to log in as, who must be there
	Key     string   `json:"key"`                            // one public key, as in a file that ssh-keygen makes
	Options []string `json:"options,omitempty" limit:"..20"` // of sshd's authorized_keys, as no-pty or command=/usr/bin/backup
	NodeSelector
	ExpiresInS int `json:"expires_in_s,omitempty" limit:"0..31536000"` // 8 hours unless said
}

// Validate names the first member that breaks its rule. It is to be called before
// the request leaves, too: a private key then stays where it is. It quotes no key.
func (r CreateGrantRequest) Validate() error {
	if strings.Contains(r.Key, "PRIVATE KEY") {
		return Errorf(Invalid, "key is a private key, which nobody else should ever have; give the public one, from the file beside it that ends with .pub")
	}
	kind, rest, _ := strings.Cut(strings.TrimSpace(r.Key), " ")
	key, _, _ := strings.Cut(rest, " ")
	switch err := (AccessKey{User: r.User, Key: kind + " " + key, Options: r.Options}).Validate(); {
	case err != nil:
		return err
	case len(r.Key) > 2*MaxSSHKeyBytes || strings.ContainsAny(strings.TrimSpace(r.Key), "\r\n"):
		return Errorf(Invalid, "key must be one public key; make a grant for each")
	case r.ExpiresInS < 0 || r.ExpiresInS > int(MaxGrantTTL.Seconds()):
		return Errorf(Invalid, "expires_in_s must be 1 to %d seconds, or absent for %v", int(MaxGrantTTL.Seconds()), DefaultGrantTTL)
	case r.IsEmpty():
		return Errorf(Invalid, "say where: nodes or labels, or all_nodes alone")
	}
	return r.NodeSelector.Validate()
}

// ListGrants lists grants, the newest first.
var ListGrants = Endpoint[ListGrantsRequest, Page[Grant]]{Method: http.MethodGet, Path: "/api/v1/access", Scope: ScopeRead}

// ListGrantsRequest pages and filters.
type ListGrantsRequest struct {
	PageRequest
	User            string `query:"user" json:"-"`
	Node            string `query:"node" json:"-"`             // id or name: those that this node has
	IncludeInactive bool   `query:"include_inactive" json:"-"` // those as well that have ended in the last 30 days
}

// RevokeGrant ends a grant, or all of a local user. The nodes learn it at once, and
// those that are offline when they come back, or when what they have is no longer
// valid.
var RevokeGrant = Endpoint[RevokeGrantRequest, RevokeGrantResponse]{
	Method: http.MethodDelete, Path: "/api/v1/access/{grant}", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// RevokeGrantRequest names them.
type RevokeGrantRequest struct {
	WriteOptions
	Grant string `path:"grant" json:"-"` // its id, or the name of a local user
}

// RevokeGrantResponse is what has ended.
type RevokeGrantResponse struct {
	Revoked []Grant `json:"revoked"`
}

// ListAccessLog lists the uses of grants, the newest first. They are kept for 30 days,
// and 1000 of each node.
var ListAccessLog = Endpoint[ListAccessLogRequest, Page[GrantUse]]{Method: http.MethodGet, Path: "/api/v1/access-log", Scope: ScopeRead}

// ListAccessLogRequest pages and filters.
type ListAccessLogRequest struct {
	PageRequest
	User string `query:"user" json:"-"`
	Node string `query:"node" json:"-"` // id or name
}

// GrantUse is a key for which a node's sshd asked, and which may log in there.
type GrantUse struct {
	ID          string    `json:"id"`
	At          time.Time `json:"at"`
	GrantID     string    `json:"grant_id"`
	User        string    `json:"user"`
	Fingerprint string    `json:"fingerprint"`
	Comment     string    `json:"comment,omitempty"`
	NodeID      string    `json:"node_id"`
	Node        string    `json:"node"` // its name
}
