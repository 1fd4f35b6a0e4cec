package blob

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
)

// Remote is a [Store] backed by a [Bucket]. Its object names match the file paths in a
// [Dir]. A blob is named after its SHA-256 hash, which is not known until all data has
// been written, so each blob is first written to a local temporary file.
type Remote struct {
	bucket  Bucket
	tempDir string
}

// NewRemote returns a Store in bucket that writes its temporary files to tempDir.
func NewRemote(bucket Bucket, tempDir string) *Remote { return &Remote{bucket, tempDir} }

// Create implements [Store].
func (r *Remote) Create(ctx context.Context, ns Namespace) (Writer, error) {
	temp, err := os.CreateTemp(r.tempDir, ".tmp-") // see durable.RemoveTempFiles
	if err != nil {
		return nil, fmt.Errorf("create blob: %w", err)
	}
	return &fileWriter{temp: temp, sum: sha256.New(), commit: func(d Descriptor) error {
		return r.bucket.Put(ctx, path.Join(string(ns), d.SHA256), temp, d.Size)
	}}, nil
}

// Open implements [Store].
func (r *Remote) Open(ctx context.Context, ns Namespace, d Descriptor) (io.ReadSeekCloser, error) {
	return openBlob(ctx, r.bucket, ns, d)
}

// Delete implements [Store].
func (r *Remote) Delete(ctx context.Context, ns Namespace, digest string) error {
	name, err := blobName(ns, digest)
	if err != nil {
		return err
	}
	return r.bucket.Delete(ctx, name)
}

// List implements [Store].
func (r *Remote) List(ctx context.Context, ns Namespace) (digests []string, err error) {
	objects, err := r.bucket.Sub(string(ns)).List(ctx, "")
	for _, o := range objects {
		if ValidDigest(o.Name) {
			digests = append(digests, o.Name)
		}
	}
	return digests, err
}
