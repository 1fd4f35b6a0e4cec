package api

import (
	"net/http"
	"slices"
	"time"
)

// Scope is what an operator token is good for. Each includes those before it.
type Scope string

// The scopes.
const (
	ScopeRead    Scope = "read"    // see everything but secrets
	ScopeOperate Scope = "operate" // restart, stop, cancel, approve
	ScopeDeploy  Scope = "deploy"  // apps, deployments, files, and commands of any kind
	ScopeAdmin   Scope = "admin"   // who and what may come in, and how all of it works
)

// scopes are all of them, the widest last.
var scopes = []Scope{ScopeRead, ScopeOperate, ScopeDeploy, ScopeAdmin}

// Includes reports whether a token of scope s may do what needs another one. What
// is no scope includes nothing, and nothing includes it.
func (s Scope) Includes(needed Scope) bool {
	return slices.Contains(scopes, needed) && slices.Index(scopes, s) >= slices.Index(scopes, needed)
}

// MaxOperatorTokenTTL bounds the life of an operator token that has an end.
const MaxOperatorTokenTTL = 10 * 365 * 24 * time.Hour

// CreateOperatorToken makes a token for a person or a program. It is shown in this
// answer only.
var CreateOperatorToken = Endpoint[CreateOperatorTokenRequest, CreatedOperatorToken]{
	Method: http.MethodPost, Path: "/api/v1/operator-tokens", Scope: ScopeAdmin, Status: http.StatusCreated, Errors: []Code{NameTaken},
}

// CreateOperatorTokenRequest says who will have the token, and what for.
type CreateOperatorTokenRequest struct {
	WriteOptions
	Name       string `json:"name" limit:"1..40"`                          // of who will use it; it stands in the audit
	Scope      Scope  `json:"scope"`                                       // read, operate, deploy or admin
	ExpiresInS int    `json:"expires_in_s,omitempty" limit:"0..315360000"` // no end unless said, at most 10 years
}

// Validate names what breaks a rule.
func (r CreateOperatorTokenRequest) Validate() error {
	if !ValidName(r.Name) {
		return Errorf(Invalid, "name: the name of an operator token is 1 to 40 lower-case letters, digits and -, as ci-web")
	}
	if r.Scope == "" {
		return Errorf(Invalid, "scope is required: read, operate, deploy or admin")
	}
	if r.ExpiresInS < 0 || r.ExpiresInS > int(MaxOperatorTokenTTL.Seconds()) {
		return Errorf(Invalid, "expires_in_s must be 0 (no end) to %d", int(MaxOperatorTokenTTL.Seconds()))
	}
	return oneOf("scope", r.Scope, scopes...)
}

// OperatorToken is what may be shown of a token at any time.
type OperatorToken struct {
	ID         string             `json:"id"`
	Name       string             `json:"name,omitempty"` // absent where the machine's owner made it
	Scope      Scope              `json:"scope"`
	State      OperatorTokenState `json:"state"`
	CreatedAt  time.Time          `json:"created_at"`
	ExpiresAt  *time.Time         `json:"expires_at,omitempty"`   // absent where it has no end
	LastUsedAt *time.Time         `json:"last_used_at,omitempty"` // last, to a minute
}

// OperatorTokenState is where a token stands.
type OperatorTokenState string

// The states of a token.
const (
	OperatorTokenActive  OperatorTokenState = "active"
	OperatorTokenExpired OperatorTokenState = "expired"
	OperatorTokenRevoked OperatorTokenState = "revoked"
)

// CreatedOperatorToken is a token with its secret.
type CreatedOperatorToken struct {
	OperatorToken
	Token string `json:"token"`
}

// WithoutSecret is what may be kept of the answer: a repeat of the request
// replaces the secret under the same id.
func (t CreatedOperatorToken) WithoutSecret() any {
	t.Token = ""
	return t
}

// ListOperatorTokens lists the tokens, the newest first.
var ListOperatorTokens = Endpoint[ListOperatorTokensRequest, Page[OperatorToken]]{
	Method: http.MethodGet, Path: "/api/v1/operator-tokens", Scope: ScopeAdmin,
}

// ListOperatorTokensRequest pages.
type ListOperatorTokensRequest struct{ PageRequest }

// RevokeOperatorToken makes a token useless with the next request. The last admin
// token that has no end stays, so that nobody is locked out.
var RevokeOperatorToken = Endpoint[RevokeOperatorTokenRequest, OperatorToken]{
	Method: http.MethodDelete, Path: "/api/v1/operator-tokens/{token}", Scope: ScopeAdmin, Errors: []Code{NotFound, LastAdminToken},
}

// RevokeOperatorTokenRequest names a token.
type RevokeOperatorTokenRequest struct {
	WriteOptions
	Token string `path:"token" json:"-"` // its id or name, never the token itself
}
