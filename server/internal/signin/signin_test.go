package signin_test

import (
	"context"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/signin"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

const consoleURL = "https://beckon.test:8444"

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// browser calls the service with a cookie jar.
type browser struct {
	*servertest.Fleet
	url string
	jar *cookiejar.Jar
}

func newBrowser(f *servertest.Fleet) *browser {
	jar, _ := cookiejar.New(nil) // never fails
	return &browser{f, consoleURL, jar}
}

func (b *browser) request(target string) *http.Request {
	r := httptest.NewRequest("GET", target, nil)
	r.Header.Set("User-Agent", "Test\xff\x00")
	for _, c := range b.jar.Cookies(r.URL) {
		r.AddCookie(c)
	}
	return r
}

func (b *browser) do(target string, fn func(http.ResponseWriter, *http.Request) error) error {
	w, r := httptest.NewRecorder(), b.request(target)
	err := fn(w, r)
	b.jar.SetCookies(r.URL, w.Result().Cookies())
	return err
}

func (b *browser) signInWithToken(token string) error {
	return b.do(b.url, func(w http.ResponseWriter, r *http.Request) error { return b.SignIn.WithToken(w, r, token) })
}

func (b *browser) signInWithLink(code string) error {
	return b.do(b.url, func(w http.ResponseWriter, r *http.Request) error { return b.SignIn.WithLink(w, r, code) })
}

func (b *browser) credential() string { return b.SignIn.Credential(b.request(b.url)) }

// operator returns the zero Operator if the browser is not signed in.
func (b *browser) operator() auth.Operator { return authenticate(b.Fleet, b.credential()) }

func authenticate(f *servertest.Fleet, bearer string) auth.Operator {
	operator, _ := f.Operators.Authenticate(&http.Request{Header: http.Header{"Authorization": {"Bearer " + bearer}}})
	return operator
}

func operatorContext(f *servertest.Fleet, bearer string) context.Context {
	return auth.WithOperator(context.Background(), authenticate(f, bearer))
}

func createToken(t *testing.T, f *servertest.Fleet, name string, expiresInS *int) string {
	t.Helper()
	token, err := f.Operators.Create(t.Context(), api.CreateOperatorTokenRequest{
		Name: name, Scope: api.ScopeDeploy, Apps: []string{"shop"}, ExpiresInS: expiresInS,
	})
	noError(t, err)
	return token.Token
}

func createLink(t *testing.T, f *servertest.Fleet, token string) string {
	t.Helper()
	link, err := f.SignIn.CreateLink(operatorContext(f, token), api.CreateSignInLinkRequest{})
	noError(t, err)
	return link.Code
}

func wantAudit(t *testing.T, f *servertest.Fleet, want ...string) {
	t.Helper()
	page, err := f.Audit.List(t.Context(), api.ListAuditRequest{})
	noError(t, err)
	var got []string
	for _, e := range page.Items {
		got = append(got, strings.TrimSpace(e.Actor+" "+e.Operation+" "+e.Outcome))
	}
	if !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
}

func TestSignInAndOut(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		b, token := newBrowser(f), createToken(t, f, "ann", nil)
		servertest.WantCode(t, "unknown token", b.signInWithToken("bkn_op_x"), api.OperatorTokenInvalid)
		var credentials []string
		for _, signIn := range []func() error{
			func() error { return b.signInWithToken(token) },
			func() error { return b.signInWithLink(createLink(t, f, token)) },
		} {
			noError(t, signIn())
			got := authenticate(f.Restarted(), b.credential())
			if got.ID != authenticate(f, token).ID || got.Scope != api.ScopeDeploy ||
				!slices.Equal(got.Apps, []string{"shop"}) {
				t.Errorf("operator = %+v, want the token's ID, scope and app limit", got)
			}
			if f.Count(t, "FROM sessions WHERE hash = $1", auth.TokenHash(b.credential())) != 1 {
				t.Error("the session is not stored under its hash")
			}
			credentials = append(credentials, b.credential())
		}
		noError(t, b.do(b.url, f.SignIn.SignOut))
		if b.credential() != "" {
			t.Error("SignOut() left the cookie")
		}
		noError(t, b.do(b.url, f.SignIn.SignOut))
		for i, credential := range credentials {
			if authenticate(f, credential).ID != "" {
				t.Errorf("session %d is valid after signing out", i)
			}
		}
		wantAudit(t, f, "POST /sign-in operator_token_invalid", "ann POST /sign-in ok",
			"ann POST /sign-in/link ok", "ann POST /sign-out ok")
	})
}

