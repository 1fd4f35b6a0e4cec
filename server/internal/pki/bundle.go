package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// bundle is a private key and its certificate.
type bundle struct {
	key  crypto.Signer
	cert *x509.Certificate
}

// encodePEM returns the key followed by the certificate.
func (b bundle) encodePEM() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(b.key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return append(
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: b.cert.Raw})...), nil
}

func (b bundle) write(path string) error {
	text, err := b.encodePEM()
	if err != nil {
		return err
	}
	return durable.Write(path, text, 0o600)
}

// readBundle reads a PEM file that must contain exactly one private key and its
// certificate.
func readBundle(path string) (b bundle, err error) {
	text, err := durable.ReadPrivate(path)
	if err != nil {
		return b, err
	}
	if b, err = parseBundle(text); err != nil {
		return bundle{}, fmt.Errorf("file is corrupt: %w", err)
	}
	return b, nil
}

func parseBundle(data []byte) (b bundle, err error) {
	for len(bytes.TrimSpace(data)) > 0 {
		block, rest := pem.Decode(data)
		switch {
		case block == nil:
			return b, errors.New("invalid PEM data")
		case block.Type == "PRIVATE KEY" && b.key == nil:
			b.key, err = parseKey(block.Bytes)
		case block.Type == "CERTIFICATE" && b.cert == nil:
			b.cert, err = x509.ParseCertificate(block.Bytes)
		default:
			err = fmt.Errorf("unexpected PEM block %s", block.Type)
		}
		if err != nil {
			return b, err
		}
		data = rest
	}
	if b.key == nil || b.cert == nil {
		return b, errors.New("missing private key or certificate")
	}
	public, ok := b.key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(b.cert.PublicKey) {
		return b, errors.New("private key does not match certificate")
	}
	return b, nil
}

func parseKey(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("key type %T cannot sign", key)
	}
	return signer, nil
}
