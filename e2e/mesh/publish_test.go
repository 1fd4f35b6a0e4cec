package mesh

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/internet"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestPublishAppsBehindNAT(t *testing.T) {
	f := newFixture(t)
	vps := f.addGateway("vps", machine{Caddy: true, Docker: true, DropInput: true})
	home := f.addMember("home", machine{Caddy: true, Docker: true, BehindNAT: true, DropInput: true, Proxied: true})
	office := f.addMachine("office", privateMachine)
	office.RunOnNode("ip link set eth0 mtu 1300") // too small for the default MTU of the mesh
	f.Beckon("node", "set", "office", "--mesh")
	f.deploy("shop", "1", "--node", "home")
	f.deploy("blog", "1", "--node", "office")
	f.waitForApp(vps, "shop", "1")
	c := f.waitForApp(vps, "blog", "1")

	f.step("10 MB with ICMP blocked", func() {
		f.checkLargeTransfers(c, "shop")
		f.checkLargeTransfers(c, "blog")
		if mtu := f.nodeMesh(office).MTU; mtu != 1220 {
			t.Errorf("MTU on a link of 1300 bytes = %d, want 1220", mtu)
		}
	})
	f.step("forwarded headers", func() { f.checkHeaders(c) })
	f.step("traffic counts", func() { f.checkTrafficCounts(c) })
	f.step("uploaded certificate", func() { f.checkUploadedCertificate(c, vps, home) })
	f.step("status", func() {
		f.waitForPeers(vps, 2, 2)
		f.waitForPeers(home, 1, 1)
		tunnel := f.waitForTunnel(vps, home, api.PeerConnected, "")
		f.wantMatch("the endpoint of home", tunnel.Endpoint, "^"+home.Host.NAT.IP+":")
		f.wantMatch("beckon mesh status", f.Beckon("mesh", "status"), `(?m)^home .*`+f.nodeMesh(home).Address)
		f.wantMatch("the traffic that the proxy intercepted", home.Proxy.Traffic(), api.GetPeers.Path)
	})
	f.step("other sources and ports", func() { f.checkOnlyGatewayCanConnect(vps, home, office) })
	f.step("MTU too large for the path", func() {
		f.Beckon("node", "set", "vps", "--mesh-mtu", "1420")
		f.Beckon("node", "set", "home", "--mesh-mtu", "1420")
		f.waitForTunnel(vps, home, api.PeerUnreachable, api.PeerProbeFailed)
		f.Beckon("node", "set", "home", "--mesh-mtu", "1300")
		f.waitForApp(vps, "shop", "2")
		f.checkLargeTransfers(c, "shop")
	})
}

func (f *fixture) checkLargeTransfers(c client, app string) {
	f.t.Helper()
	var data strings.Builder
	_, err := io.CopyN(&data, rand.NewChaCha8([32]byte{}), 10_000_000)
	f.must(err)
	if got := c.get("https://" + app + ".internal/download"); got != "200 "+data.String() {
		f.t.Errorf("download from %s = %.100q (%d bytes), want the app's 10 MB", app, got, len(got))
	}
	got := c.send(http.MethodPost, "http://"+app+".test", nil, data.String())
	if !strings.HasSuffix(got, data.String()) {
		f.t.Errorf("response to an upload to %s = %.100q (%d bytes), want an echo", app, got, len(got))
	}
}

// checkHeaders checks that the app sees the client as it would without the mesh,
// and that the client cannot forge its address or select another backend.
func (f *fixture) checkHeaders(c client) {
	forged := http.Header{"X-Forwarded-For": {"192.0.2.1"}, "Beckon-Backend": {"blog/web:8080"}}
	got := c.send(http.MethodGet, "https://shop.internal/headers", forged, "")
	for _, want := range []string{
		"Host: shop.internal", "X-Forwarded-For: " + f.Client.IP, "X-Forwarded-Proto: https",
		"X-Forwarded-Host: shop.internal",
	} {
		f.wantMatch("the app's request", got, `(?m)^`+want+"\r$")
	}
	if strings.Contains(strings.ToLower(got), "beckon") {
		f.t.Errorf("the app received an internal header:\n%s", got)
	}
	f.wantMatch("the response", c.send(http.MethodGet, "http://blog.test", forged, ""), "^200 ")
	f.wantMatch("the response", c.send(http.MethodGet, "http://unknown.test", forged, ""), "^404")
}

