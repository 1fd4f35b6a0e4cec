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

// PinnedTLS accepts a server whose chain holds a CA with one of the pins and
// whose certificate that CA made for the server, or another CA for which
// it vouches in the chain, under the name api.ServerName instead of the dialled
// one. Neither the system's roots nor the dialled name widen or narrow that
// (PROTOCOL.md section 1).
func PinnedTLS(now func() time.Time, pins ...seal.Pin) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, // only to see who is there: old proxies speak no other
		Time:       now,
		// The name dialled goes out as SNI, so that what routes by it still
		// works; VerifyConnection does the whole verification, on resumed
		// connections too.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			err := verifyServer(state.PeerCertificates, now(), pins)
			if err == nil && state.Version < tls.VersionTLS13 {
				return errors.New("the server speaks TLS 1.3, and was made to speak an older one")
			}
			return err
		},
	}
}

// PinError says that the server shown is not of the pinned cluster.
type PinError struct {
	Presented seal.Pin // of the last certificate of the chain shown
	Issuer    string
	pinned    string // what of the chain shown has the pin instead of the CA; "" for nothing
	cause     error
}

// OutsideValidity reports whether it is of the pinned cluster, and only the time speaks
// against its certificate: the caller's clock may be wrong.
func (e *PinError) OutsideValidity() bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](e.cause)
	return ok && invalid.Reason == x509.Expired
}

// Error says who was there instead, and what that may mean.
func (e *PinError) Error() string {
	if e.OutsideValidity() {
		return "the server's certificate is not valid at the time that this machine's clock shows; set the clock: " + e.cause.Error()
	}
	text := fmt.Sprintf("this is not the pinned server: its chain ends with %s, issued by %q", e.Presented, e.Issuer)
	if e.cause != nil {
		text += ": " + e.cause.Error()
	}
	if e.pinned != "" {
		return text + "; the pin that was given is of " + e.pinned + ", and has to be of the CA's certificate"
	}
	return text + "; either the pin is of another server, or a proxy opens TLS on the way (let it pass this address untouched, or have the agent trust it with --proxy-ca), " +
		"or the server has another CA by now (join again with a new token, and --rejoin)"
}

// Unwrap is what the verification said.
func (e *PinError) Unwrap() error { return e.cause }

func verifyServer(chain []*x509.Certificate, now time.Time, pins []seal.Pin) error {
	if len(chain) == 0 {
		return &PinError{cause: fmt.Errorf("it showed no certificate")}
	}
	last := chain[len(chain)-1]
	refused := &PinError{Presented: seal.PinOf(last), Issuer: last.Issuer.CommonName}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	found := false
	for _, c := range chain {
		between.AddCert(c)
		if c.IsCA && slices.Contains(pins, seal.PinOf(c)) {
			roots.AddCert(c)
			found = true
		}
	}
	if !found {
		refused.pinned = mistaken(chain, pins)
		return refused
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		DNSName:       api.ServerName,
		Roots:         roots,
		Intermediates: between,
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		refused.cause = err
		return refused
	}
	return nil
}

// mistaken finds what a pin was taken of that is not of the CA's certificate.
func mistaken(chain []*x509.Certificate, pins []seal.Pin) string {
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
