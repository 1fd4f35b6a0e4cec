package api

import (
	"net/http"
	"time"
)

// Lifetimes of browser sign-ins.
const (
	// SessionTTL is the maximum age of a console session. Use does not extend it.
	SessionTTL = 12 * time.Hour
	// SignInLinkTTL is how long an unused sign-in link is valid.
	SignInLinkTTL = 10 * time.Minute
)

// SignInLinkPath is the console page that redeems a sign-in link. The code
// follows in the URL fragment, which keeps it out of access logs.
const SignInLinkPath = "/sign-in/link"

// Authentication methods, as reported in [Identity] and [Session].
const (
	AuthBearer = "bearer" // an operator token, without a session
	AuthToken  = "token"  // a session started by entering an operator token
	AuthLink   = "link"   // a session started with a sign-in link
	AuthOIDC   = "oidc"   // a session started with OpenID Connect
)

// GetIdentity returns the caller's name and permissions. It accepts every
// operator token.
var GetIdentity = Endpoint[IdentityRequest, Identity]{
	Method: http.MethodGet, Path: "/api/v1/whoami", Scope: ScopeRead, AllowAppLimitedTokens: true,
}

// IdentityRequest is the empty request of [GetIdentity].
type IdentityRequest struct{}

// Identity describes an authenticated operator.
type Identity struct {
	// Name of the operator token or OpenID Connect user, as it appears in the
	// audit log.
	Name  string `json:"name"`
	Scope Scope  `json:"scope"`
	// Names of the apps that the caller is limited to. Omitted if there is no limit.
	Apps []string `json:"apps,omitempty"`
	// "bearer" for an operator token. For a console session, how it started:
	// "token", "link" or "oidc".
	Method string `json:"method"`
	// Expiry of the token or session. Omitted if it does not expire.
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
}

// CreateSignInLink creates a single-use link that signs a browser in to the
// console with the permissions of the calling token. The link expires after 10
// minutes. A console session cannot create one. The request takes no
// idempotency key; to retry, create another link.
var CreateSignInLink = Endpoint[CreateSignInLinkRequest, SignInLink]{
	Method: http.MethodPost, Path: "/api/v1/sign-in-links", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Status: http.StatusCreated,
}

// CreateSignInLinkRequest is the empty request of [CreateSignInLink].
type CreateSignInLinkRequest struct{}

// SignInLink is a new sign-in link.
type SignInLink struct {
	// Secret (`bkn_link_…`). It cannot be retrieved later.
	Code string `json:"code"`
	// Link to open. Omitted if the server has no public URL; then append
	// "/sign-in/link#" and the code to the URL of the operator API.
	URL       string    `json:"url,omitempty"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Session is a browser's sign-in to the console, without its secret.
type Session struct {
	ID string `json:"id"`
	// Name of the operator token or OpenID Connect user, as it appears in the
	// audit log.
	Name string `json:"name"`
	// ID of the operator token or user, as it appears in the audit log.
	ActorID string `json:"actor_id"`
	Scope   Scope  `json:"scope"`
	// Names of the apps that the session is limited to. Omitted if there is no limit.
	Apps []string `json:"apps,omitempty"`
	// How the session started: "token", "link" or "oidc".
	Method string `json:"method"`
	// Client address at sign-in.
	Address string `json:"address"`
	// User-Agent header at sign-in.
	UserAgent string    `json:"user_agent"`
	CreatedAt time.Time `json:"created_at"`
	ExpiresAt time.Time `json:"expires_at"`
	// Whether this session made the request.
	Current bool `json:"current"`
}

// ListSessions lists active console sessions, newest first.
var ListSessions = Endpoint[ListSessionsRequest, Page[Session]]{
	Method: http.MethodGet, Path: "/api/v1/sessions", Scope: ScopeAdmin,
}

// ListSessionsRequest holds the parameters of [ListSessions].
type ListSessionsRequest struct{ PageRequest }

// RevokeSession signs a browser out. New requests fail immediately, and open
// streams close within seconds.
var RevokeSession = Endpoint[RevokeSessionRequest, Session]{
	Method: http.MethodDelete, Path: "/api/v1/sessions/{id}", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// RevokeSessionRequest identifies the session to revoke.
type RevokeSessionRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
