package signin_test

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/oidcprovider"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/signin"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
)

// restartWithOIDC applies new settings as a server restart would.
func restartWithOIDC(t *testing.T, f *servertest.Fleet, cfg *signin.OIDCConfig) {
	t.Helper()
	f.Reconfigure(func(c *wiring.Config) { c.PublicURL, c.OIDC = consoleURL, cfg })
	noError(t, f.SignIn.Start(t.Context()))
}

func (b *browser) startOIDC(t *testing.T) (authURL string) {
	t.Helper()
	noError(t, b.do(b.url, func(w http.ResponseWriter, r *http.Request) (err error) {
		authURL, err = b.SignIn.StartOIDC(w, r, "/apps?q=a&b")
		return err
	}))
	return authURL
}

func (b *browser) finishOIDC(callback string) error {
	return b.do(callback, func(w http.ResponseWriter, r *http.Request) error {
		next, err := b.SignIn.FinishOIDC(w, r)
		if err == nil && next != "/apps?q=a&b" {
			return fmt.Errorf("next = %q, want the path given to StartOIDC", next)
		}
		return err
	})
}

func queryParam(rawURL, name string) string {
	u, _ := url.Parse(rawURL)
	return u.Query().Get(name)
}

func TestOIDCWithRealProvider(t *testing.T) {
	testenv.SkipUnlessFull(t)
	p := oidcprovider.Start(t, consoleURL)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Clock.Advance(time.Since(f.Clock.Now()))
		restartWithOIDC(t, f, &signin.OIDCConfig{
			Issuer: p.Issuer, ClientID: oidcprovider.ClientID, ClientSecret: oidcprovider.ClientSecret,
			Claim: "email", Grants: map[string]api.Scope{oidcprovider.Email: api.ScopeOperate},
		})
		b, other := newBrowser(f), newBrowser(f)
		noError(t, b.finishOIDC(p.Authorize(t, b.startOIDC(t), oidcprovider.User)))
		if got := b.operator(); got.Name != oidcprovider.Email || got.Scope != api.ScopeOperate {
			t.Errorf("operator = %+v, want %s with scope operate", got, oidcprovider.Email)
		}
		err := other.finishOIDC(p.Authorize(t, other.startOIDC(t), oidcprovider.OtherUser))
		servertest.WantCode(t, "user without a grant", err, api.InsufficientScope)
		wantAudit(t, f, oidcprovider.Email+" GET /sign-in/oidc/callback ok",
			oidcprovider.OtherEmail+" GET /sign-in/oidc/callback insufficient_scope")

		for name, want := range map[string]api.Code{
			"state": api.Invalid, "nonce": api.OperatorTokenInvalid, "code_challenge": api.OperatorTokenInvalid,
		} {
			authURL := other.startOIDC(t)
			authURL = strings.Replace(authURL, queryParam(authURL, name), strings.Repeat("A", 43), 1)
			servertest.WantCode(t, "wrong "+name, other.finishOIDC(p.Authorize(t, authURL, oidcprovider.User)), want)
		}
		if other.credential() != "" {
			t.Error("a failed sign-in set a session cookie")
		}
	})
}

// faultyProvider is a fake OIDC provider. It issues whatever claims a test asks for,
// including invalid ones, and can simulate an outage.
type faultyProvider struct {
	url string
	key *ecdsa.PrivateKey

	mu                sync.Mutex
	down              bool
	idToken, userInfo string
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	noError(t, err)
	return key
}

func newFaultyProvider(t *testing.T) *faultyProvider {
	p := &faultyProvider{key: newKey(t)}
	keys := &oidctest.Server{
		PublicKeys: []oidctest.PublicKey{{PublicKey: p.key.Public(), KeyID: "1", Algorithm: oidc.ES256}},
	}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		switch {
		case p.down:
			w.WriteHeader(http.StatusBadGateway)
		case r.URL.Path == "/keys":
			keys.ServeHTTP(w, r)
		case r.URL.Path == "/token":
			fmt.Fprintf(w, `{"access_token": "a", "id_token": %q}`, p.idToken)
		case r.URL.Path == "/userinfo":
			fmt.Fprint(w, p.userInfo)
		default:
			fmt.Fprintf(w, `{"issuer": "%[1]s", "authorization_endpoint": "%[1]s/auth", "jwks_uri": "%[1]s/keys",
				"token_endpoint": "%[1]s/token", "userinfo_endpoint": "%[1]s/userinfo",
				"id_token_signing_alg_values_supported": ["ES256"]}`, "http://"+r.Host)
		}
	}))
	t.Cleanup(srv.Close)
	p.url = srv.URL
	return p
}

func (p *faultyProvider) setDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down = down
}

func (p *faultyProvider) config(claim string) *signin.OIDCConfig {
	return &signin.OIDCConfig{Issuer: p.url, ClientID: "beckon", Claim: claim, Grants: map[string]api.Scope{
		"staff": api.ScopeRead, "ops": api.ScopeAdmin, "ann@corp.test": api.ScopeDeploy,
	}}
}

