// Package console serves the web console.
//
// Apart from sign-in, the console has no direct access to the server's internal
// services. It calls the operator API in process with the user's credential, so the
// API's authorization, validation and audit apply to everything it does.
package console

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/signin"
)

// Config holds the console's dependencies. All fields but PublicURL are required.
type Config struct {
	API       http.Handler // the operator API
	SignIn    *signin.Service
	PublicURL string // shown in curl commands; default: the request's origin
	Clock     func() time.Time
	Log       *slog.Logger
}

// Console is the top-level HTTP handler on the port that serves the console and the
// operator (REST) API.
type Console struct {
	cfg       Config
	mux       *http.ServeMux
	actions   map[string]anyAction
	templates templateSets
	// appLimitedTemplates are for tokens that are limited to certain apps. They omit
	// links to pages that such a token cannot open.
	appLimitedTemplates templateSets
}

// New returns a handler that serves the console and passes all other requests
// to cfg.API.
func New(cfg Config) *Console {
	c := &Console{
		cfg: cfg, mux: http.NewServeMux(), actions: allActions(),
		templates: loadTemplates(cfg.Clock, false), appLimitedTemplates: loadTemplates(cfg.Clock, true),
	}
	c.mux.HandleFunc("GET /static/{version}/{file}", serveStatic)
	c.public("GET /sign-in", showSignIn)
	c.public("POST /sign-in", signInWithToken)
	c.public("GET /sign-in/link", showSignInLink)
	c.public("POST /sign-in/link", signInWithLink)
	c.public("GET /sign-in/oidc", startOIDC)
	c.public("GET /sign-in/oidc/callback", finishOIDC)
	c.public("POST /sign-out", signOut)
	c.authenticated("GET /live", streamChanges)
	c.authenticated("GET /apps/{app}/logs/stream", streamLogs)
	c.authenticated("GET /apps/{app}/logs/download", downloadLogs)
	c.authenticated("GET /builds/{id}/stream", streamBuildLog)
	c.authenticated("GET /builds/{id}/download", downloadBuildLog)
	c.authenticated("GET /audit/download", downloadAudit)
	c.authenticated("GET /actions/{action...}", serveAction)
	c.authenticated("POST /actions/{action...}", serveAction)
	for _, pattern := range transferRoutes {
		c.authenticated(pattern, forwardTransfer)
	}
	for _, p := range allPages() {
		c.authenticated("GET "+p.pattern, p.serve)
	}
	return c
}

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, pattern := c.mux.Handler(r)
	if pattern == "" && (isAPIPath(r.URL.Path) || !strings.Contains(r.Header.Get("Accept"), "text/html")) {
		c.cfg.API.ServeHTTP(w, r)
		return
	}
	if r.ContentLength != 0 {
		// Even if no handler reads the body, net/http drains it before responding.
		http.NewResponseController(w).SetReadDeadline(time.Now().Add(ioTimeout))
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store, no-transform")
	if pattern == "" {
		c.newRequest(w, r).renderError(api.Errorf(api.NotFound, "there is no page at this address"))
		return
	}
	c.mux.ServeHTTP(w, r)
}

func isAPIPath(path string) bool {
	for _, prefix := range []string{"/api/", "/agent/", "/v2/", "/problems", "/openapi", "/metrics", "/healthz", "/readyz"} {
		if strings.HasPrefix(path, prefix) {
			return true
		}
	}
	return false
}

// route registers a handler. If it returns an error, it must not have written a
// response.
func (c *Console) route(pattern string, handle func(*request) error) {
	c.mux.HandleFunc(pattern, func(w http.ResponseWriter, req *http.Request) {
		r := c.newRequest(w, req)
		if err := handle(r); err != nil {
			r.renderError(err)
		}
	})
}

// withForm parses the form before calling handle.
func withForm(handle func(*request) error) func(*request) error {
	return func(r *request) error {
		if err := r.parseForm(); err != nil {
			return err
		}
		return handle(r)
	}
}

// public registers a route that requires no sign-in.
func (c *Console) public(pattern string, handle func(*request) error) {
	c.route(pattern, withForm(handle))
}

// authenticated registers a route that requires a sign-in.
func (c *Console) authenticated(pattern string, handle func(*request) error) {
	handle = withForm(handle)
	c.route(pattern, func(r *request) error {
		if c.cfg.SignIn.Credential(r.Request) != "" {
			r.identity = get(r, api.GetIdentity, api.IdentityRequest{})
			if r.err == nil {
				return handle(r)
			}
			if !errors.Is(r.err, api.OperatorTokenInvalid) {
				return r.err
			}
		}
		if r.Header.Get("Accept") == eventStream {
			return reportSignedOut(r)
		}
		if r.fromJavaScript() {
			return api.Errorf(api.OperatorTokenInvalid,
				"you are signed out; sign in again in another tab to keep what you entered here")
		}
		return r.redirect("/sign-in?next=" + url.QueryEscape(r.URL.RequestURI()))
	})
}

// origin returns the URL at which the user reaches the server.
func (r *request) origin() string {
	scheme := "http://"
	if r.TLS != nil {
		scheme = "https://"
	}
	return strings.TrimSuffix(cmp.Or(r.console.cfg.PublicURL, r.Header.Get("Origin"), scheme+r.Host), "/")
}

// absoluteURL completes a URL from the API, which is only a path if the server has no
// public URL.
func (r *request) absoluteURL(target string) string {
	if strings.HasPrefix(target, "/") {
		return r.origin() + target
	}
	return target
}
