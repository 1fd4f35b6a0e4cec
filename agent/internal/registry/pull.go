package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/dustin/go-humanize"
)

// rangeBytes is the size of each request for a blob. It is large enough to hide
// the round trip, and small enough for proxies that buffer responses.
const rangeBytes = 4 << 20

// PullRequest describes an image to pull.
type PullRequest struct {
	// Digest of the manifest or index, as sha256:HEX. It must come from a trusted
	// source, because all other content is verified against it.
	Digest string
	// CheckSpace is called with the total size in bytes of the blobs being
	// downloaded, before each one starts. An error ends the pull.
	CheckSpace func(bytes int64) error
	// Progress receives a line of text for each blob.
	Progress io.Writer
}

// Pull serves one image, tagged [Tag], from a temporary local registry, and calls run
// to make the container engine pull it from there. The engine can read only content
// that is reachable from req.Digest. Interrupted downloads are resumed until they
// have made no progress for five minutes.
//
// The error wraps [ErrDigestMismatch] if content was modified, an
// [*api.Error] if the server refused it, or [ErrNotContacted]. Errors from run and
// req.CheckSpace are also returned.
func (p *Proxy) Pull(ctx context.Context, req PullRequest, run EngineFunc) error {
	root, err := p.fetchManifest(ctx, req.Digest)
	if err != nil {
		return err
	}
	op := &pull{Proxy: p, req: req, manifests: map[string]*manifest{}, blobs: map[string]int64{}}
	op.add(root)
	return serve(ctx, op.handle, run)
}

// fetchManifest downloads and verifies a manifest, whose size is unknown.
func (p *Proxy) fetchManifest(ctx context.Context, digest string) (*manifest, error) {
	var content []byte
	err := p.options.Retry(ctx, func(ctx context.Context) error {
		resp, err := p.server.Get(ctx, blobPath(digest), http.Header{})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		content, err = io.ReadAll(io.LimitReader(resp.Body, maxManifestBytes))
		return err
	})
	if actual := digestOf(content); err == nil && actual != digest {
		err = fmt.Errorf("%w: its digest is %s", ErrDigestMismatch, actual)
	}
	if err != nil {
		return nil, fmt.Errorf("download manifest %s: %w", shortDigest(digest), err)
	}
	return parseManifest(content)
}

func blobPath(digest string) string {
	path, _ := api.GetBlob.Encode(api.GetBlobRequest{Digest: digest})
	return path
}

// pull is the state of one [Proxy.Pull].
type pull struct {
	*Proxy
	req PullRequest

	mu        sync.Mutex
	manifests map[string]*manifest // by digest; nil if not downloaded yet
	blobs     map[string]int64     // sizes by digest
	inFlight  int64                // total size of the blobs being downloaded
}

// add makes a verified manifest and its references available to the engine.
func (p *pull) add(m *manifest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.manifests[m.digest] = m
	for _, child := range m.Manifests {
		if _, ok := p.manifests[string(child.Digest)]; !ok {
			p.manifests[string(child.Digest)] = nil
		}
	}
	for _, blob := range m.blobs() {
		p.blobs[string(blob.Digest)] = blob.Size
	}
}

func (p *pull) handle(w http.ResponseWriter, r request) error {
	digest := r.reference
	if digest == Tag {
		digest = p.req.Digest
	}
	p.mu.Lock()
	m, isManifest := p.manifests[digest]
	size, isBlob := p.blobs[digest]
	p.mu.Unlock()
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		writeError(w, http.StatusForbidden, "DENIED", "this credential is only for pulling")
	case r.kind == "manifests" && isManifest:
		return p.serveManifest(w, r, digest, m)
	case r.kind == "blobs" && isBlob:
		return p.serveBlob(w, r, digest, size)
	default:
		writeNotFound(w, r)
	}
	return nil
}

// serveManifest sends a manifest. It first downloads it if m is nil.
func (p *pull) serveManifest(w http.ResponseWriter, r request, digest string, m *manifest) (err error) {
	if m == nil {
		if m, err = p.fetchManifest(r.Context(), digest); err != nil {
			return err
		}
		p.add(m)
	}
	setContentHeaders(w, m.MediaType, m.digest, int64(len(m.content)))
	_, _ = w.Write(m.content) // if the write fails, the engine's pull reports the error
	return nil
}

// serveBlob streams a blob from the server. It ignores Range headers, because only
// a complete blob can be verified.
func (p *pull) serveBlob(w http.ResponseWriter, r request, digest string, size int64) error {
	setContentHeaders(w, "application/octet-stream", digest, size)
	if r.Method == http.MethodHead {
		return nil
	}
	defer p.finishBlob(size)
	if err := p.req.CheckSpace(p.startBlob(digest, size)); err != nil {
		return err
	}
	// Send the headers now: engines have a timeout for headers, but not for the body.
	_ = http.NewResponseController(w).Flush()
	out := &holdBackWriter{w: w, remaining: size}
	err := client.Download{
		Source: p.server, Path: blobPath(digest), SHA256: strings.TrimPrefix(digest, "sha256:"),
		Size: size, RangeSize: rangeBytes, TransferOptions: p.options,
	}.ToWriter(r.Context(), out)
	switch {
	case errors.Is(err, errEngineDisconnected):
	case err != nil:
		return fmt.Errorf("download layer %s: %w", shortDigest(digest), err)
	default:
		_, _ = w.Write(out.last) // if the write fails, the engine's pull reports the error
	}
	return nil
}

// startBlob reports a download and returns the total size of those in flight.
func (p *pull) startBlob(digest string, size int64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.req.Progress, "%s: downloading %s\n", shortDigest(digest), humanize.Bytes(uint64(size)))
	p.inFlight += size
	return p.inFlight
}

func (p *pull) finishBlob(size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight -= size
}

var errEngineDisconnected = errors.New("the engine closed the connection")

// holdBackWriter withholds the last byte of a blob, so that the engine does not
// receive the complete blob before it has been verified.
type holdBackWriter struct {
	w         io.Writer
	remaining int64
	last      []byte
}

func (h *holdBackWriter) Write(data []byte) (int, error) {
	n := len(data)
	if h.remaining -= int64(n); h.remaining == 0 && n > 0 {
		data, h.last = data[:n-1], []byte{data[n-1]}
	}
	if _, err := h.w.Write(data); err != nil {
		return 0, errEngineDisconnected
	}
	return n, nil
}
