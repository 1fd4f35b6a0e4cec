// Package imagepush sends a local image to the built-in registry with the OCI
// distribution API. Unlike docker push, it uploads layers in resumable chunks, so it
// works through proxies that limit the request size.
package imagepush

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/partial"
)

// maxMountSources limits the repositories that are searched for each layer.
const maxMountSources = 50

// Progress receives the progress of a push. Layers are numbered from 1.
type Progress interface {
	// Sending reports how many bytes of a layer the server has. size is 0 until
	// the layer has been compressed once.
	Sending(layer, layers int, sent, size int64)
	// Done reports that the server has a layer, and whether it had to be uploaded.
	Done(layer, layers int, size int64, uploaded bool)
	// Retrying reports a failure that the push will try to recover from.
	Retrying(err error)
}

// Result describes a pushed image.
type Result struct {
	Image          string `json:"image"`  // reference to deploy
	Digest         string `json:"digest"` // of the manifest
	Platform       string `json:"platform"`
	Layers         int    `json:"layers"`
	UploadedLayers int    `json:"uploaded_layers"`
	UploadedBytes  int64  `json:"uploaded_bytes"` // compressed size of the uploaded layers
}

// Pusher pushes to one destination. It is not safe for concurrent use.
type Pusher struct {
	client       *client.Client
	to           Destination
	progress     Progress
	chunkBytes   int64
	mountSources []string // other repositories that the token can read
}

// New returns a Pusher after checking that the token of c can push to the
// destination, so that a permission error is reported before the slow image export.
func New(ctx context.Context, c *client.Client, to Destination, progress Progress) (*Pusher, error) {
	p := &Pusher{client: c, to: to, progress: progress, chunkBytes: maxChunkBytes}
	location, err := p.startUpload(ctx)
	if err != nil {
		return nil, err
	}
	// Cancel the test upload. If this fails, the upload expires on the server.
	_, _ = p.do(ctx, request{method: http.MethodDelete, path: location}, http.StatusNoContent)

	path := fmt.Sprintf("/v2/_catalog?n=%d", maxMountSources)
	res, err := p.do(ctx, request{method: http.MethodGet, path: path}, http.StatusOK)
	var catalog struct{ Repositories []string }
	if err == nil && json.Unmarshal(res.body, &catalog) == nil { // the catalog only avoids duplicate uploads
		p.mountSources = catalog.Repositories
	}
	return p, nil
}

// Push uploads the layers that the server lacks and tags the image. It holds at
// most one chunk in memory.
func (p *Pusher) Push(ctx context.Context, image v1.Image) (Result, error) {
	layers, layersErr := image.Layers()
	file, fileErr := image.ConfigFile()
	config, configErr := partial.ConfigLayer(image)
	if err := errors.Join(layersErr, fileErr, configErr); err != nil {
		return Result{}, readError(err)
	}
	result := Result{Image: p.to.String(), Platform: file.OS + "/" + file.Architecture, Layers: len(layers)}
	for i, layer := range layers {
		p.progress.Sending(i+1, len(layers), 0, 0)
		size, uploaded, err := p.pushBlob(ctx, layer, func(sent, size int64) {
			p.progress.Sending(i+1, len(layers), sent, size)
		})
		if err != nil {
			return result, err
		}
		p.progress.Done(i+1, len(layers), size, uploaded)
		if uploaded {
			result.UploadedLayers++
			result.UploadedBytes += size
		}
	}
	_, _, err := p.pushBlob(ctx, config, func(int64, int64) {})
	if err == nil {
		result.Digest, err = p.putManifest(ctx, image)
	}
	return result, err
}

func readError(err error) error { return cmdline.Failedf("cannot read the image: %v", err) }

func (p *Pusher) putManifest(ctx context.Context, image v1.Image) (string, error) {
	manifest, manifestErr := image.RawManifest()
	mediaType, typeErr := image.MediaType()
	digest, digestErr := image.Digest()
	if err := errors.Join(manifestErr, typeErr, digestErr); err != nil {
		return "", readError(err)
	}
	req := request{
		method: http.MethodPut, path: "/v2/" + p.to.Repository + "/manifests/" + p.to.Tag,
		header: http.Header{"Content-Type": {string(mediaType)}}, body: manifest,
	}
	return digest.String(), p.retry(ctx, func() (bool, error) {
		_, err := p.do(ctx, req, http.StatusCreated)
		return false, err
	})
}

// pushBlob uploads a layer or image configuration unless the repository has it.
func (p *Pusher) pushBlob(
	ctx context.Context, blob v1.Layer, report func(sent, size int64),
) (size int64, uploaded bool, err error) {
	digest, digestErr := blob.Digest()
	size, sizeErr := blob.Size()
	if err := errors.Join(digestErr, sizeErr); err != nil {
		return 0, false, readError(err)
	}
	u := &upload{blob: blob, digest: digest.String(), size: size, report: report}
	err = p.retry(ctx, func() (progressed bool, err error) {
		if found, err := p.findBlob(ctx, u); found || err != nil {
			return false, err
		}
		uploaded = true
		before := u.furthest
		err = p.resume(ctx, u)
		return u.furthest > before, err
	})
	return size, uploaded, err
}

// findBlob reports whether the repository has the blob, after mounting it from
// another repository if that is possible and worthwhile.
func (p *Pusher) findBlob(ctx context.Context, u *upload) (bool, error) {
	found, err := p.hasBlob(ctx, p.to.Repository, u.digest)
	if found || err != nil || u.location != "" || u.size < minChunkBytes {
		return found, err
	}
	for _, source := range p.mountSources {
		if found, _ := p.hasBlob(ctx, source, u.digest); !found {
			continue
		}
		path := p.uploadsPath() + "?" + url.Values{"mount": {u.digest}, "from": {source}}.Encode()
		_, err := p.do(ctx, request{method: http.MethodPost, path: path}, http.StatusCreated)
		return err == nil, nil
	}
	return false, nil
}

func (p *Pusher) hasBlob(ctx context.Context, repository, digest string) (bool, error) {
	_, err := p.do(ctx, request{method: http.MethodHead, path: "/v2/" + repository + "/blobs/" + digest}, http.StatusOK)
	if errors.Is(err, api.NotFound) {
		return false, nil
	}
	return err == nil, err
}
