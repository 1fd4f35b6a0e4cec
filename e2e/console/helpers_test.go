package console

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// signIn submits the sign-in page and waits for live updates to start.
func signIn(b *browser.Browser, token string) {
	b.Fill("[name=token]", token)
	b.Click("Sign in")
	waitUntilLive(b)
}

func waitUntilLive(b *browser.Browser) { b.WaitForText("#connection", "Live") }

func selectNodes(b *browser.Browser, names ...string) {
	for _, name := range names {
		b.ClickOn("[data-select=" + name + "]")
	}
}

// serveOnLoopback makes a simulated server reachable on loopback and returns its origin.
func serveOnLoopback(t *testing.T, sim *simfleet.Fleet) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "server"})
	proxy.Transport = &http.Transport{DialContext: sim.DialOperatorAPI, DisableKeepAlives: true}
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)
	return front.URL
}
