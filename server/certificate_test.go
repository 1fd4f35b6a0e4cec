package server

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// writeCertificate writes a self-signed certificate for *.beckon.test and its key.
func writeCertificate(t *testing.T, commonName string) (certFile, keyFile string) {
	t.Helper()
	key, dir := servertest.Key(t), t.TempDir()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, DNSNames: []string{"*.beckon.test"},
		NotAfter: time.Now().Add(time.Hour),
	}
	write := func(blockType string, der []byte, err error) string {
		path := filepath.Join(dir, blockType)
		if err == nil {
			err = os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	return write("CERTIFICATE", certDER, certErr), write("PRIVATE KEY", keyDER, keyErr)
}

// checkCertificate checks the common name of the certificate served at address.
func checkCertificate(address fmt.Stringer, serverName, want string, alpn ...string) error {
	conn, err := tls.Dial("tcp", address.String(),
		&tls.Config{ServerName: serverName, NextProtos: alpn, InsecureSkipVerify: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != want {
		return fmt.Errorf("certificate for %q with ALPN %q = %s, want %s", serverName, alpn, got, want)
	}
	return nil
}

// The certificate in Config.TLSCertFile is served for the host names that it covers,
// and is reloaded when the files change. Other names, the agents' host name and clients
// that pin the fleet CA get the certificate issued by the fleet CA.
func TestOperatorCertificate(t *testing.T) {
	t.Parallel()
	shared := listen(t)
	for name, l := range map[string]Listeners{
		"separate": {Agents: listen(t), Operators: listen(t), OperatorsTLS: true},
		"shared":   {Agents: shared, Operators: shared, OperatorsTLS: true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Error(err)
				}
			}
			cfg := Config{AgentURL: "https://agents.beckon.test", Intervals: Intervals{Sweep: 50 * time.Millisecond}}
			cfg.TLSCertFile, cfg.TLSKeyFile = writeCertificate(t, "first")
			s, operators := startServerOn(t, cfg, l), l.Operators.Addr()
			check(checkCertificate(operators, "ui.beckon.test", "first"))
			check(checkCertificate(operators, "ui.beckon.test", api.ServerName, "http/1.1", api.PinnedALPN))
			check(checkCertificate(operators, "localhost", api.ServerName))
			check(checkCertificate(operators, "127.0.0.1", api.ServerName))
			check(checkCertificate(l.Agents.Addr(), "agents.beckon.test", api.ServerName))

			certFile, keyFile := writeCertificate(t, "renewed")
			check(os.Rename(certFile, cfg.TLSCertFile))
			s.certificate.Reload() // the key does not match yet
			check(checkCertificate(operators, "ui.beckon.test", "first"))
			check(os.Rename(keyFile, cfg.TLSKeyFile))
			wait.For(t, "the renewed certificate", func() error {
				return checkCertificate(operators, "ui.beckon.test", "renewed")
			})
		})
	}
}
