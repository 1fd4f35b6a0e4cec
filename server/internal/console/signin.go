package console

import (
	"net/http"
	"strings"

	"github.com/beckon-fleet/beckon/server/internal/signin"
)

type signInPage struct {
	OIDC  bool
	Link  bool // the browser has a one-time code in the URL fragment
	Error string
}

func showSignIn(r *request) error {
	return renderPage(r, http.StatusOK, "sign-in", "", signInPage{OIDC: r.console.cfg.SignIn.OIDCEnabled()})
}

// showSignInLink asks the user to confirm a sign-in link. It does not consume
// the link, so that link previews are harmless.
func showSignInLink(r *request) error {
	return renderPage(r, http.StatusOK, "sign-in", "", signInPage{Link: true})
}

func signInWithToken(r *request) error {
	err := r.console.cfg.SignIn.WithToken(r.w, r.Request, strings.TrimSpace(r.PostFormValue("token")))
	return continueSignIn(r, signin.LocalPath(r.FormValue("next")), err)
}

func signInWithLink(r *request) error {
	return continueSignIn(r, "/", r.console.cfg.SignIn.WithLink(r.w, r.Request, r.PostFormValue("code")))
}

func startOIDC(r *request) error {
	provider, err := r.console.cfg.SignIn.StartOIDC(r.w, r.Request, r.FormValue("next"))
	return continueSignIn(r, provider, err)
}

func finishOIDC(r *request) error {
	next, err := r.console.cfg.SignIn.FinishOIDC(r.w, r.Request)
	return continueSignIn(r, next, err)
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
