package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
)

// Each host resolves to only one of the gateways, so the other gateway gets its
// certificate only if the ACME challenge is forwarded to it.
func TestGatewaysShareACMEChallenges(t *testing.T) {
	f := newFixture(t)
	east, west := f.addMachine("east", publicMachine), f.addMachine("west", machine{Caddy: true, DropInput: true})
	f.addMember("home", privateMachine)
	directory, root := f.startPebble(east.Host.IP + " east.example.com\n" + west.Host.IP + " west.example.com\n")
	for _, name := range []string{"east", "west"} {
		f.Beckon("node", "set", name, "--mesh-gateway", "--acme-directory", directory, "--acme-roots", "pebble.crt")
	}
	f.waitForTunnel(east, west, api.PeerConnected, "")

	f.deployRoutes("shop", "1", `{host: east.example.com, port: 8080}, {host: west.example.com, port: 8080},
        {host: missing.example.com, port: 8080}`, "--node", "home")
	for _, host := range []string{"east.example.com", "west.example.com"} {
		f.waitForRoute(host, func(r api.RouteSummary) bool {
			return r.State == api.RouteActive && r.Gateways == 2 && r.ActiveNodes == 2
		})
		for _, gateway := range []*node{east, west} {
			c := f.clientOf(gateway)
			c.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(root))
			c.want("https://"+host, "200 1 ")
		}
	}
	f.waitForRoute("missing.example.com", func(r api.RouteSummary) bool {
		c := r.CertificateStatus
		return c != nil && c.State == api.CertFailed && strings.Contains(c.Error, "missing.example.com")
	})

	// A challenge with an unknown token must not be forwarded in a loop between gateways.
	f.clientOf(east).want("http://east.example.com/.well-known/acme-challenge/unknown", "(308|404)")
}

// startPebble starts an ACME server that resolves names from the given hosts file. It
// returns the directory URL and the issuing CA's root certificate, and writes
// the server's own certificate to pebble.crt.
func (f *fixture) startPebble(hosts string) (directory, root string) {
	f.t.Helper()
	host := f.Internet.AddPublicHost()
	cert, key := testcert.New(f.t, "pebble", time.Now().AddDate(1, 0, 0), host.IP)
	f.Write("pebble.crt", cert)
	f.Write("pebble.key", key)
	f.Write("hosts", hosts)
	f.Write("resolv.conf", "nameserver 127.0.0.1\n") // lookups of other names fail at once
	f.Write("pebble.json", `{"pebble": {
		"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
		"certificate": "pebble.crt", "privateKey": "pebble.key"}}`)
	script := fmt.Sprintf("cd %s && mount --bind hosts /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && "+
		"exec %s -config pebble.json", f.Dir, testbed.IngressTool(f.t, "pebble"))
	p, err := proc.Start(engine.NewMachine(f.t, host.Namespace).Enter(proc.Spec{
		Name: "pebble", LogDir: f.Dir, Path: "sh", Args: []string{"-c", script},
		Env: proc.Environ("PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"),
	}))
	f.must(err)
	f.t.Cleanup(func() {
		if p.Kill(); f.t.Failed() {
			f.t.Log(p.Stdout(), p.Stderr())
		}
	})

	c := client{t: f.t, Transport: &http.Transport{
		DialContext: f.Client.DialContext, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()},
	}}
	c.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(cert))
	rootURL := "https://" + host.IP + ":15000/roots/0"
	c.waitFor(rootURL, "200")
	return "https://" + host.IP + ":14000/dir", strings.TrimPrefix(c.get(rootURL), "200 ")
}
