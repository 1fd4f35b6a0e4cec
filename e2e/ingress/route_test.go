package ingress

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestRouting(t *testing.T) {
	f := newFixture(t)
	f.deploy("shop", "VERSION=shop", shopRoutes+`, {host: "*.shop.test", port: 8080, tls: none},
        {host: www.shop.test, redirect: "https://shop.internal", tls: none}`)
	f.deploy("api", "VERSION=api", `{host: shop.test, path: /api, port: 8080, tls: none},
        {host: shop.test, path: /api/v2, strip_path: true, port: 8080, tls: none},
        {host: api.shop.test, path: /only, port: 8080, tls: none}`)
	f.waitForResponse("https://shop.internal", "200 shop")
	for url, want := range map[string]string{
		"http://SHOP.test/":              "200 shop",
		"http://shop.test/apiary":        "200 shop",
		"http://shop.test/api":           "200 api .* /api ",
		"http://shop.test/api/users":     "200 api .* /api/users ",
		"http://shop.test/api/v2/users":  "200 api .* /users ",
		"http://any.shop.test/":          "200 shop",
		"http://api.shop.test/other":     "404",
		"http://unknown.test/":           "404",
		"http://www.shop.test/a?b=c":     `308 https://shop.internal/a\?b=c$`,
		"http://shop.internal/a?b=c":     `308 https://shop.internal/a\?b=c$`,
		"http://shop.internal/{env.PWD}": `308 https://shop.internal/%7Benv.PWD%7D$`,
		"https://shop.test/":             ".*tls",
	} {
		f.wantResponse(url, want)
	}
	f.BeckonFails("app shop", "deploy", "-f", f.writeCompose("other", "", plainRoute("SHOP.test.")))

	// A route to a closed port fails the deploy, even if the readiness probe passes.
	f.BeckonFails("routed port 9 is unreachable", "deploy", "-f",
		f.writeCompose("shop", "VERSION=shop",
			"{host: shop.internal, port: 8080}, {host: shop.test, port: 9, tls: none}"))
	f.wantResponse("http://shop.test", "200 shop")

	f.deploy("shop", "VERSION=moved, PORT=9090", "{host: shop.test, port: 9090, tls: none}")
	f.wantResponse("http://shop.test", "200 moved")
	f.waitForResponse("http://any.shop.test", "404")
}

func TestThousandHostsCauseOneCaddyReload(t *testing.T) {
	f := newFixture(t)
	var routes []string
	for i := range 1000 {
		routes = append(routes, plainRoute(fmt.Sprintf("h%d.test", i)))
	}
	before := f.caddyReloadCount()
	f.deploy("shop", "VERSION=1", strings.Join(routes, ","))
	for i := range 1000 {
		f.wantResponse(fmt.Sprintf("http://h%d.test", i), "200 1 ")
	}
	f.Beckon("route", "sync")
	for range 100 {
		f.Beckon("route", "sync", "node-1")
	}
	if got := f.caddyReloadCount() - before; got != 1 {
		t.Errorf("configuration loads = %d, want 1", got)
	}
}

func TestTrafficCounts(t *testing.T) {
	f := newFixture(t)
	f.Beckon("node", "set", "node-1", "--metrics-interval", "10s")
	f.deploy("shop", "", plainRoute("shop.test")+","+plainRoute(`"*.shop.test"`))
	want := []string{`beckon_ingress_requests_total{code="2xx",host="*.shop.test"} 50`}
	for status, n := range map[int]int{200: 300, 302: 7, 404: 5, 500: 3} {
		for range n {
			f.wantResponse(fmt.Sprint("http://shop.test/private-path?status=", status), fmt.Sprint(status))
		}
		want = append(want,
			fmt.Sprintf(`beckon_ingress_requests_total{code="%dxx",host="shop.test"} %d`, status/100, n))
	}
	for i := range 10000 {
		f.wantResponse(fmt.Sprintf("http://private-host-%d.%stest", i, strings.Repeat("long.", 40)), "404")
	}
	for i := range 50 {
		f.wantResponse(fmt.Sprintf("http://private-host-%d.shop.test", i), "200")
	}
	slices.Sort(want)
	wait.For(t, "the request counts", func() error {
		_, body := testfleet.RawCall(t, f.Server, f.Server.Token, http.MethodGet, api.GetMetrics.Path, "text/plain", "")
		got := regexp.MustCompile(`(?m)^beckon_ingress_requests_total.* [1-9]\d*$`).FindAllString(string(body), -1)
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("metrics = %q, want %q", got, want)
		}
		return nil
	})
	sent := f.Proxy.Traffic()
	if !strings.Contains(sent, `"r2xx"`) || !strings.Contains(sent, api.FeatureTrafficMetrics) {
		t.Error("the proxy saw no traffic metrics")
	}
	if leak := regexp.MustCompile("private-(path|host|header)").FindString(sent); leak != "" {
		t.Errorf("the agent sent %q to the server", leak)
	}
	entry := regexp.MustCompile(`^{"duration":[\d.e-]+,"status":\d+(,"host":"(\*\.)?shop\.test")?}$`)
	for line := range strings.SplitSeq(f.RunOnNode("cat /run/beckon-*-ingress/caddy/access.log"), "\n") {
		if !entry.MatchString(line) {
			t.Fatalf("access log entry = %s, want only the duration, status and routed host", line)
		}
	}
}
