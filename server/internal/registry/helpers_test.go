package registry_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/opencontainers/go-digest"
)

// pastGrace is longer than the grace period of unreferenced content.
const pastGrace = 2*time.Hour + time.Second

// fixture is a registry that is served over HTTP.
type fixture struct {
	*servertest.Fleet
	t     *testing.T
	url   string
	token string // sent with every request
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return serveRegistry(t, servertest.New(t, servertest.SQLite(t)))
}

func serveRegistry(t *testing.T, fleet *servertest.Fleet) *fixture {
	t.Helper()
	server := httptest.NewServer(registry.NewHandler(fleet.Registry, fleet.Operators, fleet.Audit))
	t.Cleanup(server.Close)
	return (&fixture{Fleet: fleet, t: t, url: server.URL}).as(api.ScopeDeploy)
}

// as returns a copy of f that uses a new token.
func (f *fixture) as(scope api.Scope, apps ...string) *fixture {
	f.t.Helper()
	created, err := f.Operators.Create(servertest.Admin(f.t), api.CreateOperatorTokenRequest{
		Name: "t" + strings.ToLower(rand.Text()), Scope: scope, Apps: apps,
	})
	f.check(err)
	return f.withToken(created.Token)
}

func (f *fixture) withToken(token string) *fixture { return &fixture{f.Fleet, f.t, f.url, token} }

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func digestOf(content string) string { return digest.FromString(content).String() }

// newImage returns a Linux image whose layers have the given content.
func newImage(arch string, layers ...string) v1.Image {
	image := must(mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: arch}))
	for _, layer := range layers {
		image = must(mutate.AppendLayers(image, static.NewLayer([]byte(layer), types.DockerLayer)))
	}
	return image
}

func newIndex(images ...v1.Image) v1.ImageIndex {
	var index v1.ImageIndex = empty.Index
	for _, image := range images {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Descriptor: v1.Descriptor{Platform: must(image.ConfigFile()).Platform()},
		})
	}
	return index
}

type artifact interface {
	remote.Taggable
	Digest() (v1.Hash, error)
}

func manifestDigest(a artifact) string { return must(a.Digest()).String() }

func (f *fixture) ref(reference string) name.Reference {
	return must(name.ParseReference(strings.TrimPrefix(f.url, "http://") + "/" + reference))
}

func (f *fixture) auth() remote.Option {
	return remote.WithAuth(&authn.Basic{Username: "any", Password: f.token})
}

func (f *fixture) push(reference string, a artifact) {
	f.t.Helper()
	f.check(remote.Push(f.ref(reference), a, f.auth()))
}

// storeUntagged adds an image without a tag, as image mirroring does.
func (f *fixture) storeUntagged(repo string, image v1.Image) registry.Manifest {
	f.t.Helper()
	f.putBlob(repo, string(must(image.RawConfigFile())))
	for _, layer := range must(image.Layers()) {
		f.putBlob(repo, string(must(io.ReadAll(must(layer.Compressed())))))
	}
	m, err := f.Registry.PutManifest(f.t.Context(), repo, "", must(image.RawManifest()))
	f.check(err)
	return m
}

func (f *fixture) putBlob(repo, content string) {
	f.t.Helper()
	f.check(f.Registry.PutBlob(f.t.Context(), repo, digestOf(content), strings.NewReader(content)))
}

func (f *fixture) update(fn func(*store.Tx) error) {
	f.t.Helper()
	f.check(f.Store.Update(f.t.Context(), fn))
}

func (f *fixture) retain(app, label, image string) {
	f.t.Helper()
	f.update(func(tx *store.Tx) error {
		return registry.Retain(tx, registry.Owner{ID: label, App: app, Label: label}, image, "nginx:1")
	})
}

func (f *fixture) remove(reference string) api.Image {
	f.t.Helper()
	image, err := f.Registry.Delete(servertest.Admin(f.t), api.DeleteImageRequest{Reference: reference})
	f.check(err)
	return image
}

func (f *fixture) prune() api.PruneImagesResponse {
	f.t.Helper()
	res, err := f.Registry.Prune(f.t.Context(), api.PruneImagesRequest{})
	f.check(err)
	return res
}

// wantImage checks that an image and all of its parts exist if want is true, and that
// resolving the image fails with NotFound otherwise.
func (f *fixture) wantImage(reference string, want bool) {
	f.t.Helper()
	_, err := f.Registry.Resolve(f.t.Context(), reference, registry.Access{})
	if want {
		f.check(err)
	} else {
		servertest.WantCode(f.t, reference, err, api.NotFound)
	}
}

func (f *fixture) blobPath(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return filepath.Join(f.Config.RegistryStorage.String(), "docker/registry/v2/blobs/sha256", hex[:2], hex, "data")
}

// wantResponse sends a request with the fixture's bearer token, and checks that the
// response has the given status and that its body contains text. header holds
// additional request headers as alternating names and values.
func (f *fixture) wantResponse(status int, text, method, path, body string, header ...string) http.Header {
	f.t.Helper()
	req := must(http.NewRequestWithContext(f.t.Context(), method, f.url+path, strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer "+f.token)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	f.check(err)
	defer resp.Body.Close()
	if got := must(io.ReadAll(resp.Body)); resp.StatusCode != status || !bytes.Contains(got, []byte(text)) {
		f.t.Errorf("%s %s = %d %s, want %d with %q", method, path, resp.StatusCode, got, status, text)
	}
	return resp.Header
}

func (f *fixture) startUpload(repo string) (location string) {
	f.t.Helper()
	return f.wantResponse(202, "", "POST", "/v2/"+repo+"/blobs/uploads/", "").Get("Location")
}
