// Package oidcprovider runs a real OpenID Connect provider on loopback: the
// example server of github.com/zitadel/oidc. Its login page has the inputs
// #username and #password.
package oidcprovider

import (
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// The provider's client and users. Both users have the same password.
const (
	ClientID     = "web"
	ClientSecret = "secret"

	User       = "test-user@localhost"
	Email      = "test-user@zitadel.ch"
	OtherUser  = "test-user2"
	OtherEmail = "test-user2@zitadel.ch"
	Password   = "verysecure"
)

// Provider is a running provider.
type Provider struct {
	Issuer    string
	publicURL string
}

// Start compiles a provider for the console at publicURL and runs it until the
// test ends.
func Start(t testing.TB, publicURL string) *Provider {
	t.Helper()
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	binary := filepath.Join(dir, "provider")
	cmd := exec.Command("go", "build", "-o", binary, ".")
	cmd.Dir = filepath.Join(root, "e2e/harness/oidcprovider/testdata/provider")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build OpenID Connect provider: %v\n%s", err, out)
	}
	process, err := proc.Start(proc.Spec{
		Name: "provider", LogDir: dir, Path: binary, Args: []string{publicURL + "/sign-in/oidc/callback"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(process.Kill)
	wait.For(t, "the provider to listen", func() error {
		if !strings.HasSuffix(process.Stdout(), "\n") {
			return fmt.Errorf("no issuer URL yet; stderr: %s", process.Stderr())
		}
		return nil
	})
	return &Provider{Issuer: strings.TrimSpace(process.Stdout()), publicURL: publicURL}
}

// ServerEnv returns environment variables for `beckon server` that grant scope
// to [User] and nothing to [OtherUser].
func (p *Provider) ServerEnv(scope string) []string {
	return []string{
		"BECKON_PUBLIC_URL=" + p.publicURL, "BECKON_OIDC_ISSUER=" + p.Issuer,
		"BECKON_OIDC_CLIENT_ID=" + ClientID, "BECKON_OIDC_CLIENT_SECRET=" + ClientSecret,
		"BECKON_OIDC_CLAIM=email", "BECKON_OIDC_GRANT=" + Email + "=" + scope,
	}
}

// Authorize signs user in at an authorization URL without a browser. It returns
// the callback URL to which the provider redirects.
func (p *Provider) Authorize(t testing.TB, authURL, user string) string {
	t.Helper()
	client := &http.Client{CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if !strings.HasPrefix(r.URL.String(), p.Issuer) {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	page, err := client.Get(authURL)
	if err != nil {
		t.Fatal(err)
	}
	page.Body.Close()
	resp, err := client.PostForm(p.Issuer+"login/username", url.Values{
		"id": {page.Request.URL.Query().Get("authRequestID")}, "username": {user}, "password": {Password},
	})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusFound {
		t.Fatalf("sign in as %s = %s, want a redirect", user, resp.Status)
	}
	return resp.Header.Get("Location")
}
