package api

import (
	"net/http"
	"time"
)

// CreateJoinToken creates a single-use join token, and a node that is pending until
// a machine or cluster joins with that token. The secret is returned only in this
// response. A retry with the same idempotency key returns a new secret for the same
// token ID, or fails with token_used if the token has been used or revoked. See
// PROTOCOL.md, "Join tokens".
var CreateJoinToken = Endpoint[CreateJoinTokenRequest, CreatedJoinToken]{
	Method: http.MethodPost, Path: "/api/v1/join-tokens", Scope: ScopeAdmin, Status: http.StatusCreated,
	Errors: []Code{NotFound, NameTaken, NodeInactive, TokenUsed, WrongNodeKind},
}

// CreateJoinTokenRequest configures a join token and the node it enrolls.
type CreateJoinTokenRequest struct {
	WriteOptions
	// Unique node name: lowercase letters, digits and "-". Default: derived
	// from the host name.
	Name string `json:"name,omitempty" limit:"..40"`
	// Labels to assign to the node.
	Labels Labels `json:"labels,omitempty"`
	// Lifetime in seconds. Default: 3600. Maximum: 30 days.
	ExpiresInS int `json:"expires_in_s,omitempty" limit:"0..2592000"`
	// ID or name of a node to revoke when the new one joins. That node may
	// already be revoked, and must be of the same kind. A new Kubernetes cluster
	// inherits the old one's inventory scope, which selects the resources to report.
	Replaces string `json:"replaces,omitempty"`
	// Allow the join even if an active node has the same machine ID.
	AllowMachineReuse bool `json:"allow_machine_reuse,omitempty"`
	// Activate the node without operator approval.
	AutoApprove bool `json:"auto_approve,omitempty"`
	// Allow the node to authenticate with HTTP message signatures instead of
	// mutual TLS ("signed mode"), as it must behind a TLS-intercepting proxy.
	AllowSigned bool `json:"allow_signed,omitempty"`
	// Set to connect a Kubernetes cluster instead of a machine.
	Kubernetes *KubernetesInstall `json:"kubernetes,omitempty"`
}

// KubernetesInstall holds the values for the Helm command that installs the agent.
type KubernetesInstall struct {
	// Access tier: 0 (identity only), 1 (adds nodes, storage classes and ingress
	// classes) or 2 (adds namespaces and the resources in them). The server enforces
	// it even if the command is edited. Default: that of the cluster being replaced,
	// or else 2.
	Tier *int `json:"tier,omitempty" limit:"0..2"`
	// Namespace of the Helm release. Default: that of the cluster being replaced,
	// or else beckon.
	Namespace string `json:"namespace,omitempty" limit:"..63"`
	// Name of the Helm release. Default: that of the cluster being replaced, or else
	// beckon-kube-agent.
	Release string `json:"release,omitempty" limit:"..53"`
}

// Defaults of [KubernetesInstall].
const (
	DefaultKubeNamespace = "beckon"
	DefaultKubeRelease   = "beckon-kube-agent"
)

// Validate returns an [Invalid] error for the first invalid field.
func (k KubernetesInstall) Validate() error {
	switch {
	case k.Tier != nil && !validKubeTier(*k.Tier):
		return Errorf(Invalid, "kubernetes.tier must be 0 to 2")
	case k.Namespace != "" && !ValidNamespace(k.Namespace):
		return Errorf(Invalid,
			"kubernetes.namespace must be 1 to 63 lowercase letters, digits or hyphens (example: beckon)")
	case k.Release != "" && !ValidHelmRelease(k.Release):
		return Errorf(Invalid,
			"kubernetes.release must be 1 to 53 lowercase letters, digits or hyphens (example: beckon-kube-agent)")
	}
	return nil
}

// ValidHelmRelease reports whether name can name the agent's Helm release.
func ValidHelmRelease(name string) bool { return len(name) <= 53 && ValidNamespace(name) }

func validKubeTier(tier int) bool { return tier >= KubeTierIdentity && tier <= KubeTierWorkloads }

