package docker_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/docker/dockertest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
)

// The fake registries use plain HTTP, which Docker allows on loopback
// addresses.
func TestPullErrors(t *testing.T) {
	t.Parallel()
	d := dockertest.Engine(t)
	d.DisablePullRetryDelay()
	registry := func(t *testing.T, status int, body string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v2/" {
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
		t.Cleanup(server.Close)
		return strings.TrimPrefix(server.URL, "http://") + "/web:1"
	}
	for _, c := range []struct {
		status int
		body   string
		want   docker.Reason
	}{
		{404, `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`, docker.ImageUnknown},
		{401, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, docker.ImageDenied},
		{
			403, `{"errors":[{"code":"DENIED","message":"requested access to the resource is denied"}]}`,
			docker.ImageDenied,
		},
		{429, `{"errors":[{"code":"TOOMANYREQUESTS","message":"pull rate limit"}]}`, docker.RegistryBusy},
		{503, `out of order`, docker.RegistryBusy},
	} {
		t.Run(fmt.Sprint(c.status), func(t *testing.T) {
			image := registry(t, c.status, c.body)
			_, err := d.EnsureImage(t.Context(), docker.ImageRequest{Reference: image})
			wantError(t, err, c.want, image)
		})
	}

	t.Run("connection refused", func(t *testing.T) {
		_, err := d.EnsureImage(t.Context(), docker.ImageRequest{Reference: "127.0.0.1:1/web:1"})
		wantError(t, err, docker.RegistryUnreachable, "127.0.0.1:1/web:1")
	})

	t.Run("canceled in the middle of a layer", func(t *testing.T) {
		r := newRegistry(t)
		r.push(t, runtime.GOARCH)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r.onStall.Store(&cancel)
		_, err := d.EnsureImage(ctx, r.request())
		wantError(t, err, context.Canceled, "")
	})

	t.Run("without credentials", func(t *testing.T) {
		req := newRegistry(t).request()
		req.Credentials[0].Host = "other.example"
		_, err := d.EnsureImage(t.Context(), req)
		wantError(t, err, docker.ImageDenied, "beckon registry login")
	})
}

// wantImage checks the result of EnsureImage and returns the image.
func wantImage(t *testing.T, d *docker.Driver, req docker.ImageRequest, digest string, pulled bool) docker.Image {
	t.Helper()
	got, err := d.EnsureImage(t.Context(), req)
	if err != nil || got.Digest != digest || got.Pulled != pulled || len(got.Warnings) > 0 {
		t.Fatalf("EnsureImage() = %+v, %v; want digest %q, pulled %t and no warnings", got, err, digest, pulled)
	}
	return got
}

func TestImageFollowsTagAndPins(t *testing.T) {
	t.Parallel()
	d, r := dockertest.Engine(t), newRegistry(t)
	req := r.request()
	first := wantImage(t, d, req, r.push(t, runtime.GOARCH), true)
	wantImage(t, d, req, first.Digest, false)

	moved := r.push(t, runtime.GOARCH)
	req.Policy = api.PullMissing
	wantImage(t, d, req, first.Digest, false)
	req.Policy = ""
	wantImage(t, d, req, moved, true)

	latest := r.push(t, runtime.GOARCH)
	r.push(t, runtime.GOARCH)
	req.Pin.Digest = latest
	wantImage(t, d, req, latest, true)

	r.server.Close()
	wantImage(t, d, req, latest, false)
	req.Pin, req.Exact = first.NodeImage, true
	wantImage(t, d, req, first.Digest, false)
	if got, err := d.EnsureImage(t.Context(), r.request()); got.Digest != latest || len(got.Warnings) != 1 {
		t.Errorf("EnsureImage(offline) = %+v, %v; want the last deployed image and a warning", got, err)
	}

	must(t, d.RemoveImage(t.Context(), first.ID))
	_, err := d.EnsureImage(t.Context(), req)
	wantError(t, err, docker.RegistryUnreachable, first.Digest)
	req = r.request()
	req.Policy = api.PullAlways
	_, err = d.EnsureImage(t.Context(), req)
	wantError(t, err, docker.RegistryUnreachable, "")
}

