package api

import (
	"net/http"
	"slices"
	"time"
)

// Scope is the permission level of an operator token. Each scope includes the
// preceding ones.
type Scope string

// Scopes, in increasing order of privilege.
const (
	ScopeRead    Scope = "read"    // view resources, but not secret values
	ScopeOperate Scope = "operate" // start, stop and restart apps, cancel commands, approve nodes
	ScopeDeploy  Scope = "deploy"  // manage apps and files, send commands other than deploy
	ScopeAdmin   Scope = "admin"   // manage tokens, secrets, SSH and host access, settings and the CA
)

// scopes lists all scopes in increasing order of privilege.
var scopes = []Scope{ScopeRead, ScopeOperate, ScopeDeploy, ScopeAdmin}

// Includes reports whether s grants the required scope. It returns false if
// either scope is unknown.
func (s Scope) Includes(required Scope) bool {
	return slices.Contains(scopes, required) && slices.Index(scopes, s) >= slices.Index(scopes, required)
}

// PinnedALPN is a TLS application protocol name that a client offers, in
// addition to HTTP, to make the operator API present the certificate issued by
// the fleet CA instead of a custom certificate. The server never negotiates this
// protocol.
const PinnedALPN = "beckon-pinned"

// MaxOperatorTokenTTL is the maximum lifetime of an expiring operator token.
const MaxOperatorTokenTTL = 10 * 365 * 24 * time.Hour

// CreateOperatorToken creates an API token. The secret is returned only in this
// response. A retry with the same idempotency key returns a new secret for the same
// token ID, or fails with conflict if the token has been used or revoked.
var CreateOperatorToken = Endpoint[CreateOperatorTokenRequest, CreatedOperatorToken]{
	Method: http.MethodPost, Path: "/api/v1/operator-tokens", Scope: ScopeAdmin, Status: http.StatusCreated,
	Errors: []Code{NameTaken},
}

// CreateOperatorTokenRequest describes a new operator token.
type CreateOperatorTokenRequest struct {
	WriteOptions
	// Name shown in the audit log: lowercase letters, digits and "-". Must be
	// unique among active tokens.
	Name string `json:"name" limit:"1..40"`
	// One of read, operate, deploy or admin.
	Scope Scope `json:"scope"`
	// Limits the token to the apps with these names. Not allowed with the admin
	// scope. Default: no limit.
	Apps []string `json:"apps,omitempty"`
	// Lifetime in seconds. Default: no expiry. Maximum: 10 years.
	ExpiresInS *int `json:"expires_in_s,omitempty" limit:"1..315360000"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r CreateOperatorTokenRequest) Validate() error {
	if !ValidName(r.Name) {
		return Errorf(Invalid, "name must be 1 to 40 lowercase letters, digits or hyphens (example: ci-web)")
	}
	if r.Scope == "" {
		return Errorf(Invalid, "scope is required: read, operate, deploy or admin")
	}
	if s := r.ExpiresInS; s != nil && (*s < 1 || *s > int(MaxOperatorTokenTTL.Seconds())) {
		return Errorf(Invalid,
			"expires_in_s must be 1 to %d, or omitted for no expiry",
			int(MaxOperatorTokenTTL.Seconds()))
	}
	if r.Apps != nil && len(r.Apps) == 0 {
		return Errorf(Invalid, "apps must not be empty; omit it to allow all apps")
	}
	if len(r.Apps) > 0 && r.Scope == ScopeAdmin {
		return Errorf(Invalid, "an admin token cannot be limited to apps; use the deploy scope")
	}
	if err := validateAppNames("apps", r.Apps); err != nil {
		return err
	}
	return oneOf("scope", r.Scope, scopes...)
}

// OperatorToken is the metadata of an operator token, without its secret.
type OperatorToken struct {
	ID string `json:"id"`
	// Tokens created on the server host are named admin, admin-2 and so on.
	Name      string             `json:"name,omitempty"`
	Scope     Scope              `json:"scope"`
	State     OperatorTokenState `json:"state"`
	CreatedAt time.Time          `json:"created_at"`
	// Names of the apps that the token is limited to. Omitted if there is no limit.
	Apps []string `json:"apps,omitempty"`
	// Omitted if the token does not expire.
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	// Time of the last use, accurate to one minute.
	LastUsedAt *time.Time `json:"last_used_at,omitempty"`
}

// OperatorTokenState is the lifecycle state of an operator token.
type OperatorTokenState string

// Operator token states.
const (
	OperatorTokenActive  OperatorTokenState = "active"
	OperatorTokenExpired OperatorTokenState = "expired"
	OperatorTokenRevoked OperatorTokenState = "revoked"
)

// CreatedOperatorToken is a new operator token, including its secret.
type CreatedOperatorToken struct {
	OperatorToken
	// Bearer token (`bkn_op_…`). It cannot be retrieved later.
	Token string `json:"token"`
}

// WithoutSecret returns a copy that is safe to store for idempotent replay. A
// retry generates a new secret for the same token ID.
func (t CreatedOperatorToken) WithoutSecret() any {
	t.Token = ""
	return t
}

// ListOperatorTokens lists operator tokens, newest first.
var ListOperatorTokens = Endpoint[ListOperatorTokensRequest, Page[OperatorToken]]{
	Method: http.MethodGet, Path: "/api/v1/operator-tokens", Scope: ScopeAdmin,
}

// ListOperatorTokensRequest holds the parameters of [ListOperatorTokens].
type ListOperatorTokensRequest struct{ PageRequest }

// RevokeOperatorToken revokes an operator token. New requests fail immediately,
// and open streams close within seconds. To prevent a lockout, it fails with
// last_admin_token for the last non-expiring admin token.
var RevokeOperatorToken = Endpoint[RevokeOperatorTokenRequest, OperatorToken]{
	Method: http.MethodDelete, Path: "/api/v1/operator-tokens/{token}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, LastAdminToken},
}

// RevokeOperatorTokenRequest identifies the token to revoke.
type RevokeOperatorTokenRequest struct {
	WriteOptions
	// Token ID or name, not the secret.
	Token string `path:"token" json:"-"`
}
