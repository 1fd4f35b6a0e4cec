// Package blob stores bulk data, addressed by its SHA-256 digest. It holds only
// content: the package that owns a namespace records in the database which blobs
// exist and why, and deletes those that it no longer needs.
//
// It also provides [Bucket], which stores objects by name in a directory or in S3.
package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
)

// Namespace separates the blobs of different owners.
type Namespace string

// Files holds uploads: mounted files, and the archives of apps that run without
// containers.
const Files Namespace = "files"

// Releases holds agent binaries. Backups of the server leave them out.
const Releases Namespace = "releases"

// namespaces lists every Namespace.
var namespaces = []Namespace{Files, Releases}

// ErrCorrupt reports that a blob is missing or does not match its [Descriptor].
// It is never returned for a failure that may be temporary.
var ErrCorrupt = errors.New("blob is missing or corrupt")

// Descriptor identifies the content of a blob.
type Descriptor struct {
	SHA256 string // in lowercase hex
	Size   int64  // in bytes
}

// Store is a storage backend. Implementations are safe for concurrent use.
type Store interface {
	// Create starts a new blob. The caller must close the writer.
	Create(ctx context.Context, ns Namespace) (Writer, error)
	// Open opens a blob. It returns [ErrCorrupt] if the blob is missing or has
	// the wrong size. Use [OpenVerified] to check the digest too.
	Open(ctx context.Context, ns Namespace, d Descriptor) (io.ReadSeekCloser, error)
	// Delete deletes the blob with the given digest, if there is one.
	Delete(ctx context.Context, ns Namespace, sha256 string) error
	// List returns the digests of all committed blobs.
	List(ctx context.Context, ns Namespace) ([]string, error)
}

// Writer receives the content of a new blob.
type Writer interface {
	io.Writer
	// Commit stores the blob atomically and durably. It overwrites a blob with
	// the same digest, which repairs that blob if it was corrupt.
	Commit() (Descriptor, error)
	// Close discards the content unless it was committed.
	Close() error
}

// OpenVerified is like [Store.Open], but first reads the whole blob and returns
// [ErrCorrupt] if it has the wrong digest.
func OpenVerified(ctx context.Context, s Store, ns Namespace, d Descriptor) (io.ReadSeekCloser, error) {
	content, err := s.Open(ctx, ns, d)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, content); err == nil {
		_, err = content.Seek(0, io.SeekStart)
	}
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != d.SHA256 {
		err = fmt.Errorf("%w: %s/%s has the wrong digest", ErrCorrupt, ns, d.SHA256)
	}
	if err != nil {
		return nil, errors.Join(err, content.Close())
	}
	return content, nil
}