// RemoveImage deletes an image that the agent pulled, unless someone else has tagged
// it or created a container from it.
func TestRemoveImage(t *testing.T) {
	t.Parallel()
	d, r := dockertest.Engine(t), newRegistry(t)
	req := r.request()
	for name, otherUseArgs := range map[string][]string{
		"only pulled":         nil,
		"tagged by a user":    {"tag", req.Reference, req.Reference + "-mine"},
		"used by a container": {"create", req.Reference, "true"},
	} {
		img := wantImage(t, d, req, r.push(t, runtime.GOARCH), true)
		if otherUseArgs != nil {
			dockertest.CLI(t, otherUseArgs...)
		}
		must(t, d.RemoveImage(t.Context(), img.ID))
		tags, err := dockerenv.Docker("image", "inspect", "--format", "{{.RepoTags}}", img.ID)
		if (err == nil) != (otherUseArgs != nil) || strings.Contains(tags, "localhost/") {
			t.Errorf("%s: tags after RemoveImage = %q, %v", name, tags, err)
		}
	}
}

func TestImagePlatform(t *testing.T) {
	t.Parallel()
	d, r := dockertest.Engine(t), newRegistry(t)
	req := r.request()
	r.push(t, "s390x")
	refused, err := d.EnsureImage(t.Context(), req)
	wantError(t, err, docker.WrongPlatform, "image is linux/s390x, node is linux/"+runtime.GOARCH)
	must(t, d.RemoveImage(t.Context(), refused.ID))
	if _, err := dockerenv.Docker("image", "inspect", req.Reference); err == nil {
		t.Error("the refused image still exists after RemoveImage")
	}
	req.Platform = "linux/s390x"
	wantImage(t, d, req, r.push(t, "s390x"), true)
}

// testRegistry serves the tag web:1 and requires a password.
type testRegistry struct {
	server  *httptest.Server
	content sync.Map                           // []byte by tag or digest
	onStall atomic.Pointer[context.CancelFunc] // if set, blob downloads call it and hang
}

const mediaTypePrefix = "application/vnd.docker."

func digestOf(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

func newRegistry(t *testing.T) *testRegistry {
	r := &testRegistry{}
	r.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if _, password, _ := req.BasicAuth(); password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		value, _ := r.content.Load(path.Base(req.URL.Path))
		body, _ := value.([]byte)
		w.Header().Set("Content-Type", mediaTypePrefix+"distribution.manifest.v2+json")
		w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		w.Header().Set("Docker-Content-Digest", digestOf(body))
		_, _ = w.Write(body[:len(body)/2])
		if notify := r.onStall.Load(); notify != nil && strings.Contains(req.URL.Path, "/blobs/") {
			_ = http.NewResponseController(w).Flush()
			(*notify)()
			<-t.Context().Done()
			return
		}
		_, _ = w.Write(body[len(body)/2:])
	}))
	t.Cleanup(r.server.Close)
	return r
}

func (r *testRegistry) request() docker.ImageRequest {
	host := r.server.Listener.Addr().String()
	return docker.ImageRequest{
		Reference:   host + "/web:1",
		Credentials: []api.RegistryCredential{{Host: host, Username: "user", Password: "secret"}},
	}
}

// push points the tag at a new image and returns its digest.
func (r *testRegistry) push(t *testing.T, arch string) string {
	layer := randomLayer(t)
	config := fmt.Appendf(nil,
		`{"architecture":%q,"os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":[%q]}}`,
		arch, digestOf(layer))
	manifest := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":"`+mediaTypePrefix+`distribution.manifest.v2+json",
		"config":{"mediaType":"`+mediaTypePrefix+`container.image.v1+json","size":%d,"digest":%q},
		"layers":[{"mediaType":"`+mediaTypePrefix+`image.rootfs.diff.tar","size":%d,"digest":%q}]}`,
		len(config), digestOf(config), len(layer), digestOf(layer))
	for _, blob := range [][]byte{layer, config, manifest} {
		r.content.Store(digestOf(blob), blob)
	}
	r.content.Store("1", manifest)
	t.Cleanup(func() {
		// The image ID is the digest of either the config or the manifest, depending on
		// the engine's image store.
		must(t, errors.Join(dockerenv.RemoveImage(digestOf(config)), dockerenv.RemoveImage(digestOf(manifest))))
	})
	return digestOf(manifest)
}

// randomLayer returns a layer with random content, so that it is never cached.
func randomLayer(t *testing.T) []byte {
	t.Helper()
	content := []byte(rand.Text())
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	if err := archive.WriteHeader(&tar.Header{Name: "file", Mode: 0o600, Size: int64(len(content))}); err != nil {
		t.Fatal(err)
	}
	if _, err := archive.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	return layer.Bytes()
}