// authorize starts a flow and returns its callback URL. overrides is a JSON object
// whose fields replace the claims of a valid ID token.
func (p *faultyProvider) authorize(t *testing.T, b *browser, overrides, userInfo string) string {
	t.Helper()
	authURL := b.startOIDC(t)
	claims := map[string]any{
		"iss": p.url, "aud": "beckon", "sub": "1", "exp": b.Clock.Now().Unix() + 60,
		"nonce": queryParam(authURL, "nonce"), "groups": []string{"staff"},
	}
	noError(t, json.Unmarshal([]byte(overrides), &claims))
	data, err := json.Marshal(claims)
	noError(t, err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idToken = oidctest.SignIDToken(p.key, "1", oidc.ES256, string(data))
	p.userInfo = cmp.Or(userInfo, `{"sub": "1"}`)
	return consoleURL + "/sign-in/oidc/callback?code=c&state=" + queryParam(authURL, "state")
}

func TestOIDCClaims(t *testing.T) {
	f, p := servertest.New(t, servertest.SQLite(t)), newFaultyProvider(t)
	const denied, invalid = string(api.InsufficientScope), string(api.OperatorTokenInvalid)
	for _, tt := range []struct{ claim, token, userInfo, want string }{
		{"groups", `{"preferred_username": "ci"}`, "", "oidc:ci read"},
		{"groups", `{"groups": ["staff", "ops", 7, "staff", "other"]}`, "", "oidc:1 admin"},
		{"groups", `{"groups": null}`, `{"sub": "1", "groups": "ops"}`, "oidc:1 admin"},
		{"realm.roles", `{"realm": {"roles": ["ops"]}}`, "", "oidc:1 admin"},
		{"corp.test/roles", `{"corp.test/roles": {"ops": {}}}`, "", "oidc:1 admin"},
		{"corp.test/roles", `{"corp.test/roles": {"ops": false}}`, "", denied},
		{"email", `{"email": "ann@corp.test", "email_verified": true}`, "", "ann@corp.test deploy"},
		{"email", `{"email": "ann@corp.test"}`, `{"sub": "1", "email": "ann@corp.test"}`, denied},
		{"email", `{"email": "ann@corp.test"}`, `{"sub": "1", "email": "eve@x.test", "email_verified": true}`, denied},
		{"groups", `{"groups": ["admin"]}`, "", denied},
		{"groups", `{"groups": null}`, "", denied},
		{"groups", `{"groups": null}`, `{"sub": "2", "groups": "ops"}`, invalid},
		{"groups", `{"nonce": ""}`, "", invalid},
		{"groups", `{"aud": "other"}`, "", invalid},
		{"groups", `{"azp": "other"}`, "", invalid},
		{"groups", `{"iss": "https://other.test"}`, "", invalid},
		{"groups", `{"exp": 1}`, "", invalid},
	} {
		restartWithOIDC(t, f, p.config(tt.claim))
		b := newBrowser(f)
		err := b.finishOIDC(p.authorize(t, b, tt.token, tt.userInfo))
		got := b.operator().Name + " " + string(b.operator().Scope)
		if err != nil && b.credential() == "" {
			got = string(api.AsError(err).Code)
		}
		if got != tt.want {
			t.Errorf("%+v: got %s (%v)", tt, got, err)
		}
	}
}

func TestOIDCRejectsForgedCallbacks(t *testing.T) {
	f, p := servertest.New(t, servertest.SQLite(t)), newFaultyProvider(t)
	restartWithOIDC(t, f, p.config("groups"))
	b, victim := newBrowser(f), newBrowser(f)
	callback := p.authorize(t, b, `{}`, "")
	servertest.WantCode(t, "no state or cookie", victim.finishOIDC(consoleURL+"/?code=c"), api.Invalid)
	victim.startOIDC(t)
	servertest.WantCode(t, "another browser", victim.finishOIDC(callback), api.Invalid)
	noError(t, b.finishOIDC(callback))
	servertest.WantCode(t, "replay", b.finishOIDC(callback), api.Invalid)
	p.key = newKey(t)
	servertest.WantCode(t, "wrong key", b.finishOIDC(p.authorize(t, b, `{}`, "")), api.OperatorTokenInvalid)
}

func TestOIDCRecoversFromProviderOutage(t *testing.T) {
	f, p := servertest.New(t, servertest.SQLite(t)), newFaultyProvider(t)
	p.setDown(true)
	restartWithOIDC(t, f, p.config("groups"))
	b := newBrowser(f)
	_, err := f.SignIn.StartOIDC(httptest.NewRecorder(), b.request(b.url), "/")
	servertest.WantCode(t, "provider down", err, api.Unavailable)
	p.setDown(false)
	noError(t, b.finishOIDC(p.authorize(t, b, `{}`, "")))
}

func TestChangingOIDCSettingsEndsSessions(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		p, user, byToken := newFaultyProvider(t), newBrowser(f), newBrowser(f)
		noError(t, byToken.signInWithToken(createToken(t, f, "ann", nil)))
		narrowed := p.config("groups")
		delete(narrowed.Grants, "staff")
		for cfg, want := range map[*signin.OIDCConfig]bool{p.config("groups"): true, narrowed: false, nil: false} {
			restartWithOIDC(t, f, p.config("groups"))
			noError(t, user.finishOIDC(p.authorize(t, user, `{}`, "")))
			restartWithOIDC(t, f, cfg)
			if got := user.operator().ID != ""; got != want {
				t.Errorf("signed in after a restart with %+v = %v, want %v", cfg, got, want)
			}
		}
		if byToken.operator().ID == "" {
			t.Error("a token's session ended too")
		}
	})
}
