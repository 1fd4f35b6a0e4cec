package backup

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// unpackError reports a failure to unpack a backup as a storage outage, a full
// disk or a corrupt backup.
func unpackError(cause error) error {
	if errors.Is(cause, api.Unavailable) {
		return cause
	}
	if store.IsDiskFull(cause) {
		return api.Errorf(api.StorageFull,
			"not enough disk space to unpack the backup; nothing was changed").WithCause(cause)
	}
	return api.Errorf(api.Invalid,
		"the backup is corrupt or truncated (%v): use a different backup; nothing was changed", cause).WithCause(cause)
}

// uploadNamePattern matches the archive entry of an upload.
var uploadNamePattern = regexp.MustCompile(`^` + uploadsDir + `/[0-9a-f]{64}$`)

// unpack extracts a backup into the empty directory dir, verifies it against
// its manifest and syncs it to disk.
func unpack(r io.Reader, passphrase, dir string) (m Manifest, err error) {
	plaintext, err := decrypt(r, passphrase)
	if err != nil {
		return m, err
	}
	if err := os.Mkdir(filepath.Join(dir, uploadsDir), 0o700); err != nil {
		return m, fmt.Errorf("unpack the backup: %w", err)
	}
	gz, err := gzip.NewReader(plaintext)
	if err != nil {
		return m, unpackError(err)
	}
	tr, hashes := tar.NewReader(gz), map[string]string{}
	for {
		header, err := tr.Next()
		if err != nil {
			return m, unpackError(err) // includes io.EOF: the manifest is missing
		}
		if header.Name == manifestFile {
			break
		}
		if header.Name != DatabaseFile && header.Name != SecretKeyFile && !uploadNamePattern.MatchString(header.Name) {
			return m, api.Errorf(api.Invalid,
				"the backup contains unknown entry %q: restore it with the version that wrote it", header.Name)
		}
		if hashes[header.Name], err = extractFile(filepath.Join(dir, header.Name), tr); err != nil {
			return m, err
		}
	}
	if err := json.NewDecoder(tr).Decode(&m); err != nil {
		return m, unpackError(err)
	}
	if _, err := tr.Next(); !errors.Is(err, io.EOF) {
		return m, unpackError(errors.New("unexpected data after the manifest"))
	}
	if n, err := io.Copy(io.Discard, gz); err != nil || n > 0 { // reading to EOF verifies the checksums
		return m, unpackError(fmt.Errorf("invalid archive trailer (%d extra bytes): %w", n, cmp.Or(err, io.EOF)))
	}
	if m.Format > formatVersion {
		return m, api.Errorf(api.Invalid,
			"backup format %d is newer than supported format %d: restore it with version %s",
			m.Format, formatVersion, m.Version)
	}
	if !maps.Equal(hashes, m.SHA256) || hashes[DatabaseFile] == "" || hashes[SecretKeyFile] == "" {
		return m, unpackError(errors.New("contents do not match the manifest"))
	}
	return m, errors.Join(durable.SyncDir(filepath.Join(dir, uploadsDir)), durable.SyncDir(dir))
}

// extractFile copies src to a new file and returns its hex SHA-256 hash.
func extractFile(path string, src io.Reader) (hash string, err error) {
	dst, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", fmt.Errorf("unpack the backup: %w", err)
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(dst, sum), src)
	_, isLocalErr := errors.AsType[*os.PathError](err) // other errors come from reading the backup
	if err == nil {
		err, isLocalErr = dst.Sync(), true
	}
	if err = errors.Join(err, dst.Close()); err == nil {
		return hex.EncodeToString(sum.Sum(nil)), nil
	}
	if isLocalErr && !store.IsDiskFull(err) {
		return "", fmt.Errorf("unpack the backup: %w", err)
	}
	return "", unpackError(err)
}