func TestSessionCannotExtendItself(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		b, token := newBrowser(f), createToken(t, f, "ann", nil)
		noError(t, b.signInWithToken(token))
		createLink(t, f, token)
		_, err := f.SignIn.CreateLink(operatorContext(f, b.credential()), api.CreateSignInLinkRequest{})
		servertest.WantCode(t, "link from a session", err, api.InsufficientScope)
		servertest.WantCode(t, "session as a token", b.signInWithToken(b.credential()), api.OperatorTokenInvalid)

		f.Clock.Advance(api.SessionTTL - time.Second)
		noError(t, f.Operators.PruneSessions(t.Context()))
		if b.operator().ID == "" {
			t.Error("the session expired early")
		}
		f.Clock.Advance(time.Second)
		if b.operator().ID != "" {
			t.Error("the session did not expire")
		}
		noError(t, f.Operators.PruneSessions(t.Context()))
		if n := f.Count(t, "FROM sessions") + f.Count(t, "FROM sign_in_links"); n != 0 {
			t.Errorf("%d rows remain after pruning, want 0", n)
		}
	})
}

func TestSessionsAndLinksEndWithTheirToken(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for name, end := range map[string]func(){
			"expired": func() { f.Clock.Advance(time.Minute) },
			"revoked": func() {
				_, err := f.Operators.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "revoked"})
				noError(t, err)
			},
		} {
			token := createToken(t, f, name, new(60))
			byToken, byLink, unused := newBrowser(f), newBrowser(f), createLink(t, f, token)
			noError(t, byToken.signInWithToken(token))
			noError(t, byLink.signInWithLink(createLink(t, f, token)))
			end()
			page, err := f.Operators.ListSessions(t.Context(), api.ListSessionsRequest{})
			noError(t, err)
			if byToken.operator().ID != "" || byLink.operator().ID != "" || len(page.Items) > 0 {
				t.Errorf("%s token still has sessions (listed: %+v)", name, page.Items)
			}
			servertest.WantCode(t, name+" token's link", byLink.signInWithLink(unused), api.OperatorTokenInvalid)
		}
	})
}

func TestLinkWorksOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := createToken(t, f, "ann", nil)
		code, late := createLink(t, f, token), createLink(t, f, token)
		if authenticate(f, code).ID != "" {
			t.Error("a link's code works as a bearer token")
		}
		var wg sync.WaitGroup
		var successes atomic.Int32
		for range 6 {
			wg.Go(func() {
				if err := newBrowser(f).signInWithLink(code); err == nil {
					successes.Add(1)
				} else {
					servertest.WantCode(t, "used link", err, api.OperatorTokenInvalid)
				}
			})
		}
		wg.Wait()
		if n := successes.Load(); n != 1 {
			t.Errorf("%d concurrent sign-ins succeeded, want 1", n)
		}
		f.Clock.Advance(api.SignInLinkTTL)
		servertest.WantCode(t, "expired link", newBrowser(f).signInWithLink(late), api.OperatorTokenInvalid)
	})
}

