package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestMain(m *testing.M) { suite.Main(m) }

type fixture struct {
	*testbed.Ingress
	t         *testing.T
	transport *http.Transport
}

func newFixtureWithoutIngress(t *testing.T) *fixture {
	t.Helper()
	testenv.SkipUnlessFull(t)
	return &fixture{Ingress: testbed.NewIngress(t, suite.BinDir(t)), t: t}
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixtureWithoutIngress(t)
	f.enableIngress()
	return f
}

func (f *fixture) enableIngress(flags ...string) {
	f.t.Helper()
	f.Beckon(append([]string{"node", "set", "node-1", "--ingress"}, flags...)...)
	f.transport = f.Transport()
	f.transport.DisableKeepAlives = true
}

// The load generator needs a host with and without TLS.
const (
	plainHost  = "shop.test"
	tlsHost    = "shop.internal"
	shopRoutes = "{host: shop.test, port: 8080, tls: none}, {host: shop.internal, port: 8080}"
)

// writeCompose writes the Compose file of an app with the service web, and
// returns its name. env and routes are the contents of YAML lists. Each extra
// is a "key: value" line to add to the service.
func (f *fixture) writeCompose(app, env, routes string, extra ...string) string {
	f.t.Helper()
	f.Write(app+".yaml", fmt.Sprintf(`
name: %s
services:
  web:
    image: %s
    restart: always
    environment: [%s]
    x-beckon:
      readiness: {http: /healthz}
      ready_timeout: 15s
      routes: [%s]
    %s
`, app, testbed.EchoImage, env, routes, strings.Join(extra, "\n    ")))
	return app + ".yaml"
}

func (f *fixture) deploy(app, env, routes string, extra ...string) {
	f.t.Helper()
	f.Beckon("deploy", "-f", f.writeCompose(app, env, routes, extra...))
}

func plainRoute(host string) string { return "{host: " + host + ", port: 8080, tls: none}" }

// get returns the status followed by the Location header or body, or the error.
func (f *fixture) get(url string) string {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err.Error()
	}
	req.Header.Set("X-Private", "private-header")
	res, err := f.transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return fmt.Sprintf("%d %s%s", res.StatusCode, res.Header.Get("Location"), body)
}

func (f *fixture) checkResponse(url, pattern string) error {
	if got := f.get(url); !regexp.MustCompile("^" + pattern).MatchString(got) {
		return fmt.Errorf("GET %.80s = %q, want a match for %q", url, got, pattern)
	}
	return nil
}

func (f *fixture) wantResponse(url, pattern string) {
	f.t.Helper()
	if err := f.checkResponse(url, pattern); err != nil {
		f.t.Error(err)
	}
}

func (f *fixture) waitForResponse(url, pattern string) {
	f.t.Helper()
	wait.For(f.t, url, func() error { return f.checkResponse(url, pattern) })
}

// waitForOutput runs the CLI until its output matches pattern.
func (f *fixture) waitForOutput(pattern string, args ...string) {
	f.t.Helper()
	wait.For(f.t, pattern, func() error {
		if out := f.Beckon(args...); !regexp.MustCompile(pattern).MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
}

// waitForRoute waits until the first route of a host satisfies ok.
func (f *fixture) waitForRoute(host string, ok func(api.RouteSummary, api.CertificateStatus) bool) {
	f.t.Helper()
	wait.For(f.t, "the status of "+host, func() error {
		for _, r := range testfleet.Must(f.Server, api.ListRoutes, api.ListRoutesRequest{}).Items {
			if cert := *cmp.Or(r.CertificateStatus, &api.CertificateStatus{}); r.Host == host && ok(r, cert) {
				return nil
			} else if r.Host == host {
				return fmt.Errorf("route = %+v, certificate = %+v", r, cert)
			}
		}
		return errors.New("no such route")
	})
}

func (f *fixture) waitForCondition(reason api.IngressReason) {
	f.t.Helper()
	wait.For(f.t, string(reason), func() error {
		all := testfleet.Must(f.Server, api.GetNode, api.NodeRequest{Node: "node-1"}).Conditions
		for _, c := range all {
			if c.Type == api.ConditionIngress && c.Reason == string(reason) {
				return nil
			}
		}
		return fmt.Errorf("conditions = %+v", all)
	})
}

func (f *fixture) caddyReloadCount() int {
	return strings.Count(f.Server.Logs(), "ingress configuration loaded")
}

// startLoad starts sending requests to shop. finish checks that none failed and that
// Caddy was not reloaded.
func (f *fixture) startLoad() (finish func() testbed.LoadResult) {
	f.t.Helper()
	f.waitForResponse("https://"+tlsHost, "200")
	reloads, stop := f.caddyReloadCount(), f.StartLoad(plainHost, tlsHost)
	return func() testbed.LoadResult {
		f.t.Helper()
		r := stop()
		f.t.Logf("%d requests, %d failed, %d delayed, longest delay %s", r.Sent, len(r.Failures), r.Delayed, r.MaxDelay)
		if n := len(r.Failures); n > 0 {
			f.t.Errorf("%d requests failed, want 0:\n%s", n, strings.Join(r.Failures[:min(n, 20)], "\n"))
		}
		if got := f.caddyReloadCount(); got != reloads || got == 0 {
			f.t.Errorf("configuration loads = %d, want the %d from before the requests started", got, reloads)
		}
		return r
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
