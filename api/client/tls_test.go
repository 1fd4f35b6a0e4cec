package client_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

var testTime = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

// keyPair is a certificate and its private key.
type keyPair struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func (kp keyPair) pin() seal.Pin { return seal.PinOf(kp.cert) }

func newCA(t *testing.T, name string) keyPair {
	t.Helper()
	return keyPair{}.issue(t, func(c *x509.Certificate) {
		*c = x509.Certificate{
			Subject:               pkix.Name{CommonName: name},
			NotBefore:             testTime.AddDate(-1, 0, 0),
			NotAfter:              testTime.AddDate(20, 0, 0),
			IsCA:                  true,
			BasicConstraintsValid: true,
			KeyUsage:              x509.KeyUsageCertSign,
		}
	})
}

// issue signs a valid server certificate, after applying mutate if it is not
// nil. The zero keyPair issues a self-signed certificate.
func (kp keyPair) issue(t *testing.T, mutate func(*x509.Certificate)) keyPair {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "Beckon server"},
		DNSNames:              []string{api.ServerName},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:             testTime.Add(-time.Hour),
		NotAfter:              testTime.Add(24 * time.Hour),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	if mutate != nil {
		mutate(template)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	parent, signer := kp.cert, kp.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return keyPair{cert, key}
}

// serve starts an HTTPS server that presents the given chain.
func serve(t *testing.T, leaf keyPair, chain ...keyPair) (address string) {
	t.Helper()
	presented := tls.Certificate{PrivateKey: leaf.key, Certificate: [][]byte{leaf.cert.Raw}}
	for _, c := range chain {
		presented.Certificate = append(presented.Certificate, c.cert.Raw)
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{presented}, NextProtos: []string{"http/1.1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"state": "acked"}`)
		}),
		ErrorLog: log.New(io.Discard, "", 0), // handshake failures are expected
	}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return listener.Addr().String()
}

// keyPin returns the public key fingerprint, which some tools print instead of
// the certificate fingerprint.
func (kp keyPair) keyPin() seal.Pin {
	sum := sha256.Sum256(kp.cert.RawSubjectPublicKeyInfo)
	return seal.Pin(hex.EncodeToString(sum[:]))
}

