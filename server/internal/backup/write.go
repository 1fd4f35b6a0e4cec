package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// tempPrefix marks files that the next server start removes after a crash.
const tempPrefix = ".tmp-"

// Source is the server to back up. It may be running.
type Source struct {
	Store         *store.Store
	Blobs         blob.Store
	Registry      blob.Bucket // only checked for content, never backed up; nil if empty
	Dir           string      // data directory
	SecretKeyPath string      // path of the secret key file
	Version       string
	Clock         func() time.Time
}

// entry is one file in a backup. Files are opened up front, so on a local disk
// they remain readable even if the server deletes them. With other storage, such a
// deletion fails the backup.
type entry struct {
	name    string
	size    int64
	content io.Reader
}

// Write writes a backup to w, encrypted unless passphrase is empty. It writes
// nothing until all inputs have been opened and verified.
func (s Source) Write(ctx context.Context, w io.Writer, passphrase string) (m Manifest, err error) {
	m, entries, openFiles, err := s.collect(ctx)
	// Retry, because a concurrent secret key rotation can cause a failure.
	for attempt := 1; err != nil && attempt < 3 && ctx.Err() == nil; attempt++ {
		closeAll(openFiles)
		m, entries, openFiles, err = s.collect(ctx)
	}
	defer closeAll(openFiles)
	if err != nil {
		return m, err
	}
	encrypted, err := encrypt(w, passphrase)
	if err != nil {
		return m, err
	}
	gz, err := gzip.NewWriterLevel(encrypted, gzip.BestSpeed) // uploads are already compressed
	if err != nil {
		return m, err
	}
	tw := tar.NewWriter(gz)
	for _, e := range entries {
		if m.SHA256[e.name], err = e.write(tw, m.At); err != nil {
			return m, fmt.Errorf("write %s into the backup: %w", e.name, err)
		}
	}
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return m, fmt.Errorf("encode manifest: %w", err)
	}
	if _, err = entryFromBytes(manifestFile, data).write(tw, m.At); err == nil {
		err = errors.Join(tw.Close(), gz.Close(), encrypted.Close())
	}
	if err != nil {
		return m, fmt.Errorf("finish backup: %w", err)
	}
	fault.CrashPoint(string(crashFinished))
	return m, nil
}

func closeAll(openFiles []io.Closer) {
	for _, f := range openFiles {
		f.Close() // read-only
	}
}

func entryFromBytes(name string, data []byte) entry {
	return entry{name, int64(len(data)), bytes.NewReader(data)}
}

func (e entry) write(tw *tar.Writer, at time.Time) (hash string, err error) {
	if err := tw.WriteHeader(&tar.Header{Name: e.name, Mode: 0o600, Size: e.size, ModTime: at}); err != nil {
		return "", err
	}
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(tw, sum), e.content); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// collect opens everything that goes into the backup. The caller must close
// openFiles, even on error.
func (s Source) collect(ctx context.Context) (m Manifest, entries []entry, openFiles []io.Closer, err error) {
	m = Manifest{
		Format:  formatVersion,
		Version: s.Version,
		At:      s.Clock().UTC().Truncate(time.Millisecond),
		SHA256:  map[string]string{},

		OmittedImages: s.Registry != nil && registry.HasContent(ctx, s.Registry),
	}
	var uploads []api.File
	var secretKeys []byte
	database, err := s.snapshot(ctx, &m, func(tx *store.Tx) error {
		if uploads, err = file.All(tx); err != nil {
			return err
		}
		if secretKeys, _, err = vault.Verify(tx, s.SecretKeyPath); err != nil {
			return err
		}
		if m.OmittedCopies, err = transfer.CountStored(tx); err != nil {
			return err
		}
		agents, err := release.All(tx)
		if err != nil {
			return err
		}
		m.OmittedAgentBinaries = len(agents)
		keys, err := pki.Read(tx, vault.Existing(s.SecretKeyPath))
		if err != nil {
			return err
		}
		m.CA = string(seal.PinOf(keys.State().CAs[0]))
		m.Audit, err = audit.LastEntry(tx)
		return err
	})
	if err != nil {
		return m, nil, nil, err
	}
	openFiles = append(openFiles, database)
	info, err := database.Stat()
	if err != nil {
		return m, nil, openFiles, fmt.Errorf("read the snapshot: %w", err)
	}
	entries = []entry{{DatabaseFile, info.Size(), database}, entryFromBytes(SecretKeyFile, secretKeys)}
	for _, f := range uploads {
		content, err := blob.OpenVerified(ctx, s.Blobs, blob.Files, file.Descriptor(f))
		switch {
		case err == nil:
			openFiles = append(openFiles, content)
			entries = append(entries, entry{uploadsDir + "/" + f.SHA256, f.SizeBytes, content})
		case s.isDeleted(ctx, f):
			m.DeletedUploads = append(m.DeletedUploads, f.ID)
		case errors.Is(err, blob.ErrCorrupt):
			m.DamagedUploads = append(m.DamagedUploads, f.ID)
		default:
			return m, nil, openFiles, fmt.Errorf("read uploaded file %s: %w", f.ID, err)
		}
	}
	return m, entries, openFiles, nil
}

// snapshot copies the database to a temporary file and unlinks it, so the copy
// does not outlive the process.
func (s Source) snapshot(ctx context.Context, m *Manifest, read func(*store.Tx) error) (*os.File, error) {
	temp, err := os.CreateTemp(s.Dir, tempPrefix)
	if err != nil {
		return nil, fmt.Errorf("create snapshot file: %w", err)
	}
	defer os.Remove(temp.Name())
	m.Contents, err = s.Store.Snapshot(ctx, temp.Name(), read)
	if err != nil {
		return nil, errors.Join(err, temp.Close())
	}
	fault.CrashPoint(string(crashCopied))
	return temp, nil
}

// VerifyUploads checks every upload. It returns the number that are intact and
// the IDs of those that are corrupt or missing.
func (s Source) VerifyUploads(ctx context.Context) (intact int, corrupt []string, err error) {
	var all []api.File
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		all, err = file.All(tx)
		return err
	})
	for _, f := range all {
		content, err := blob.OpenVerified(ctx, s.Blobs, blob.Files, file.Descriptor(f))
		switch {
		case err == nil:
			intact++
			content.Close() // read-only
		case errors.Is(err, api.Unavailable):
			return 0, nil, err
		case !s.isDeleted(ctx, f):
			corrupt = append(corrupt, f.ID)
		}
	}
	return intact, corrupt, err
}

// isDeleted reports whether f has been deleted from the database.
func (s Source) isDeleted(ctx context.Context, f api.File) (deleted bool) {
	err := s.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) = 0 FROM files WHERE id = $1`, f.ID).Scan(&deleted)
	})
	return err == nil && deleted
}