// Kind returns the kind of node that the token enrolls.
func (r CreateJoinTokenRequest) Kind() NodeKind {
	if r.Kubernetes != nil {
		return NodeKindKubernetes
	}
	return NodeKindMachine
}

// Validate returns an [Invalid] error for the first invalid field.
func (r CreateJoinTokenRequest) Validate() error {
	if r.Name != "" && !ValidName(r.Name) {
		return Errorf(Invalid, "name must be 1 to 40 lowercase letters, digits or hyphens (example: web-1)")
	}
	if r.ExpiresInS < 0 || r.ExpiresInS > int(MaxJoinTokenTTL.Seconds()) {
		return Errorf(Invalid,
			"expires_in_s must be 1 to %d, or 0 for the default (3600)",
			int(MaxJoinTokenTTL.Seconds()))
	}
	if r.Kubernetes != nil {
		if err := r.Kubernetes.Validate(); err != nil {
			return err
		}
	}
	return r.Labels.Validate()
}

// JoinToken is the metadata of a join token, without its secret.
type JoinToken struct {
	ID     string `json:"id"`
	NodeID string `json:"node_id"`
	// Node name. An unnamed node has a "pending-" placeholder until it joins.
	Node      string         `json:"node"`
	Kind      NodeKind       `json:"kind"`
	State     JoinTokenState `json:"state"`
	CreatedAt time.Time      `json:"created_at"`
	ExpiresAt time.Time      `json:"expires_at"`
	UsedAt    *time.Time     `json:"used_at,omitempty"`

	// Whether the node is activated without operator approval.
	AutoApprove bool `json:"auto_approve"`
}

// JoinTokenState is the lifecycle state of a join token.
type JoinTokenState string

// Join token states.
const (
	TokenStateUnused  JoinTokenState = "unused"
	TokenStateUsed    JoinTokenState = "used"
	TokenStateExpired JoinTokenState = "expired"
	TokenStateRevoked JoinTokenState = "revoked"
)

// CreatedJoinToken is a new join token with everything needed to use it.
type CreatedJoinToken struct {
	JoinToken
	// Secret (`bkn_join_…`). It cannot be retrieved later.
	Token string `json:"token"`
	// SHA-256 fingerprint of the fleet CA, in hex.
	CASHA256 string `json:"ca_sha256"`
	// URL of the agent listener.
	URL string `json:"url"`
	// Shell command that joins a machine on which the agent is installed or, for a
	// Kubernetes cluster, the Helm command that installs the agent.
	Command string `json:"command"`
	// Shell command that downloads the agent, installs it as a systemd service and
	// joins. Omitted if the server has no agent release.
	InstallCommand string `json:"install_command,omitempty"`
	// Values in the Helm command, with defaults applied. Set for a Kubernetes cluster.
	Kubernetes *KubernetesInstall `json:"kubernetes,omitempty"`
	// Problems that may prevent the command from working.
	Warnings []string `json:"warnings,omitempty"`
}

// WithoutSecret returns a copy that is safe to store for idempotent replay. A
// retry generates a new secret for the same token ID.
func (t CreatedJoinToken) WithoutSecret() any {
	t.Token, t.Command, t.InstallCommand = "", "", ""
	return t
}

// ListJoinTokens lists join tokens, newest first.
var ListJoinTokens = Endpoint[ListJoinTokensRequest, Page[JoinToken]]{
	Method: http.MethodGet, Path: "/api/v1/join-tokens", Scope: ScopeRead,
}

// ListJoinTokensRequest holds the parameters of [ListJoinTokens].
type ListJoinTokensRequest struct{ PageRequest }

// RevokeJoinToken revokes an unused join token and its pending node. It fails
// with token_used if a node has already joined with it.
var RevokeJoinToken = Endpoint[RevokeJoinTokenRequest, JoinToken]{
	Method: http.MethodDelete, Path: "/api/v1/join-tokens/{id}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, TokenUsed},
}

// RevokeJoinTokenRequest identifies the token to revoke.
type RevokeJoinTokenRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
