// Package mirror copies images from other registries into the built-in registry, so
// that nodes need no access to those registries.
package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/registry"
)

const (
	maxAttempts = 4
	// maxRetryAfter is the longest Retry-After delay that a copy waits for.
	maxRetryAfter = time.Minute
	// stallTimeout is how long a registry may send no data.
	stallTimeout = time.Minute
	// maxIndexDepth limits the nesting of indexes.
	maxIndexDepth = 2
)

// Copier copies images. It is safe for concurrent use.
type Copier struct {
	images   *image.Service
	registry *registry.Service
}

// New returns a Copier that reaches other registries with the registry logins and HTTP
// transport of the image service.
func New(images *image.Service, builtin *registry.Service) *Copier {
	return &Copier{images: images, registry: builtin}
}

// Request describes an image to copy.
type Request struct {
	Source     string // image reference, as in a spec
	Repository string // destination in the built-in registry
	// Platforms to copy if the source is an index, such as linux/arm64. Nil means all
	// Linux platforms.
	Platforms []string
	Log       func(line string) // receives progress messages
}

// Copy copies an image and returns its digest in the built-in registry. That is the
// source's digest, unless entries of an index were omitted. The same source and
// platforms always yield the same digest.
//
// Blobs are streamed, and skipped if the repository has them, so another call resumes
// an interrupted copy. Transient failures are retried. The error is meant for
// operators, and never includes the text of a registry's response.
func (c *Copier) Copy(ctx context.Context, req Request) (digest string, err error) {
	source, err := reference.ParseDockerRef(req.Source) // has either a tag or a digest
	if err != nil {
		return "", fmt.Errorf("invalid image reference: %w", err)
	}
	for n := 1; ; n++ {
		a := &attempt{Copier: c, Request: req}
		if digest, err = a.run(ctx, source); err == nil {
			return digest, nil
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		message, transient := describeCopyError(err, reference.Domain(source))
		retryAfter := time.Duration(a.retryAfter.Load())
		if retryAfter > maxRetryAfter {
			return "", fmt.Errorf("%s; the registry asks to retry after %s", message, retryAfter)
		}
		if !transient || n == maxAttempts {
			return "", errors.New(message)
		}
		delay := max(time.Second<<(n-1), retryAfter)
		req.Log(fmt.Sprintf("Retrying in %s: %s", delay, message))
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(delay):
		}
	}
}

// An attempt is one try at copying an image.
type attempt struct {
	*Copier
	Request
	responseMonitor
	source  name.Repository
	options []remote.Option
}

func (a *attempt) run(ctx context.Context, source reference.Named) (digest string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.stall = time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer a.stall.Stop()

	var transport http.RoundTripper
	if a.source, transport, err = a.images.Connect(ctx, source, a.wrap); err == nil {
		a.options = []remote.Option{remote.WithContext(ctx), remote.WithTransport(transport)}
		var root name.Reference
		if pinned, ok := source.(reference.Digested); ok {
			root = a.source.Digest(pinned.Digest().String())
		} else if tagged, ok := source.(reference.Tagged); ok {
			root = a.source.Tag(tagged.Tag())
		}
		var stored registry.Manifest
		stored, err = a.copyManifest(ctx, root, 0)
		digest = stored.Digest
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return digest, err
}

// copyManifest copies an image or index, starting with the content that it refers
// to.
func (a *attempt) copyManifest(ctx context.Context, ref name.Reference, depth int) (m registry.Manifest, err error) {
	source, err := remote.Get(ref, a.options...)
	if err != nil {
		// The library has no error type for this.
		if strings.Contains(err.Error(), "does not match requested digest") {
			err = digestMismatch(ref.Identifier())
		}
		return m, err
	}
	content := source.Manifest
	switch {
	case source.MediaType.IsImage():
		err = a.copyBlobs(ctx, content)
	case source.MediaType.IsIndex() && depth < maxIndexDepth:
		content, err = a.copyChildren(ctx, content, depth)
	default:
		err = errUnsupported
	}
	if err != nil {
		return m, err
	}
	m, err = a.registry.PutManifest(ctx, a.Repository, string(source.MediaType), content)
	return m, storeError(err)
}

// copyChildren copies the wanted entries of an index, and returns an index of them.
func (a *attempt) copyChildren(ctx context.Context, content []byte, depth int) ([]byte, error) {
	var index v1.IndexManifest
	if json.Unmarshal(content, &index) != nil {
		return nil, errUnsupported
	}
	original := slices.Clone(index.Manifests)
	index.Manifests = slices.DeleteFunc(index.Manifests, func(d v1.Descriptor) bool {
		return !a.shouldCopyPlatform(d.Platform)
	})
	if len(index.Manifests) == 0 {
		platforms := "Linux"
		if len(a.Platforms) > 0 {
			platforms = strings.Join(a.Platforms, " or ")
		}
		return nil, permanentError("the image is not available for " + platforms)
	}
	changed := len(index.Manifests) < len(original)
	for i := range index.Manifests {
		child := &index.Manifests[i]
		stored, err := a.copyManifest(ctx, a.source.Digest(child.Digest.String()), depth+1)
		if err != nil {
			return nil, err
		}
		if stored.Digest != child.Digest.String() { // entries of a nested index were omitted
			changed, child.Size, child.Data = true, stored.Size, nil
			if child.Digest, err = v1.NewHash(stored.Digest); err != nil {
				return nil, err
			}
		}
	}
	if !changed {
		return content, nil
	}
	return json.Marshal(index)
}

// shouldCopyPlatform reports whether to copy an entry of an index. It omits
// attestations, whose OS is "unknown", and includes every variant of an architecture,
// because the variant is chosen by each node's container engine.
func (r Request) shouldCopyPlatform(p *v1.Platform) bool {
	if p == nil {
		return true
	}
	return p.OS == "linux" && (len(r.Platforms) == 0 || slices.ContainsFunc(r.Platforms, func(want string) bool {
		return strings.HasPrefix(want+"/", p.OS+"/"+p.Architecture+"/")
	}))
}