func TestPinnedTLS(t *testing.T) {
	ca, other := newCA(t, "Beckon CA 1"), newCA(t, "Beckon CA 2")
	asIntermediate := func(c *x509.Certificate) { c.IsCA, c.KeyUsage, c.ExtKeyUsage = true, x509.KeyUsageCertSign, nil }
	intermediate := ca.issue(t, asIntermediate)
	untrustedCA := other.issue(t, asIntermediate)
	node := ca.issue(t, nil)
	selfSigned := keyPair{}.issue(t, nil)
	valid := ca.issue(t, nil)
	issueWith := func(mutate func(*x509.Certificate)) keyPair { return ca.issue(t, mutate) }
	for name, c := range map[string]struct {
		leaf    keyPair
		chain   []keyPair
		pins    []seal.Pin
		wantErr string // error substring; empty for success
	}{
		"valid":              {valid, []keyPair{ca}, []seal.Pin{ca.pin()}, ""},
		"one of two pins":    {valid, []keyPair{ca}, []seal.Pin{other.pin(), ca.pin()}, ""},
		"unrelated CA last":  {valid, []keyPair{ca, other}, []seal.Pin{ca.pin()}, ""},
		"unrelated CA first": {valid, []keyPair{other, ca}, []seal.Pin{ca.pin()}, ""},
		"wrong pin": {
			valid,
			[]keyPair{ca},
			[]seal.Pin{other.pin()},
			"its chain ends with " + string(ca.pin()) + `, issued by "Beckon CA 1"`,
		},
		"no pin":           {valid, []keyPair{ca}, nil, "does not match the CA pin"},
		"empty pin":        {valid, []keyPair{ca}, []seal.Pin{""}, "does not match the CA pin"},
		"CA not presented": {valid, nil, []seal.Pin{ca.pin()}, `issued by "Beckon CA 1"`},
		"pin of the leaf": {
			valid, []keyPair{ca}, []seal.Pin{valid.pin()}, "the pin matches the server's own certificate",
		},
		"pin of the CA's key":   {valid, []keyPair{ca}, []seal.Pin{ca.keyPin()}, "the pin matches a public key"},
		"pin of the leaf's key": {valid, []keyPair{ca}, []seal.Pin{valid.keyPin()}, "the pin matches a public key"},
		"self-signed": {
			selfSigned, nil, []seal.Pin{selfSigned.pin()}, "the pin matches the server's own certificate",
		},
		"CA as leaf": {ca, nil, []seal.Pin{ca.pin()}, "not valid for any names"},
		"other fleet": {
			other.issue(t, nil), []keyPair{other}, []seal.Pin{ca.pin()}, "does not match the CA pin",
		},
		"other fleet, both CAs": {
			other.issue(t, nil), []keyPair{other, ca}, []seal.Pin{ca.pin()}, "unknown authority",
		},
		"other fleet, pinned CA only": {
			other.issue(t, nil), []keyPair{ca}, []seal.Pin{ca.pin()}, "unknown authority",
		},
		"self-signed with pinned CA": {selfSigned, []keyPair{ca}, []seal.Pin{ca.pin()}, "unknown authority"},
		"trusted intermediate": {
			intermediate.issue(t, nil), []keyPair{intermediate, ca}, []seal.Pin{ca.pin()}, "",
		},
		"untrusted intermediate": {
			untrustedCA.issue(t, nil), []keyPair{untrustedCA, ca}, []seal.Pin{ca.pin()}, "unknown authority",
		},
		"issued by a leaf": {
			node.issue(t, nil), []keyPair{node, ca}, []seal.Pin{ca.pin()}, "unknown authority",
		},
		"node certificate": {issueWith(func(c *x509.Certificate) {
			c.Subject.CommonName, c.DNSNames = "node_1", nil
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		}), []keyPair{ca}, []seal.Pin{ca.pin()}, "not valid for any names"},
		"node certificate with server name": {issueWith(func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		}), []keyPair{ca}, []seal.Pin{ca.pin()}, "incompatible key usage"},
		"signing certificate": {issueWith(func(c *x509.Certificate) {
			c.ExtKeyUsage, c.UnknownExtKeyUsage = nil, append(c.UnknownExtKeyUsage, seal.SignerUsage)
		}), []keyPair{ca}, []seal.Pin{ca.pin()}, "incompatible key usage"},
		"no DNS names": {
			issueWith(func(c *x509.Certificate) { c.DNSNames = nil }),
			[]keyPair{ca},
			[]seal.Pin{ca.pin()},
			"not valid for any names",
		},
		"dialed name only": {issueWith(func(c *x509.Certificate) {
			c.DNSNames = []string{"127.0.0.1", "control.example"}
		}), []keyPair{ca}, []seal.Pin{ca.pin()}, "not " + api.ServerName},
		"a wildcard": {
			issueWith(func(c *x509.Certificate) { c.DNSNames = []string{"*.beckon.internal"} }),
			[]keyPair{ca},
			[]seal.Pin{ca.pin()},
			"",
		},
		"expired": {
			issueWith(func(c *x509.Certificate) { c.NotAfter = testTime.Add(-time.Second) }),
			[]keyPair{ca},
			[]seal.Pin{ca.pin()},
			"set the clock: ",
		},
		"not valid yet": {
			issueWith(func(c *x509.Certificate) { c.NotBefore = testTime.Add(time.Second) }),
			[]keyPair{ca},
			[]seal.Pin{ca.pin()},
			"set the clock: ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address := serve(t, c.leaf, c.chain...)
			transport := &http.Transport{
				TLSClientConfig:   client.PinnedTLS(func() time.Time { return testTime }, c.pins...),
				ForceAttemptHTTP2: true,
			}
			defer transport.CloseIdleConnections()
			result, err := callAck(t, client.New("https://"+address, transport, nil))
			if c.wantErr == "" {
				if err != nil || result.State != api.Acked {
					t.Errorf("Call() = %+v, %v; want state acked", result, err)
				}
				return
			}
			pinErr, ok := errors.AsType[*client.PinError](err)
			if !ok || !strings.Contains(err.Error(), c.wantErr) {
				t.Fatalf("Call() error = %v, want a PinError containing %q", err, c.wantErr)
			}
			const advice = "the pin belongs to another server, a proxy intercepts TLS"
			causeKnown := strings.HasPrefix(c.wantErr, "the pin") || pinErr.OutsideValidity()
			if !causeKnown && !strings.Contains(err.Error(), advice) {
				t.Errorf("error %q does not contain %q", err, advice)
			}
			last := append([]keyPair{c.leaf}, c.chain...)[len(c.chain)]
			if pinErr.Presented != last.pin() || pinErr.Issuer != last.cert.Issuer.CommonName {
				t.Errorf("Presented, Issuer = %s, %q; want those of the last certificate",
					pinErr.Presented, pinErr.Issuer)
			}
		})
	}
}