func TestSessionCountLinkCountAndSignInRateAreLimited(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token, oldest, other := createToken(t, f, "ann", nil), newBrowser(f), newBrowser(f)
		noError(t, other.signInWithToken(createToken(t, f, "bob", nil)))
		noError(t, oldest.signInWithToken(token))
		for range auth.MaxSessions {
			noError(t, newBrowser(f).signInWithToken(token))
		}
		if n := f.Count(t, "FROM sessions"); n != auth.MaxSessions+1 ||
			oldest.operator().ID != "" || other.operator().ID == "" {
			t.Errorf("got %d sessions, want all but the token's oldest", n)
		}
		for range signin.MaxPerHour - auth.MaxSessions - 1 {
			createLink(t, f, token)
		}
		if n := f.Count(t, "FROM sign_in_links"); n != auth.MaxLinks {
			t.Errorf("got %d links, want %d", n, auth.MaxLinks)
		}
		servertest.WantCode(t, "over the rate limit", oldest.signInWithToken(token), api.Unavailable)
		f.Clock.Advance(time.Hour)
		noError(t, oldest.signInWithToken(token))
	})
}

func TestCookies(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	token, names := createToken(t, f, "ann", nil), map[string]bool{}
	for _, tt := range []struct {
		public, target, origin string
		secure, prefixed       bool
	}{
		{"", "http://localhost:8080", "", false, false},
		{"", "http://localhost:8081", "", false, false},
		{"", "https://beckon.test", "", true, true},
		{"", "http://upstream", consoleURL, true, false},
		{consoleURL, "http://upstream", "", true, true},
	} {
		f.Reconfigure(func(c *wiring.Config) { c.PublicURL = tt.public })
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", tt.target, nil)
		r.Header.Set("Origin", tt.origin)
		noError(t, f.SignIn.WithToken(w, r, token))
		c := w.Result().Cookies()[0]
		if !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Path != "/" || c.Secure != tt.secure ||
			strings.HasPrefix(c.Name, "__Host-") != tt.prefixed {
			t.Errorf("%+v: cookie = %s", tt, c)
		}
		if names[c.Name] {
			t.Errorf("%+v: another origin also uses the cookie %s", tt, c.Name)
		}
		names[c.Name] = true
	}
}

func TestCheckOrigin(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	for _, tt := range []struct {
		public, origin, site string
		allowed              bool
	}{
		{"", "", "", true}, // not a browser
		{"", "http://upstream:8080", "same-origin", true},
		{"", "http://upstream:8080", "", true},
		{"", "http://upstream:3000", "same-site", false},
		{"", "http://upstream:3000", "", false},
		{"", "null", "", false},
		{"", consoleURL, "same-origin", true},
		{"", consoleURL, "", false},
		{consoleURL, consoleURL, "same-origin", true},
		{consoleURL, consoleURL, "", true},
		{consoleURL, "https://beckon.test", "same-site", false},
		{consoleURL, "http://beckon.test:8444", "", false},
		{consoleURL, "http://upstream:8080", "same-origin", false},
		{consoleURL, "https://evil.test", "cross-site", false},
		{consoleURL, "null", "cross-site", false},
		{consoleURL, "", "same-site", false},
	} {
		f.Reconfigure(func(c *wiring.Config) { c.PublicURL = tt.public })
		r := httptest.NewRequest("POST", "http://upstream:8080/", nil)
		r.Header = http.Header{"Origin": {tt.origin}, "Sec-Fetch-Site": {tt.site}}
		err := f.SignIn.CheckOrigin(r)
		if (err == nil) != tt.allowed || err != nil && !strings.Contains(err.Error(), "--public-url") {
			t.Errorf("%+v: CheckOrigin() = %v", tt, err)
		}
	}
}

func TestParsePublicURL(t *testing.T) {
	for text, want := range map[string]string{
		"https://Beckon.test:443/": "https://beckon.test",
		"https://beckon.test:8443": "https://beckon.test:8443",
		"http://[::1]:80":          "http://[::1]",
		"http://beckon.test:443":   "http://beckon.test:443",
		"beckon.test":              "",
		"https://beckon.test/ui":   "",
		"https://u@beckon.test":    "",
		"https://beckon.test?":     "",
		"https://bücher.test":      "",
	} {
		if got, err := signin.ParsePublicURL(text); got != want || (err != nil) != (want == "") {
			t.Errorf("ParsePublicURL(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}
