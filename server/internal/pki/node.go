package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// NodeCertificate issues a client certificate for nodeID and returns it both
// PEM-encoded and parsed. Only the public key is taken from the CSR. The issuer is
// the CA whose fingerprint is pin, or the current CA if there is no such CA. A bad
// CSR yields [api.CSRInvalid].
func (a *Authority) NodeCertificate(
	nodeID, csrPEM string, pin seal.Pin,
) (certPEM string, c *x509.Certificate, err error) {
	key, err := CSRPublicKey(csrPEM)
	if err != nil {
		return "", nil, err
	}
	keys, now := a.keys.Load(), a.clock()
	issuer := keys.current
	if keys.next != nil && pin == seal.PinOf(keys.next.ca.cert) {
		issuer = *keys.next
	}
	c, err = issuer.issue(&x509.Certificate{
		Subject:     pkix.Name{CommonName: nodeID},
		NotBefore:   now.Add(-api.CertificateBackdate),
		NotAfter:    now.Add(api.CertificateTTL),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, now, key)
	if err != nil {
		return "", nil, err
	}
	return seal.EncodeCertificate(c), c, nil
}

// CSRPublicKey verifies the signature of a PEM-encoded CSR and returns its Ed25519
// public key. A bad CSR yields [api.CSRInvalid].
func CSRPublicKey(csrPEM string) (ed25519.PublicKey, error) {
	block, rest := pem.Decode([]byte(csrPEM))
	if block == nil || block.Type != "CERTIFICATE REQUEST" || len(bytes.TrimSpace(rest)) > 0 {
		return nil, api.Errorf(api.CSRInvalid, "csr: must be exactly one PEM certificate request")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, api.Errorf(api.CSRInvalid, "csr: malformed certificate request").WithCause(err)
	}
	key, ok := csr.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, api.Errorf(api.CSRInvalid, "csr: key type is %s, but must be Ed25519", csr.PublicKeyAlgorithm)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, api.Errorf(api.CSRInvalid, "csr: invalid signature").WithCause(err)
	}
	return key, nil
}
