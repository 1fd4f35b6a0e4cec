package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/beckon-fleet/beckon/internal/durable"
)

const tempPattern = "*.tmp" // matches blobs that are being written

var digestPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// ValidDigest reports whether s is a SHA-256 digest in lowercase hex.
func ValidDigest(s string) bool { return digestPattern.MatchString(s) }

// Dir is a [Store] in the named directory. Each blob is the file
// NAMESPACE/DIGEST. An open blob remains readable after it is deleted.
type Dir string

// Init creates the namespace directories and removes blobs that a previous
// process left unfinished. Call it before the first write, while no other
// process is writing.
func (d Dir) Init() error {
	for _, ns := range namespaces {
		dir := d.namespaceDir(ns)
		if err := durable.EnsurePrivateDir(dir); err != nil {
			return err
		}
		unfinished, err := fs.Glob(os.DirFS(dir), tempPattern)
		for _, name := range unfinished {
			err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
		}
		if err != nil {
			return fmt.Errorf("remove unfinished blobs: %w", err)
		}
	}
	return durable.SyncDir(string(d))
}

func (d Dir) namespaceDir(ns Namespace) string { return filepath.Join(string(d), string(ns)) }

func (d Dir) path(ns Namespace, digest string) (string, error) {
	if !digestPattern.MatchString(digest) {
		return "", fmt.Errorf("invalid blob digest %q", digest)
	}
	return filepath.Join(d.namespaceDir(ns), digest), nil
}

// Create implements [Store].
func (d Dir) Create(_ context.Context, ns Namespace) (Writer, error) {
	temp, err := os.CreateTemp(d.namespaceDir(ns), tempPattern)
	if err != nil {
		return nil, fmt.Errorf("create blob: %w", err)
	}
	return &dirWriter{temp: temp, sum: sha256.New()}, nil
}

// Open implements [Store].
func (d Dir) Open(_ context.Context, ns Namespace, want Descriptor) (io.ReadSeekCloser, error) {
	path, err := d.path(ns, want.SHA256)
	if err != nil {
		return nil, err
	}
	content, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return nil, err
	}
	info, err := content.Stat()
	if err == nil && (!info.Mode().IsRegular() || info.Size() != want.Size) {
		err = fmt.Errorf("%w: %s is not a file of %d bytes", ErrCorrupt, path, want.Size)
	}
	if err != nil {
		return nil, errors.Join(err, content.Close())
	}
	return content, nil
}

// Delete implements [Store].
func (d Dir) Delete(_ context.Context, ns Namespace, digest string) error {
	path, err := d.path(ns, digest)
	if err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// List implements [Store].
func (d Dir) List(_ context.Context, ns Namespace) (digests []string, err error) {
	entries, err := os.ReadDir(d.namespaceDir(ns))
	if err != nil {
		return nil, fmt.Errorf("list blobs: %w", err)
	}
	for _, e := range entries {
		if digestPattern.MatchString(e.Name()) {
			digests = append(digests, e.Name())
		}
	}
	return digests, nil
}

// dirWriter writes a blob to a temporary file in its namespace directory.
type dirWriter struct {
	temp    *os.File
	sum     hash.Hash
	size    int64
	renamed bool
}

// Write implements [Writer].
func (w *dirWriter) Write(p []byte) (int, error) {
	n, err := w.temp.Write(p)
	w.sum.Write(p[:n])
	w.size += int64(n)
	return n, err
}

// Commit implements [Writer].
func (w *dirWriter) Commit() (Descriptor, error) {
	d := Descriptor{SHA256: hex.EncodeToString(w.sum.Sum(nil)), Size: w.size}
	dir := filepath.Dir(w.temp.Name())
	err := errors.Join(w.temp.Sync(), w.temp.Close())
	if err == nil {
		err = durable.Rename(w.temp.Name(), filepath.Join(dir, d.SHA256))
	}
	if err != nil {
		return Descriptor{}, fmt.Errorf("commit blob: %w", err)
	}
	w.renamed = true
	return d, durable.SyncDir(dir)
}

// Close implements [Writer].
func (w *dirWriter) Close() error {
	if w.renamed {
		return nil
	}
	w.temp.Close() // a failed Commit has already closed it
	return os.Remove(w.temp.Name())
}
