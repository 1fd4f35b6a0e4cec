package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Files in the data directory.
const (
	serverCertFile = "server.pem"
	caCertFile     = "ca.crt" // the CA certificate alone, for curl --cacert

	// KeysFile holds the keys in the data directories and backups of the versions
	// that did not store them in the database. [Open] imports it.
	KeysFile = "keys.json"
	// importedKeysFile is the name of KeysFile after the import. A downgrade needs it,
	// until a rotation retires its keys.
	importedKeysFile = KeysFile + ".before-upgrade"
)

// Initialized reports whether the data directory dir has been used with a CA.
func Initialized(dir string) bool {
	return slices.ContainsFunc([]string{caCertFile, serverCertFile, KeysFile}, func(file string) bool {
		return exists(filepath.Join(dir, file))
	})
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

// ReadFile reads and validates the KeysFile in dir.
func ReadFile(dir string, now time.Time) (k *Keys, err error) {
	path := filepath.Join(dir, KeysFile)
	data, err := os.ReadFile(path)
	if err == nil {
		k, err = parseKeys(data, now)
	}
	switch {
	case err == nil:
		return k, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%s cannot be used by user %d: %w: change its owner to the user the server runs as",
			path, os.Geteuid(), err)
	}
	return nil, fmt.Errorf("%s cannot be used: %w: restore it from a backup; "+
		"it is never regenerated, because nodes would not trust new keys", path, err)
}

// retireKeysFile renames the KeysFile in dir, if there is one. The database must
// have keys.
func retireKeysFile(dir string) error {
	from, to := filepath.Join(dir, KeysFile), filepath.Join(dir, importedKeysFile)
	if !exists(from) {
		return nil
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	slog.Info("moved the fleet's keys to the database; the old file is needed only for a downgrade", "file", to)
	return durable.SyncDir(dir)
}

// removeRetiredKeysFile deletes the importedKeysFile in dir if the change from old to
// k retires the last of its keys. It never deletes the keys of another fleet.
func removeRetiredKeysFile(dir string, old, k *Keys) error {
	path := filepath.Join(dir, importedKeysFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	imported, err := parseKeys(data, k.since)
	if err != nil || !imported.sharesCA(old) || imported.sharesCA(k) {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

func (k *Keys) sharesCA(other *Keys) bool {
	return slices.ContainsFunc(k.State().CAs, func(ca *x509.Certificate) bool {
		return slices.ContainsFunc(other.State().CAs, ca.Equal)
	})
}
