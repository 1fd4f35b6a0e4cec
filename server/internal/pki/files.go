package pki

import (
	"bytes"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Files in the data directory.
const (
	serverCertFile = "server.pem"
	caCertFile     = "ca.crt" // the CA certificate alone, for curl --cacert
)

// Initialized reports whether the data directory dir has been used with a CA.
func Initialized(dir string) bool {
	return exists(filepath.Join(dir, caCertFile)) || exists(filepath.Join(dir, serverCertFile))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// WriteCACert writes the newest CA certificate to the data directory dir, unless
// it is already there.
func (k *Keys) WriteCACert(dir string) error {
	path, want := filepath.Join(dir, caCertFile), []byte(seal.EncodeCertificate(k.State().CAs[0]))
	if got, err := os.ReadFile(path); err == nil && bytes.Equal(got, want) {
		return nil
	}
	return durable.Write(path, want, 0o644)
}
