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
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Source is a server, which may be at work.
type Source struct {
	Store   *store.Store
	Dir     string // its data folder
	Secrets string // the file with the keys of the secrets in the database
	Version string
	Clock   func() time.Time
}

// part is a file of a backup. Those that are open stay whole, though the server
// removes them meanwhile.
type part struct {
	name    string
	size    int64
	content io.Reader
}

// Write writes a backup to w. Nothing is written before all is there that it is
// to hold.
func (s Source) Write(ctx context.Context, w io.Writer, passphrase string) (m Manifest, err error) {
	m, parts, open, err := s.gather(ctx)
	for try := 1; err != nil && try < 3 && ctx.Err() == nil; try++ { // the key of the secrets may have been changed meanwhile
		closeAll(open)
		m, parts, open, err = s.gather(ctx)
	}
	defer closeAll(open)
	if err != nil {
		return m, err
	}
	sealed, err := encrypt(w, passphrase)
	if err != nil {
		return m, err
	}
	zipped, err := gzip.NewWriterLevel(sealed, gzip.BestSpeed) // most of it is compressed already
	if err != nil {
		return m, err
	}
	out := tar.NewWriter(zipped)
	for _, p := range parts {
		if m.SHA256[p.name], err = p.write(out, m.At); err != nil {
			return m, fmt.Errorf("write %s into the backup: %w", p.name, err)
		}
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return m, fmt.Errorf("encode manifest: %w", err)
	}
	if _, err = inMemory(manifest, text).write(out, m.At); err == nil {
		err = errors.Join(out.Close(), zipped.Close(), sealed.Close())
	}
	if err != nil {
		return m, fmt.Errorf("write the end of the backup: %w", err)
	}
	fault.At(string(finished))
	return m, nil
}

func closeAll(open []*os.File) {
	for _, f := range open {
		f.Close() // it was only read
	}
}

func inMemory(name string, text []byte) part {
	return part{name, int64(len(text)), bytes.NewReader(text)}
}

func (p part) write(to *tar.Writer, at time.Time) (hash string, err error) {
	if err := to.WriteHeader(&tar.Header{Name: p.name, Mode: 0o600, Size: p.size, ModTime: at}); err != nil {
		return "", err
	}
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, sum), p.content); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// gather opens all that a backup is to hold. The caller closes what is open, also
// after an error.
func (s Source) gather(ctx context.Context) (m Manifest, parts []part, open []*os.File, err error) {
	m = Manifest{Format: format, Version: s.Version, At: s.Clock().UTC().Truncate(time.Millisecond), SHA256: map[string]string{}}
	var uploaded []api.File
	var secretKeys []byte
	database, err := s.snapshot(ctx, &m, func(tx *store.Tx) error {
		if uploaded, err = file.All(tx); err != nil {
			return err
		}
		if secretKeys, _, err = secret.VerifyKeys(tx, s.Secrets); err != nil {
			return err
		}
		m.Audit, _, err = audit.LastEntry(tx)
		return err
	})
	if err != nil {
		return m, nil, nil, err
	}
	open = append(open, database)
	info, err := database.Stat()
	if err != nil {
		return m, nil, open, fmt.Errorf("read the snapshot: %w", err)
	}
	text, state, err := pki.Read(s.Dir, s.Clock)
	if err != nil {
		return m, nil, open, err
	}
	m.CA = string(seal.PinOf(state.CAs[0]))
	parts = []part{{DatabaseFile, info.Size(), database}, inMemory(keys, text)}
	if len(secretKeys) > 0 {
		parts = append(parts, inMemory(SecretKeyFile, secretKeys))
	}
	for _, f := range uploaded {
		content, err := s.open(f)
		switch {
		case err == nil:
			open = append(open, content)
			parts = append(parts, part{UploadsDir + "/" + f.SHA256, f.SizeBytes, content})
		case s.removed(ctx, f):
			m.Removed = append(m.Removed, f.ID)
		case errors.Is(err, errDamaged), errors.Is(err, os.ErrNotExist):
			m.Damaged = append(m.Damaged, f.ID)
		default:
			return m, nil, open, fmt.Errorf("read uploaded file %s: %w", f.ID, err)
		}
	}
	return m, parts, open, nil
}

// snapshot is a copy of the database, which has no name any more: however this
// process ends, nothing of it stays on the disk.
func (s Source) snapshot(ctx context.Context, m *Manifest, also func(*store.Tx) error) (*os.File, error) {
	temp, err := os.CreateTemp(s.Dir, ".tmp-") // the server's next start removes it after a kill
	if err != nil {
		return nil, fmt.Errorf("make room for a snapshot: %w", err)
	}
	defer os.Remove(temp.Name())
	m.Contents, err = s.Store.Snapshot(ctx, temp.Name(), also)
	if err != nil {
		return nil, errors.Join(err, temp.Close())
	}
	fault.At(string(copied))
	return temp, nil
}

var errDamaged = errors.New("its content is not what its name says")

// open opens an uploaded file that is whole.
func (s Source) open(f api.File) (*os.File, error) {
	content, err := os.Open(filepath.Join(s.Dir, UploadsDir, f.SHA256))
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, content); err == nil {
		_, err = content.Seek(0, io.SeekStart)
	}
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != f.SHA256 {
		err = errDamaged
	}
	if err != nil {
		return nil, errors.Join(err, content.Close())
	}
	return content, nil
}

// VerifyUploads reads all uploaded files, and says how many are whole, and which are not.
func (s Source) VerifyUploads(ctx context.Context) (whole int, damaged []string, err error) {
	var all []api.File
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		all, err = file.All(tx)
		return err
	})
	for _, f := range all {
		content, err := s.open(f)
		switch {
		case err == nil:
			whole++
			content.Close() // it was only read
		case !s.removed(ctx, f):
			damaged = append(damaged, f.ID)
		}
	}
	return whole, damaged, err
}

// removed reports whether the server has no such file any more.
func (s Source) removed(ctx context.Context, f api.File) (gone bool) {
	err := s.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) = 0 FROM files WHERE id = $1`, f.ID).Scan(&gone)
	})
	return err == nil && gone
}
