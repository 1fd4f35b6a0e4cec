package ingress

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
)

// writeCertificate creates a self-signed certificate in NAME.crt and NAME.key.
func (f *fixture) writeCertificate(name, subjectAltName string) (certPEM, keyPEM string) {
	f.t.Helper()
	path := filepath.Join(f.Dir, name)
	f.RunOnNode(fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 "+
		"-subj /CN=%s -addext 'subjectAltName=%s' -out %[3]s.crt -keyout %[3]s.key", name, subjectAltName, path))
	return f.RunOnNode("cat " + path + ".crt"), f.RunOnNode("cat " + path + ".key")
}

func (f *fixture) trust(certPEM string) {
	f.transport = f.transport.Clone()
	roots := f.transport.TLSClientConfig.RootCAs.Clone()
	roots.AppendCertsFromPEM([]byte(certPEM))
	f.transport.TLSClientConfig.RootCAs = roots
}

func TestACME(t *testing.T) {
	f := newFixtureWithoutIngress(t)
	serverCert, _ := f.writeCertificate("pebble", "IP:127.0.0.1")
	f.Write("hosts", "127.0.0.1 shop.example.com\n")
	f.Write("pebble.json", `{"pebble": {
		"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
		"certificate": "pebble.crt", "privateKey": "pebble.key"}}`)
	f.StartOnNode(fmt.Sprintf("cd %s && mount --bind hosts /etc/hosts && "+
		"PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 exec %s -config pebble.json",
		f.Dir, testbed.IngressTool(t, "pebble")))
	f.enableIngress("--acme-directory", "https://127.0.0.1:14000/dir",
		"--acme-roots", "pebble.crt", "--acme-email", "a@example.com")
	f.trust(serverCert)
	f.waitForResponse("https://127.0.0.1:15000/roots/0", "200")
	f.trust(strings.TrimPrefix(f.get("https://127.0.0.1:15000/roots/0"), "200 "))
	issuedBy := func(issuer string) func(api.RouteSummary, api.CertificateStatus) bool {
		return func(_ api.RouteSummary, c api.CertificateStatus) bool {
			return c.State == api.CertValid && strings.HasPrefix(c.Issuer, issuer) && c.ExpiresAt.After(time.Now()) &&
				c.Error == ""
		}
	}

	f.deploy("shop", "VERSION=1", "{host: shop.example.com, port: 8080, tls: internal}")
	f.waitForRoute("shop.example.com", issuedBy("Beckon"))
	// A wildcard from another issuer must not take the place of these certificates.
	f.deploy("shop", "VERSION=1", `{host: shop.example.com, port: 8080}, {host: late.example.com, port: 8080},
        {host: "*.example.com", port: 8080, tls: internal}`)
	f.waitForRoute("shop.example.com", issuedBy("Pebble"))
	f.wantResponse("https://shop.example.com", "200 1 ")
	f.waitForRoute("late.example.com", func(_ api.RouteSummary, c api.CertificateStatus) bool {
		return c.State == api.CertFailed && strings.Contains(c.Error, "late.example.com")
	})

	f.Write("hosts", "127.0.0.1 shop.example.com late.example.com\n")
	time.Sleep(5 * time.Second) // Go caches the hosts file this long
	f.Beckon("route", "sync")
	f.waitForRoute("late.example.com", issuedBy("Pebble"))
	f.wantResponse("https://late.example.com", "200 1 ")
}

func TestUploadedCertificate(t *testing.T) {
	f := newFixture(t)
	for i, name := range []string{"first", "renewed"} {
		cert, key := f.writeCertificate(name, "DNS:*.example.com")
		f.Beckon("certificate", "put", "corp", "--cert", name+".crt", "--key", name+".key")
		if i == 0 {
			f.deploy("shop", "VERSION=1",
				`{host: "*.example.com", port: 8080, certificate: corp}, `+
					`{host: own.example.com, port: 8080, tls: internal}`)
		}
		f.waitForRoute("*.example.com", func(_ api.RouteSummary, c api.CertificateStatus) bool {
			return c.Issuer == name
		})
		f.waitForResponse("https://own.example.com", "200 1 ")
		f.trust(cert)
		f.wantResponse("https://shop.example.com", "200 1 ")
		if line := strings.Split(key, "\n")[2]; strings.Contains(f.Proxy.Traffic()+f.Server.Logs(), line) {
			t.Error("the private key appears in the logs or in the traffic that the proxy saw")
		}
	}
}
