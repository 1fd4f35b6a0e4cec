package registry_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// fakeServer implements [registry.Server] in memory.
type fakeServer struct {
	mu       sync.Mutex
	blobs    map[string][]byte // complete blobs and manifests, by digest
	partial  map[string][]byte // unfinished uploads, by digest
	requests []string          // the digest and Range of each download
	uploaded int               // bytes received

	// editBody, if not nil, replaces the body of each download.
	editBody func(digest string, body io.Reader) io.Reader
	// failPut, if not nil, returns the error of each chunk after it is stored.
	failPut func() error
}

func newFakeServer() *fakeServer {
	return &fakeServer{blobs: map[string][]byte{}, partial: map[string][]byte{}}
}

func describe(mediaType string, content []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(content), Size: int64(len(content))}
}

func encode(v any) []byte {
	content, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return content
}

func imageManifest(config ocispec.Descriptor, layers ...ocispec.Descriptor) []byte {
	return encode(map[string]any{
		"schemaVersion": 2, "mediaType": ocispec.MediaTypeImageManifest, "config": config, "layers": layers,
	})
}

func index(children ...ocispec.Descriptor) []byte {
	return encode(map[string]any{"schemaVersion": 2, "mediaType": ocispec.MediaTypeImageIndex, "manifests": children})
}

func forPlatform(d ocispec.Descriptor, os, arch string) ocispec.Descriptor {
	d.Platform = &ocispec.Platform{OS: os, Architecture: arch}
	return d
}

func (s *fakeServer) add(mediaType string, content []byte) ocispec.Descriptor {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := describe(mediaType, content)
	s.blobs[d.Digest.String()] = content
	return d
}

func (s *fakeServer) Get(ctx context.Context, url string, header http.Header) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	digest := path.Base(r.URL.Path)
	s.requests = append(s.requests, digest+" "+header.Get("Range"))
	content, ok := s.blobs[digest]
	if !ok {
		return nil, api.Errorf(api.NotFound, "no such blob")
	}
	w := httptest.NewRecorder()
	w.Header().Set("ETag", `"`+digest+`"`)
	r.Header = header
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	resp := w.Result()
	if s.editBody != nil {
		resp.Body = io.NopCloser(s.editBody(digest, resp.Body))
	}
	return resp, nil
}

// corrupt makes the server modify the first byte of each download of a blob.
func (s *fakeServer) corrupt(target ocispec.Descriptor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.editBody = func(digest string, body io.Reader) io.Reader {
		content, _ := io.ReadAll(body)
		if digest == target.Digest.String() {
			content[0]++
		}
		return bytes.NewReader(content)
	}
}

func (s *fakeServer) GetBuildBlob(_ context.Context, req api.BuildBlobRequest) (api.Transfer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status(req.Digest), nil
}

func (s *fakeServer) status(digest string) api.Transfer {
	if content, ok := s.blobs[digest]; ok {
		sum := strings.TrimPrefix(digest, "sha256:")
		return api.Transfer{SizeBytes: int64(len(content)), Complete: true, SHA256: sum}
	}
	return api.Transfer{SizeBytes: int64(len(s.partial[digest]))}
}

func (s *fakeServer) PutBuildBlob(_ context.Context, req api.PutBuildBlobRequest, chunk []byte) (api.Transfer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.Offset != int64(len(s.partial[req.Digest])) || len(chunk) > api.TransferChunkBytes {
		return api.Transfer{}, api.Errorf(api.Invalid, "unexpected chunk at offset %d", req.Offset)
	}
	s.uploaded += len(chunk)
	content := append(s.partial[req.Digest], chunk...)
	s.partial[req.Digest] = content
	if req.Complete {
		delete(s.partial, req.Digest)
		if fmt.Sprintf("sha256:%x", sha256.Sum256(content)) != req.Digest {
			return api.Transfer{}, api.Errorf(api.Invalid, "digest mismatch")
		}
		s.blobs[req.Digest] = content
	}
	if s.failPut != nil {
		if err := s.failPut(); err != nil {
			return api.Transfer{}, err
		}
	}
	return s.status(req.Digest), nil
}

func (s *fakeServer) PutBuildManifest(_ context.Context, req api.PutBuildManifestRequest) (api.ManifestDigest, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var m ocispec.Manifest
	if err := json.Unmarshal(req.Content, &m); err != nil || !strings.Contains(req.MediaType, "manifest.v") {
		return api.ManifestDigest{}, api.Errorf(api.Invalid, "invalid manifest of type %q", req.MediaType)
	}
	for _, blob := range append(m.Layers, m.Config) {
		if content, ok := s.blobs[blob.Digest.String()]; !ok || int64(len(content)) != blob.Size {
			return api.ManifestDigest{}, api.Errorf(api.Invalid, "missing blob %q", blob.Digest)
		}
	}
	d := digest.FromBytes(req.Content).String()
	s.blobs[d] = req.Content
	return api.ManifestDigest{Digest: d}, nil
}
