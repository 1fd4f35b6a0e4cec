package file

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// partialSuffix marks a download that is incomplete or not yet verified.
const partialSuffix = ".partial"

// A Source supplies the content of uploaded files. [Client] implements it.
type Source interface {
	// Open returns the content of a file starting at the given byte offset.
	Open(ctx context.Context, id string, offset int64) (io.ReadCloser, error)
}

// A Cache stores each app's archives as APP/SHA256, so that its containers and
// processes can be recreated while the server is unreachable. Encrypted archives
// stay encrypted.
//
// It is safe for concurrent use, except that Fetch must not overlap with a
// Prune of the same app or with another Fetch of the same app and archive.
type Cache struct {
	dir    string
	source Source
}

// NewCache returns a Cache in dir, which is created on first use.
func NewCache(dir string, source Source) *Cache { return &Cache{dir: dir, source: source} }

func (c *Cache) path(app string, a api.Archive) (string, error) {
	sum, err := hex.DecodeString(a.SHA256)
	if err != nil || len(sum) != sha256.Size || !api.ValidName(app) {
		return "", fmt.Errorf("invalid app name %q or archive checksum %q", app, a.SHA256)
	}
	return filepath.Join(c.dir, app, a.SHA256), nil
}

// Fetch downloads and verifies an archive, unless an intact copy is cached. It
// retries network errors until ctx is done. A later call resumes an interrupted
// download.
func (c *Cache) Fetch(ctx context.Context, app string, a api.Archive) error {
	path, err := c.path(app, a)
	if err != nil {
		return err
	}
	if err := Download(ctx, c.source, a, path); err != nil {
		return fmt.Errorf("download archive %s: %w", a.FileID, err)
	}
	return nil
}

// Download is like [Cache.Fetch], but stores the file at path.
func Download(ctx context.Context, source Source, a api.Archive, path string) error {
	if cached, err := openVerified(path, a); err == nil {
		return cached.Close()
	}
	_, statErr := os.Stat(path + partialSuffix)
	err := fetch(ctx, source, path, a)
	if statErr == nil && errors.Is(err, errChecksum) {
		err = fetch(ctx, source, path, a) // a power failure may have damaged the earlier part
	}
	return err
}

// PartialSize returns the number of bytes that an interrupted [Download] to path has
// received.
func PartialSize(path string) int64 {
	info, err := os.Stat(path + partialSuffix)
	if err != nil {
		return 0
	}
	return info.Size()
}

func fetch(ctx context.Context, source Source, path string, a api.Archive) error {
	dir, partial := filepath.Dir(path), path+partialSuffix
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := downloadTo(ctx, source, a, partial); err != nil {
		if ctx.Err() == nil { // the failure is permanent, so there is nothing to resume
			err = errors.Join(err, os.RemoveAll(partial))
		}
		return err
	}
	if err := durable.Rename(partial, path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// Open verifies a cached archive and returns its content, without contacting
// the server. The key is the age private key of an encrypted archive, or empty.
// The error wraps fs.ErrNotExist if the archive has not been fetched.
func (c *Cache) Open(app string, a api.Archive, key string) (io.ReadCloser, error) {
	path, err := c.path(app, a)
	if err != nil {
		return nil, err
	}
	file, err := openVerified(path, a)
	if err != nil {
		return nil, fmt.Errorf("open cached archive %s: %w; deploy the app again", a.FileID, err)
	}
	if key == "" {
		return file, nil
	}
	plaintext, err := decrypt(file, key)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("decrypt archive %s: %w", a.FileID, err), file.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{plaintext, file}, nil
}

func decrypt(r io.Reader, key string) (io.Reader, error) {
	identity, err := age.ParseX25519Identity(key)
	if err != nil {
		return nil, errors.New("invalid key") // the parser's error may quote part of it
	}
	return age.Decrypt(r, identity)
}

// Prune deletes an app's archives and partial downloads, except those in keep.
func (c *Cache) Prune(app string, keep []api.Archive) error {
	if !api.ValidName(app) {
		return fmt.Errorf("invalid app name %q", app)
	}
	names := map[string]bool{}
	for _, a := range keep {
		names[a.SHA256], names[a.SHA256+partialSuffix] = true, true
	}
	if err := disk.Prune(filepath.Join(c.dir, app), names); err != nil {
		return fmt.Errorf("prune cached archives: %w", err)
	}
	return nil
}

var errChecksum = errors.New("checksum mismatch")

func openVerified(path string, a api.Archive) (*os.File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := verify(file, a); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// verify checks the content of file without changing its offset.
func verify(file *os.File, a api.Archive) error {
	sum := sha256.New()
	// The extra byte detects a file that is too long.
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, a.SizeBytes+1)); err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != a.SHA256 {
		return fmt.Errorf("%w (got sha256 %s, want %s)", errChecksum, got, a.SHA256)
	}
	return nil
}
