package registry

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/dustin/go-humanize"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	// statTimeout limits how long the container engine has to wait while the agent
	// asks the server whether it already has a blob.
	statTimeout = 10 * time.Second
	// progressInterval is the time between progress lines for one blob.
	progressInterval = 10 * time.Second
	// spoolStepBytes is how much of an upload is written between checks of the
	// free disk space.
	spoolStepBytes = 16 << 20
)

// PushRequest describes the push of an image that a build task produced.
type PushRequest struct {
	TaskID string
	// Platform selects the image if the engine pushes an index. Its form is
	// OS/ARCH[/VARIANT].
	Platform string
	// Progress receives lines of text.
	Progress io.Writer
}

// Push serves a temporary local registry and calls run, which must make the container
// engine push one image to it with the tag [Tag]. Push then uploads the image to the
// server and returns the digest of its manifest.
//
// The blobs that the server lacks are spooled to disk first. That keeps a slow
// link from running into the engine's timeouts, and allows leaving out the
// attestations that the containerd image store pushes along with an image.
//
// The error wraps an [*api.Error] if the server refused the image, or
// [ErrNotContacted]. Errors from run are also returned.
func (p *Proxy) Push(ctx context.Context, req PushRequest, run EngineFunc) (digest string, err error) {
	op := &push{Proxy: p, req: req, spool: filepath.Join(p.dir, rand.Text()), manifests: map[string]*manifest{}}
	if err := os.MkdirAll(op.spool, 0o700); err != nil {
		return "", err
	}
	defer os.RemoveAll(op.spool)
	if err := serve(ctx, op.handle, run); err != nil {
		return "", err
	}
	m := op.selectImage(op.manifests[Tag])
	if m == nil {
		return "", fmt.Errorf("the container engine pushed no image for %s", req.Platform)
	}
	for _, blob := range m.blobs() {
		if err := op.upload(ctx, blob); err != nil {
			return "", fmt.Errorf("upload layer %s: %w", shortDigest(string(blob.Digest)), err)
		}
	}
	err = p.options.Retry(ctx, func(ctx context.Context) error {
		res, err := p.server.PutBuildManifest(ctx,
			api.PutBuildManifestRequest{Task: req.TaskID, MediaType: m.MediaType, Content: m.content})
		digest = res.Digest
		return err
	})
	if err != nil {
		return "", fmt.Errorf("upload manifest: %w", err)
	}
	return digest, nil
}

// push is the state of one [Proxy.Push].
type push struct {
	*Proxy
	req   PushRequest
	spool string // directory of blobs named by digest, and unfinished uploads named by ID

	mu        sync.Mutex
	manifests map[string]*manifest // by digest and by tag
}

func (p *push) handle(w http.ResponseWriter, r request) error {
	switch r.Method + " " + r.kind {
	case "HEAD blobs":
		p.statBlob(w, r)
	case "POST uploads": // a request to mount a blob may be treated as a new upload
		id := rand.Text()
		w.Header().Set("Location", path.Join(r.URL.Path, id))
		w.Header().Set("Docker-Upload-UUID", id)
		w.Header().Set("Range", "0-0")
		w.WriteHeader(http.StatusAccepted)
	case "PATCH uploads", "PUT uploads":
		return p.receiveBlob(w, r)
	case "PUT manifests":
		return p.receiveManifest(w, r)
	default:
		writeNotFound(w, r)
	}
	return nil
}

// statBlob reports whether a blob is spooled or on the server. If the server does
// not respond, the engine pushes the blob and the upload checks again.
func (p *push) statBlob(w http.ResponseWriter, r request) {
	digest := r.reference
	if !api.ValidDigest(digest) {
		writeNotFound(w, r)
		return
	}
	if info, err := os.Stat(filepath.Join(p.spool, digest)); err == nil {
		setContentHeaders(w, "application/octet-stream", digest, info.Size())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), statTimeout)
	defer cancel()
	if t, err := p.target(digest).Status(ctx); err == nil && t.Complete {
		setContentHeaders(w, "application/octet-stream", digest, t.SizeBytes)
		return
	}
	writeNotFound(w, r)
}