func TestDialedNameIsSentAsSNIButNotVerified(t *testing.T) {
	ca := newCA(t, "Beckon CA 1")
	leaf := ca.issue(t, nil)
	sni := make(chan string, 1)
	listener, err := tls.Listen("tcp", "127.0.0.1:0",
		&tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			sni <- hello.ServerName
			return &tls.Certificate{PrivateKey: leaf.key, Certificate: [][]byte{leaf.cert.Raw, ca.cert.Raw}}, nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go serveOneByte(listener)
	config := client.PinnedTLS(func() time.Time { return testTime }, ca.pin())
	config.ServerName = "control.example"
	conn, err := tls.Dial("tcp", listener.Addr().String(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if name := <-sni; name != "control.example" || conn.ConnectionState().Version != tls.VersionTLS13 {
		t.Errorf("SNI = %q, version = %x; want control.example and TLS 1.3", name, conn.ConnectionState().Version)
	}
}

// serveOneByte writes one byte to each connection. Reading that byte makes
// the client process the TLS session ticket that precedes it.
func serveOneByte(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			if _, err := conn.Write([]byte{1}); err == nil {
				conn.Read(make([]byte, 1))
			}
		}()
	}
}

func TestTLS12IsRejected(t *testing.T) {
	ca := newCA(t, "Beckon CA 1")
	leaf := ca.issue(t, nil)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		MaxVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{{PrivateKey: leaf.key, Certificate: [][]byte{leaf.cert.Raw, ca.cert.Raw}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go serveOneByte(listener)
	conn, err := tls.Dial("tcp", listener.Addr().String(),
		client.PinnedTLS(func() time.Time { return testTime }, ca.pin()))
	if err == nil {
		conn.Close()
		t.Error("TLS 1.2 handshake succeeded, want error")
	}
}

// A resumed session presents no certificate but must be verified again, because
// certificates expire and pins change.
func TestResumedConnectionIsVerified(t *testing.T) {
	ca, other := newCA(t, "Beckon CA 1"), newCA(t, "Beckon CA 2")
	leaf := ca.issue(t, nil)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{{PrivateKey: leaf.key, Certificate: [][]byte{leaf.cert.Raw, ca.cert.Raw}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go serveOneByte(listener)
	now := testTime
	cache := tls.NewLRUClientSessionCache(10)
	dial := func(pin seal.Pin) (resumed bool, err error) {
		config := client.PinnedTLS(func() time.Time { return now }, pin)
		config.ClientSessionCache = cache
		verify := config.VerifyConnection
		config.VerifyConnection = func(state tls.ConnectionState) error {
			resumed = state.DidResume
			return verify(state)
		}
		conn, err := tls.Dial("tcp", listener.Addr().String(), config)
		if err != nil {
			return resumed, err
		}
		defer conn.Close()
		_, err = io.ReadFull(conn, make([]byte, 1))
		return resumed, err
	}
	for i, want := range []bool{false, true, true} {
		if resumed, err := dial(ca.pin()); resumed != want || err != nil {
			t.Fatalf("dial %d: resumed = %v, err = %v; want %v, nil", i, resumed, err, want)
		}
	}
	resumed, err := dial(other.pin())
	if _, ok := errors.AsType[*client.PinError](err); !resumed || !ok {
		t.Errorf("dial with another pin: resumed = %v, err = %v; want true and a PinError", resumed, err)
	}
	if _, err := dial(ca.pin()); err != nil { // obtain a new ticket
		t.Fatal(err)
	}
	now = leaf.cert.NotAfter.Add(time.Second)
	_, err = dial(ca.pin())
	if _, ok := errors.AsType[*client.PinError](err); !ok || !strings.Contains(err.Error(), "expired") {
		t.Errorf("dial after expiry = %v, want a PinError mentioning expiry", err)
	}
}

func TestEmptyChainIsRejected(t *testing.T) {
	config := client.PinnedTLS(time.Now, "x")
	err := config.VerifyConnection(tls.ConnectionState{})
	if err == nil || !strings.Contains(err.Error(), "no certificate") {
		t.Errorf("VerifyConnection() = %v, want a missing certificate error", err)
	}
}