// checkTrafficCounts checks that a request counts once, although it passes through
// two proxies.
func (f *fixture) checkTrafficCounts(c client) {
	for _, name := range []string{"vps", "home"} {
		f.Beckon("node", "set", name, "--metrics-interval", "10s")
	}
	for range 25 {
		c.want("http://shop.test/?status=418", "418")
	}
	want := []string{`beckon_ingress_requests_total{code="4xx",host="shop.test"} 25`}
	pattern := regexp.MustCompile(`(?m)^beckon_ingress_requests_total.code="4xx".* [1-9]\d*$`)
	check := func() error {
		_, body := testfleet.RawCall(f.t, f.Server, f.Server.Token,
			http.MethodGet, api.GetMetrics.Path, "text/plain", "")
		if got := pattern.FindAllString(string(body), -1); !slices.Equal(got, want) {
			return fmt.Errorf("metrics = %q, want %q", got, want)
		}
		return nil
	}
	wait.For(f.t, "the request counts", check)
	time.Sleep(20 * time.Second) // long enough for both nodes to report, which would reveal a double count
	f.must(check())
}

// checkUploadedCertificate deploys version 2 of shop with an additional host.
func (f *fixture) checkUploadedCertificate(c client, vps, home *node) {
	cert, key := testcert.New(f.t, "corp", time.Now().AddDate(1, 0, 0), "shop.example.com")
	f.Write("corp.crt", cert)
	f.Write("corp.key", key)
	f.Beckon("certificate", "put", "corp", "--cert", "corp.crt", "--key", "corp.key")
	f.deployRoutes("shop", "2", `{host: shop.test, port: 8080, tls: none}, {host: shop.internal, port: 8080},
        {host: shop.example.com, port: 8080, certificate: corp}`)
	c.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(cert))
	c.waitFor("https://shop.example.com", "200 2 ")

	hasKey := func(n *node) bool {
		return n.RunOnNode(fmt.Sprintf("grep -rlFs -- %s /run/beckon* %s* || true",
			strings.Split(key, "\n")[2], n.Node.State)) != ""
	}
	if !hasKey(vps) || hasKey(home) {
		f.t.Errorf("the private key is on vps: %t, on home: %t; want it only on vps", hasKey(vps), hasKey(home))
	}
	if strings.Contains(home.Proxy.Traffic(), "sealed_certificates") {
		f.t.Error("the server sent certificates to home")
	}
}

func (f *fixture) checkOnlyGatewayCanConnect(vps, home, office *node) {
	const otherPort = 2222
	vpsIP, homeIP, officeIP := f.nodeMesh(vps).Address, f.nodeMesh(home).Address, f.nodeMesh(office).Address
	f.waitForConnection(vps, officeIP, api.MeshProxyPort)

	// The INPUT policy of office is ACCEPT, so only the agent's rules protect it.
	f.listen(office, otherPort)
	f.must(connect(office.Host.NAT, office.Host.IP, otherPort))
	f.wantBlocked("the gateway", vps.Host, officeIP, otherPort)
	f.wantBlocked("another node of the gateway", office.Host, homeIP, api.MeshProxyPort)

	_, err := office.Host.NAT.Run("ip route add " + officeIP + " via " + office.Host.IP)
	f.must(err)
	f.wantBlocked("a machine on the LAN", office.Host.NAT, officeIP, api.MeshProxyPort)
	f.wantBlocked("a machine on the LAN", office.Host.NAT, office.Host.IP, api.MeshProxyPort)

	// A published port is forwarded to its container, so it bypasses the INPUT chain.
	office.Engine.Docker("run", "--detach", "--publish", "8000:8080", testbed.EchoImage)
	wait.For(f.t, "the published port", func() error { return connect(office.Host.NAT, office.Host.IP, 8000) })
	f.wantBlocked("the gateway", vps.Host, officeIP, 8000)

	// Each source must reach only its first target. That target is a control, which
	// proves that the source can connect at all.
	proxyPort := fmt.Sprint(" ", api.MeshProxyPort)
	inContainer := func(n *node) func(string) string {
		return func(script string) string { return n.Engine.Docker("run", "--rm", testbed.BusyBox, "sh", "-c", script) }
	}
	asNobody := func(script string) string {
		return vps.RunOnNode("setpriv --reuid 65534 --regid 65534 --clear-groups sh -c '" + script + "'")
	}
	for _, tt := range []struct {
		source  string
		run     func(script string) string
		targets []string
	}{
		{"a container on office", inContainer(office), []string{
			vps.Host.IP + " 80", officeIP + proxyPort, vpsIP + proxyPort,
		}},
		{"a container on vps", inContainer(vps), []string{
			internet.ServiceIP + " 8443", vpsIP + proxyPort, officeIP + proxyPort,
		}},
		{"another user on vps", asNobody, []string{vps.Host.IP + " 80", officeIP + proxyPort}},
	} {
		var script string
		for _, target := range tt.targets {
			script += fmt.Sprintf("busybox nc -w 2 %[1]s -e true && echo %[1]s & ", target)
		}
		if got := tt.run(script + "wait"); got != tt.targets[0] {
			f.t.Errorf("%s can connect to %q, want only %q", tt.source, got, tt.targets[0])
		}
	}
}
