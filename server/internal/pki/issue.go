package pki

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/beckon-fleet/beckon/api/seal"
)

const (
	caYears       = 20
	serverCertTTL = 365 * 24 * time.Hour
	// backdate is generous so that a machine whose clock is slow, or not yet
	// synchronized after boot, still accepts the server's certificates.
	backdate = 24 * time.Hour
)

func newCA(now time.Time) (b bundle, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return b, fmt.Errorf("generate CA key: %w", err)
	}
	var name [4]byte // distinguishes the CAs of different fleets
	rand.Read(name[:])
	template := caTemplate(pkix.Name{CommonName: "Beckon CA " + hex.EncodeToString(name[:])}, now)
	cert, err := createCertificate(template, template, key.Public(), key)
	return bundle{key, cert}, err
}

// caTemplate returns a CA certificate template. The path length of 1 allows the
// cross-signing used during a rotation.
func caTemplate(name pkix.Name, now time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:               name,
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.AddDate(caYears, 0, 0),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLen:            1,
	}
}

// checkCA verifies that b has the form that newCA produces.
func checkCA(b bundle) error {
	key, ok := b.key.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return errors.New("key is not ECDSA P-256")
	}
	if !b.cert.IsCA {
		return errors.New("certificate is not a CA certificate")
	}
	if err := b.cert.CheckSignatureFrom(b.cert); err != nil {
		return fmt.Errorf("certificate is not self-signed: %w", err)
	}
	return nil
}

func (k keySet) newSigningKey(now time.Time) (b bundle, err error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return b, fmt.Errorf("generate signing key: %w", err)
	}
	cert, err := k.certifySigner(key.Public(), now)
	return bundle{key, cert}, err
}

// certifySigner issues a certificate for a signing key. Its only extended key
// usage is critical and unique to Beckon, so it is not valid for anything else.
func (k keySet) certifySigner(key any, now time.Time) (*x509.Certificate, error) {
	usage, err := asn1.Marshal([]asn1.ObjectIdentifier{seal.SignerUsage})
	if err != nil {
		return nil, fmt.Errorf("encode usage: %w", err)
	}
	return k.issue(&x509.Certificate{
		Subject:         pkix.Name{CommonName: "Beckon signing"},
		NotBefore:       now.Add(-backdate),
		NotAfter:        k.ca.cert.NotAfter,
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Critical: true, Value: usage}},
	}, now, key)
}

// issue signs a certificate, capping its expiry at that of the CA.
func (k keySet) issue(template *x509.Certificate, now time.Time, key any) (*x509.Certificate, error) {
	ca := k.ca.cert
	if !now.Before(ca.NotAfter) {
		return nil, fmt.Errorf("issue certificate: the CA expired at %s: check this machine's clock",
			ca.NotAfter.Format(time.RFC3339))
	}
	if template.NotAfter.After(ca.NotAfter) {
		template.NotAfter = ca.NotAfter
	}
	template.KeyUsage |= x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	return createCertificate(template, ca, key, k.ca.key)
}

func createCertificate(template, parent *x509.Certificate, key, signer any) (cert *x509.Certificate, err error) {
	if template.SerialNumber, err = newSerial(); err != nil {
		return nil, fmt.Errorf("generate serial number: %w", err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, signer)
	if err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}

// newSerial returns a random, positive 127-bit serial number.
func newSerial() (*big.Int, error) {
	one := big.NewInt(1)
	limit := new(big.Int).Sub(new(big.Int).Lsh(one, 127), one)
	n, err := rand.Int(rand.Reader, limit)
	if err != nil {
		return nil, err
	}
	return n.Add(n, one), nil
}
