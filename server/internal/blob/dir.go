package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

const tempSuffix = ".tmp" // marks blobs that are being written

var digestPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// ValidDigest reports whether s is a SHA-256 digest in lowercase hex.
func ValidDigest(s string) bool { return digestPattern.MatchString(s) }

// Dir is a [Store] in the named directory. Each blob is the file
// NAMESPACE/DIGEST. On a local disk, an open blob remains readable after it is
// deleted.
type Dir string

// Init creates the namespace directories and removes blobs that a previous
// process left unfinished. Call it before the first write, while no other
// process is writing.
func (d Dir) Init() error { return d.init(0) }

// InitShared is like [Dir.Init] for a directory that other servers may be writing
// to. It removes only the unfinished blobs that have not changed for an hour.
func (d Dir) InitShared() error { return d.init(time.Hour) }

func (d Dir) init(minIdle time.Duration) error {
	for _, ns := range namespaces {
		dir := d.namespaceDir(ns)
		if err := durable.EnsurePrivateDir(dir); err != nil {
			return err
		}
		err := removeIdle(dir, minIdle, func(name string) bool { return strings.HasSuffix(name, tempSuffix) })
		if err != nil {
			return fmt.Errorf("remove unfinished blobs: %w", err)
		}
	}
	return durable.SyncDir(string(d))
}

func (d Dir) namespaceDir(ns Namespace) string { return filepath.Join(string(d), string(ns)) }

// blobName returns the name of a blob in a [Bucket].
func blobName(ns Namespace, digest string) (string, error) {
	if !digestPattern.MatchString(digest) {
		return "", fmt.Errorf("invalid blob digest %q", digest)
	}
	return string(ns) + "/" + digest, nil
}

// Create implements [Store].
func (d Dir) Create(_ context.Context, ns Namespace) (Writer, error) {
	dir := d.namespaceDir(ns)
	temp, err := os.CreateTemp(dir, "*"+tempSuffix)
	if err != nil {
		return nil, fmt.Errorf("create blob: %w", err)
	}
	return &fileWriter{temp: temp, sum: sha256.New(), commit: func(d Descriptor) error {
		if err := errors.Join(temp.Sync(), temp.Close()); err != nil {
			return err
		}
		if err := durable.Rename(temp.Name(), filepath.Join(dir, d.SHA256)); err != nil {
			return err
		}
		return durable.SyncDir(dir)
	}}, nil
}

// Open implements [Store].
func (d Dir) Open(ctx context.Context, ns Namespace, want Descriptor) (io.ReadSeekCloser, error) {
	return openBlob(ctx, DirBucket(d), ns, want)
}

func openBlob(ctx context.Context, b Bucket, ns Namespace, want Descriptor) (io.ReadSeekCloser, error) {
	name, err := blobName(ns, want.SHA256)
	if err != nil {
		return nil, err
	}
	return OpenSized(ctx, b, name, want.Size)
}

// Delete implements [Store].
func (d Dir) Delete(ctx context.Context, ns Namespace, digest string) error {
	name, err := blobName(ns, digest)
	if err != nil {
		return err
	}
	return DirBucket(d).DeleteAll(ctx, name)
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

// fileWriter writes a blob to a temporary file.
type fileWriter struct {
	temp   *os.File
	commit func(Descriptor) error // stores the file; may close and rename it
	sum    hash.Hash
	size   int64
}

// Write implements [Writer].
func (w *fileWriter) Write(p []byte) (int, error) {
	n, err := w.temp.Write(p)
	w.sum.Write(p[:n])
	w.size += int64(n)
	return n, err
}

// Commit implements [Writer].
func (w *fileWriter) Commit() (Descriptor, error) {
	d := Descriptor{SHA256: hex.EncodeToString(w.sum.Sum(nil)), Size: w.size}
	if err := w.commit(d); err != nil {
		return Descriptor{}, fmt.Errorf("commit blob: %w", err)
	}
	return d, nil
}

// Close implements [Writer].
func (w *fileWriter) Close() error {
	w.temp.Close() // Commit may have closed it
	return ignoreNotExist(os.Remove(w.temp.Name()))
}
