package console

import (
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/oidcprovider"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

func TestSignInLinkWorksOnce(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := suite.NewFleet(t)
	f.Start("")
	cmd := exec.Command(filepath.Join(f.BinDir, "beckon"), "console")
	cmd.Env = proc.Environ("BECKON_URL="+f.URL, "BECKON_TOKEN="+f.Token)
	out, err := cmd.Output()
	link, ok := strings.CutPrefix(strings.TrimSpace(string(out)), f.URL)
	if err != nil || !ok {
		t.Fatalf("beckon console = %q, %v; want a link to %s", out, err, f.URL)
	}

	b := browser.New(t, f.URL)
	b.Open(link)
	b.Click("Continue")
	waitUntilLive(b)
	if exposed := browser.Eval[string](b, "location.hash + document.cookie"); exposed != "" {
		t.Errorf("URL fragment and cookies that scripts can read = %q, want none", exposed)
	}
	b.Allow("status of 401")
	b.ClickOn("#menu")
	b.ClickOn(`[aria-label="Sign out"]`)
	b.WaitForText("h1", "Sign in")

	b.Open(link)
	b.Click("Continue")
	b.WaitForText(".error", "link")
	b.Open("/nodes")
	b.WaitForText("h1", "Sign in")
}

func TestSignInWithOIDC(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := suite.NewFleet(t)
	// Another host name makes the provider's redirect cross-site, as in production.
	origin := strings.Replace(f.URL, "127.0.0.1", "console.localhost", 1)
	provider := oidcprovider.Start(t, origin)
	f.Env = provider.ServerEnv("read")
	f.Start("")
	b := browser.New(t, origin)
	b.Allow(provider.Issuer, "status of 403")
	signInAs := func(user string) {
		b.Open("/nodes")
		b.Click("single sign-on")
		b.Fill("#username", user)
		b.Fill("#password", oidcprovider.Password)
		b.Type(browser.Enter)
	}
	b.SetWidth(browser.DesktopWidth)

	signInAs(oidcprovider.OtherUser)
	b.WaitForText(".error", "has no access")

	signInAs(oidcprovider.User)
	waitUntilLive(b)
	b.WaitForText("h1", "Nodes")
	b.WaitForText(".account", oidcprovider.Email)
	b.WaitForText(".account", "Read scope")
}

func TestBehindTLSProxy(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := suite.NewFleet(t)
	// Like nginx by default, this proxy replaces Host and adds no forwarding headers.
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite:  func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: f.OperatorAddr}) },
		ErrorLog: log.New(io.Discard, "", 0),
	})
	proxy.EnableHTTP2, proxy.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	origin := strings.Replace(proxy.URL, "127.0.0.1", "beckon.test", 1)
	f.Flags = []string{"--public-url", origin}
	f.Start("")

	b := browser.New(t, origin)
	b.Open("/tokens")
	signIn(b, f.Token)
	b.Click("Create token")
	b.Fill("#dialog [name=name]", "from-browser")
	b.Click("Show curl")
	b.WaitForText("#dialog pre", origin+api.CreateOperatorToken.Path)
	b.Click("Create token")
	b.WaitForText("#dialog pre", "bkn_op_")
	b.Click("Close")
	b.WaitForText("td", "from-browser")

	testfleet.Must(f, api.CreateOperatorToken, api.CreateOperatorTokenRequest{Name: "from-api", Scope: api.ScopeRead})
	b.WaitForText("td", "from-api")
}
