package console

import (
	"net/http"
	"strings"
	"unicode"
)

// SignIn manages browser sessions. Its methods set cookies but write no body.
type SignIn interface {
	// Credential returns the bearer token of the request's session, or "".
	Credential(r *http.Request) string
	// CheckOrigin returns an error if another site caused the request.
	CheckOrigin(r *http.Request) error
	WithToken(w http.ResponseWriter, r *http.Request, token string) error
	WithLink(w http.ResponseWriter, r *http.Request, code string) error
	SignOut(w http.ResponseWriter, r *http.Request) error
	OIDCEnabled() bool
	StartOIDC(w http.ResponseWriter, r *http.Request, next string) (redirectURL string, err error)
	FinishOIDC(w http.ResponseWriter, r *http.Request) (next string, err error)
}

type signInPage struct {
	OIDC  bool
	Link  bool // the browser has a one-time code in the URL fragment
	Error string
}

func showSignIn(r *request) error {
	return renderPage(r, http.StatusOK, "sign-in", "", signInPage{OIDC: r.console.cfg.SignIn.OIDCEnabled()})
}

// showSignInLink does not use up the link, so that link previews are harmless.
func showSignInLink(r *request) error {
	return renderPage(r, http.StatusOK, "sign-in", "", signInPage{Link: true})
}

func signInWithToken(r *request) error {
	err := r.console.cfg.SignIn.WithToken(r.w, r.Request, strings.TrimSpace(r.PostFormValue("token")))
	return continueSignIn(r, localPath(r.FormValue("next")), err)
}

func signInWithLink(r *request) error {
	return continueSignIn(r, "/", r.console.cfg.SignIn.WithLink(r.w, r.Request, r.PostFormValue("code")))
}

func startOIDC(r *request) error {
	provider, err := r.console.cfg.SignIn.StartOIDC(r.w, r.Request, localPath(r.FormValue("next")))
	return continueSignIn(r, provider, err)
}

func finishOIDC(r *request) error {
	next, err := r.console.cfg.SignIn.FinishOIDC(r.w, r.Request)
	return continueSignIn(r, localPath(next), err)
}

func signOut(r *request) error {
	if err := r.console.cfg.SignIn.SignOut(r.w, r.Request); err != nil {
		return err
	}
	return r.redirect("/sign-in")
}

// continueSignIn redirects to location, or shows the sign-in page with err.
func continueSignIn(r *request, location string, err error) error {
	if err == nil {
		return r.redirect(location)
	}
	e := r.publicError(err)
	return renderPage(r, e.Status, "sign-in", "", signInPage{OIDC: r.console.cfg.SignIn.OIDCEnabled(), Error: e.Detail})
}

// localPath returns next if it is a path on this server, and "/" otherwise.
// Browsers read a backslash as a slash and ignore tabs and newlines.
func localPath(next string) string {
	if !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") ||
		strings.Contains(next, `\`) || strings.ContainsFunc(next, unicode.IsControl) {
		return "/"
	}
	return next
}
