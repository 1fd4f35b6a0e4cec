package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/beckon-fleet/beckon/api"
)

// progressInterval is the time between progress messages about a blob.
const progressInterval = 5 * time.Second

// copyBlobs copies the configuration and layers of an image manifest.
func (a *attempt) copyBlobs(ctx context.Context, content []byte) error {
	var manifest v1.Manifest
	if json.Unmarshal(content, &manifest) != nil {
		return errUnsupported
	}
	for _, blob := range append([]v1.Descriptor{manifest.Config}, manifest.Layers...) {
		if len(blob.URLs) > 0 || !api.ValidDigest(blob.Digest.String()) {
			return errUnsupported
		}
		if err := a.copyBlob(ctx, blob); err != nil {
			return err
		}
	}
	return nil
}

func (a *attempt) copyBlob(ctx context.Context, blob v1.Descriptor) error {
	a.stall.Reset(stallTimeout)
	digest := blob.Digest.String()
	logf := func(format string, args ...any) { a.Log(blob.Digest.Hex[:12] + ": " + fmt.Sprintf(format, args...)) }
	exists, err := a.registry.HasBlob(ctx, a.Repository, digest)
	if err != nil {
		return storeError(err)
	}
	if exists {
		logf("already exists")
		return nil
	}
	layer, err := remote.Layer(a.source.Digest(digest), a.options...)
	if err != nil {
		return err
	}
	body, err := layer.Compressed()
	if err != nil {
		return err
	}
	defer body.Close()
	reported := time.Now()
	r := &blobReader{body: body, want: blob, hash: sha256.New(), progress: func(n int64) {
		a.stall.Reset(stallTimeout)
		if time.Since(reported) >= progressInterval {
			reported = time.Now()
			logf("%.1f of %.1f MB", float64(n)/1e6, float64(blob.Size)/1e6)
		}
	}}
	if err := a.registry.PutBlob(ctx, a.Repository, digest, r); r.err != nil {
		return r.err
	} else if err != nil {
		return storeError(err)
	}
	logf("copied %.1f MB", float64(blob.Size)/1e6)
	return nil
}

// blobReader reads a blob from the source. It records any read error, to
// distinguish a broken connection or corrupt content from a failure to store the
// blob.
type blobReader struct {
	body     io.Reader
	want     v1.Descriptor
	progress func(total int64)

	hash hash.Hash
	size int64
	err  error
}

// Read implements [io.Reader].
func (r *blobReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	r.hash.Write(p[:n])
	r.size += int64(n)
	r.progress(r.size)
	switch {
	case r.size > r.want.Size, r.size == r.want.Size && fmt.Sprintf("%x", r.hash.Sum(nil)) != r.want.Digest.Hex:
		r.err = digestMismatch(r.want.Digest.String())
	case err != nil && !errors.Is(err, io.EOF):
		r.err = errInterrupted
	default:
		return n, err
	}
	return 0, r.err
}
