package client

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// PinnedTLS returns a TLS configuration that trusts only the pinned CAs. The
// server must present a pinned CA and a server certificate for [api.ServerName]
// that chains to it, directly or through a cross-signed CA. System roots and
// the dialed host name play no part in verification. See PROTOCOL.md, "CA pin".
func PinnedTLS(now func() time.Time, pins ...seal.Pin) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, // so that a TLS 1.2 proxy can be identified; 1.3 is enforced below
		Time:       now,
		// The dialed name is still sent as SNI, so SNI routing works.
		// VerifyConnection performs all verification, including on resumed
		// connections.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			err := verifyServer(state.PeerCertificates, now(), pins)
			if err == nil && state.Version < tls.VersionTLS13 {
				return errors.New("connection was downgraded: the server requires TLS 1.3")
			}
			return err
		},
	}
}

// PinError reports that the peer's certificate chain does not verify against
// the pinned CA.
type PinError struct {
	Presented  seal.Pin // fingerprint of the last certificate in the chain
	Issuer     string
	pinMatches string // what the pin matches instead of the CA, if anything
	cause      error
}

// OutsideValidity reports whether the chain includes the pinned CA but a
// certificate is expired or not yet valid, which suggests that the local clock
// is wrong.
func (e *PinError) OutsideValidity() bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](e.cause)
	return ok && invalid.Reason == x509.Expired
}

// Error describes the presented certificate and the likely causes.
func (e *PinError) Error() string {
	if e.OutsideValidity() {
		return "the server's certificate is not valid at the current local time; set the clock: " + e.cause.Error()
	}
	text := fmt.Sprintf("server does not match the CA pin: its chain ends with %s, issued by %q", e.Presented, e.Issuer)
	if e.cause != nil {
		text += ": " + e.cause.Error()
	}
	if e.pinMatches != "" {
		return text + "; the pin matches " + e.pinMatches + " but must be the CA certificate's fingerprint"
	}
	return text + "; the pin belongs to another server, " +
		"a proxy intercepts TLS (exempt this address or trust the proxy with --proxy-ca), " +
		"or the CA was rotated (join again with a new token and, on a machine, --rejoin)"
}

// Unwrap returns the underlying verification error, if any.
func (e *PinError) Unwrap() error { return e.cause }

func verifyServer(chain []*x509.Certificate, now time.Time, pins []seal.Pin) error {
	if len(chain) == 0 {
		return &PinError{cause: fmt.Errorf("no certificate presented")}
	}
	last := chain[len(chain)-1]
	pinErr := &PinError{Presented: seal.PinOf(last), Issuer: last.Issuer.CommonName}
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	found := false
	for _, c := range chain {
		intermediates.AddCert(c)
		if c.IsCA && slices.Contains(pins, seal.PinOf(c)) {
			roots.AddCert(c)
			found = true
		}
	}
	if !found {
		pinErr.pinMatches = diagnosePin(chain, pins)
		return pinErr
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		DNSName:       api.ServerName,
		Roots:         roots,
		Intermediates: intermediates,
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		pinErr.cause = err
		return pinErr
	}
	return nil
}

// diagnosePin detects pins computed from the wrong object. It describes what
// the pin matches, or returns "" if it matches nothing in the chain.
func diagnosePin(chain []*x509.Certificate, pins []seal.Pin) string {
	for i, c := range chain {
		key := sha256.Sum256(c.RawSubjectPublicKeyInfo)
		switch {
		case slices.Contains(pins, seal.Pin(hex.EncodeToString(key[:]))):
			return "a public key"
		case i == 0 && slices.Contains(pins, seal.PinOf(c)):
			return "the server's own certificate"
		}
	}
	return ""
}