// receiveBlob appends to an upload, and completes it if the method is PUT. The
// server verifies the digest.
func (p *push) receiveBlob(w http.ResponseWriter, r request) error {
	name := filepath.Join(p.spool, "upload-"+r.reference)
	size, err := appendToFile(name, r.Body)
	if err != nil {
		return fmt.Errorf("store layer in %s: %w", p.dir, err)
	}
	w.Header().Set("Location", r.URL.Path)
	if r.Method == http.MethodPatch {
		w.Header().Set("Docker-Upload-UUID", r.reference)
		w.Header().Set("Range", fmt.Sprintf("0-%d", max(size-1, 0)))
		w.WriteHeader(http.StatusAccepted)
		return nil
	}
	digest := r.URL.Query().Get("digest")
	if !api.ValidDigest(digest) {
		return fmt.Errorf("the container engine pushed a layer with the unsupported digest %.80q", digest)
	}
	if err := os.Rename(name, filepath.Join(p.spool, digest)); err != nil {
		return err
	}
	w.Header().Set("Docker-Content-Digest", digest)
	w.WriteHeader(http.StatusCreated)
	return nil
}

// appendToFile copies r to the end of a file and returns the file's size. It fails
// before the disk is full.
func appendToFile(name string, r io.Reader) (size int64, err error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for err == nil {
		if _, err = disk.Available(filepath.Dir(name), spoolStepBytes); err == nil {
			_, err = io.CopyN(f, r, spoolStepBytes)
		}
	}
	if !errors.Is(err, io.EOF) {
		return 0, err
	}
	return f.Seek(0, io.SeekEnd)
}

func (p *push) receiveManifest(w http.ResponseWriter, r request) error {
	content, err := io.ReadAll(io.LimitReader(r.Body, maxManifestBytes))
	if err != nil {
		return err
	}
	m, err := parseManifest(content)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.manifests[m.digest] = m
	if r.reference == Tag {
		p.manifests[Tag] = m
	}
	w.Header().Set("Docker-Content-Digest", m.digest)
	w.WriteHeader(http.StatusCreated)
	return nil
}

// selectImage returns m if it is an image manifest, or else its pushed child for
// the task's platform. It returns nil if there is none. Attestations have the
// platform unknown/unknown.
func (p *push) selectImage(m *manifest) *manifest {
	if m == nil || m.Config != nil {
		return m
	}
	for _, child := range m.Manifests {
		platform := child.Platform
		if platform != nil && !strings.HasPrefix(p.req.Platform+"/", platform.OS+"/"+platform.Architecture+"/") {
			continue
		}
		if image := p.selectImage(p.manifests[string(child.Digest)]); image != nil {
			return image
		}
	}
	return nil
}

// upload sends a blob to the server, unless the engine skipped it because the
// server has it.
func (p *push) upload(ctx context.Context, blob ocispec.Descriptor) error {
	digest, size := string(blob.Digest), humanize.Bytes(uint64(blob.Size))
	f, err := os.Open(filepath.Join(p.spool, digest))
	if errors.Is(err, os.ErrNotExist) {
		fmt.Fprintf(p.req.Progress, "%s: already exists\n", shortDigest(digest))
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	options, reportedAt := p.options, time.Now()
	options.Progress = func(sent int64) {
		if time.Since(reportedAt) >= progressInterval {
			reportedAt = time.Now()
			fmt.Fprintf(p.req.Progress, "%s: pushing %s of %s\n",
				shortDigest(digest), humanize.Bytes(uint64(sent)), size)
		}
	}
	if _, err := client.SendChunks(ctx, p.target(digest), f, options); err != nil {
		return err
	}
	fmt.Fprintf(p.req.Progress, "%s: pushed %s\n", shortDigest(digest), size)
	return nil
}

func (p *push) target(digest string) blobTarget {
	return blobTarget{p.server, api.BuildBlobRequest{Task: p.req.TaskID, Digest: digest}}
}

// blobTarget implements [client.ChunkTarget].
type blobTarget struct {
	server Server
	blob   api.BuildBlobRequest
}

func (t blobTarget) Status(ctx context.Context) (api.Transfer, error) {
	return t.server.GetBuildBlob(ctx, t.blob)
}

func (t blobTarget) Put(ctx context.Context, offset int64, chunk []byte, last bool) (api.Transfer, error) {
	req := api.PutBuildBlobRequest{BuildBlobRequest: t.blob, Offset: offset, Complete: last}
	res, err := t.server.PutBuildBlob(ctx, req, chunk)
	if retry.IsTooLarge(err) && !errors.Is(err, api.TooLarge) {
		// Unlike other errors from a proxy, this one would recur on every retry.
		return res, api.Errorf(api.TooLarge, "a proxy between this node and the server rejected a request of "+
			"%d bytes (HTTP 413): raise its limit on request bodies to at least 1 MB", len(chunk))
	}
	return res, err
}
