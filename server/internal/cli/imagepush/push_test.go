package imagepush

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one that contains %q", err, want)
	}
}

func randomImage(t *testing.T, layerBytes int64) v1.Image {
	image, err := random.Image(layerBytes, 1)
	check(t, err)
	return image
}

// A proxy is the transport between the client and a real registry.
type proxy struct {
	registry http.Handler
	// patch intercepts the nth chunk. It returns a status to respond with, an
	// error, or neither to forward the request.
	patch     func(n int, r *http.Request) (int, error)
	patches   int
	forwarded int64 // bytes in the chunks that were not intercepted
}

func (p *proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.Method == http.MethodPatch {
		p.patches++
		if status, err := p.patch(p.patches, r); err != nil {
			return nil, err
		} else if status != 0 {
			w.WriteHeader(status)
			return w.Result(), nil
		}
		p.forwarded += r.ContentLength
	}
	p.registry.ServeHTTP(w, r)
	return w.Result(), nil
}

func bodyLimit(limit int64) func(int, *http.Request) (int, error) {
	return func(_ int, r *http.Request) (int, error) {
		if r.ContentLength > limit {
			return http.StatusRequestEntityTooLarge, nil
		}
		return 0, nil
	}
}

type noProgress struct{}

func (noProgress) Sending(int, int, int64, int64) {}
func (noProgress) Done(int, int, int64, bool)     {}
func (noProgress) Retrying(error)                 {}

type fixture struct {
	*proxy
	t     *testing.T
	fleet *servertest.Fleet
	token string
}

// push pushes image to repository through the proxy. If that succeeds, it checks that
// the registry resolves the image to the pushed digest.
func (f fixture) push(repository string, image v1.Image) (Result, error) {
	f.t.Helper()
	f.patches, f.forwarded = 0, 0
	c := client.New("http://server", f.proxy, http.Header{"Authorization": {"Bearer " + f.token}})
	p, err := New(f.t.Context(), c, Destination{repository, "1"}, noProgress{})
	if err != nil {
		return Result{}, err
	}
	result, err := p.Push(f.t.Context(), image)
	if err == nil {
		m, err := f.fleet.Registry.Resolve(f.t.Context(), result.Image, registry.Access{})
		if err != nil || m.Digest != result.Digest {
			f.t.Errorf("Resolve(%s) = %s, %v, want %s", result.Image, m.Digest, err, result.Digest)
		}
	}
	return result, err
}

func TestPush(t *testing.T) {
	url := servertest.SQLite(t)
	synctest.Test(t, func(t *testing.T) {
		fleet := servertest.New(t, url)
		token, err := fleet.Operators.CreateAdminToken(t.Context())
		check(t, err)
		handler := registry.NewHandler(fleet.Registry, fleet.Operators, fleet.Audit)
		f := fixture{&proxy{registry: handler}, t, fleet, token}
		testOnlyMissingLayersAreSent(f)
		testResume(f)
		testPermanentFailures(f)
	})
}

func testOnlyMissingLayersAreSent(f fixture) {
	image := randomImage(f.t, 1_500_000)
	f.patch = bodyLimit(1_000_000)
	if result, err := f.push("shop", image); err != nil || result.UploadedLayers != 1 {
		f.t.Errorf("first push = %+v, %v, want 1 uploaded layer", result, err)
	}
	for _, repository := range []string{"shop", "other/web"} {
		if result, err := f.push(repository, image); err != nil || result.UploadedLayers != 0 || f.forwarded > 1000 {
			f.t.Errorf("push to %s = %+v, %v after %d bytes, want no upload", repository, result, err, f.forwarded)
		}
	}
}

func testResume(f fixture) {
	const size = 800_000
	reset := errors.New("connection reset")
	// Every large chunk is truncated, so the push fails more than maxRetries times.
	f.patch = func(_ int, r *http.Request) (int, error) {
		if r.ContentLength <= size/8 {
			return 0, nil
		}
		r.Body = io.NopCloser(io.LimitReader(r.Body, size/8))
		f.registry.ServeHTTP(httptest.NewRecorder(), r)
		return 0, reset
	}
	if _, err := f.push("cut", randomImage(f.t, size)); err != nil || f.patches > 10 {
		f.t.Errorf("push with truncated chunks = %v after %d chunks, want success after at most 10", err, f.patches)
	}

	f.patch = func(n int, r *http.Request) (int, error) {
		switch n {
		case 1:
			return http.StatusBadGateway, nil
		case 3: // the server loses the upload
			cancel := r.Clone(r.Context())
			cancel.Method = http.MethodDelete
			f.registry.ServeHTTP(httptest.NewRecorder(), cancel)
		}
		return 0, nil
	}
	if _, err := f.push("lost", randomImage(f.t, size)); err != nil {
		f.t.Errorf("push with a lost upload = %v, want success", err)
	}
}

func testPermanentFailures(f fixture) {
	image := randomImage(f.t, 100_000)
	f.patch = bodyLimit(10_000)
	_, err := f.push("small", image)
	wantError(f.t, err, "a proxy rejected a request of 65536 bytes")

	f.patch = func(int, *http.Request) (int, error) { return 0, errors.New("no route") }
	_, err = f.push("offline", image)
	wantError(f.t, err, "no route")

	f.patch = func(int, *http.Request) (int, error) { return http.StatusAccepted, nil }
	_, err = f.push("captive", image)
	wantError(f.t, err, "not from the server")

	if _, err = f.push("shop.build", image); !errors.Is(err, api.InsufficientScope) || f.patches > 0 {
		f.t.Errorf("push to a read-only repository = %v, want %s before any upload", err, api.InsufficientScope)
	}
}

func TestParseDestination(t *testing.T) {
	for _, test := range []struct{ local, text, want string }{
		{"shop", "", "shop:latest"},
		{"shop:1.4", "", "shop:1.4"},
		{"team/shop:1", "", "team/shop:1"},
		{"ghcr.io/team/shop:1", "", "team/shop:1"},
		{"localhost:5000/shop", "", "shop:latest"},
		{"docker.io/library/redis:7", "", "redis:7"},
		{"x", "beckon.internal/shop/web:2", "shop/web:2"},
		{"0123456789ab", "shop", "shop:latest"},
		{"0123456789ab", "", ""},
		{"x", "Shop", ""},
		{"x", "shop?a=b", ""},
	} {
		got, err := ParseDestination(test.local, test.text)
		if (err != nil) != (test.want == "") || err == nil && got.String() != "beckon.internal/"+test.want {
			t.Errorf("ParseDestination(%q, %q) = %s, %v, want %q", test.local, test.text, got, err, test.want)
		}
	}
}

func TestOpenSelectsImageInCompressedArchive(t *testing.T) {
	want := randomImage(t, 10)
	var archive bytes.Buffer
	w := gzip.NewWriter(&archive)
	check(t, tarball.MultiRefWrite(map[name.Reference]v1.Image{
		name.MustParseReference("a:1"): randomImage(t, 10), name.MustParseReference("docker.io/library/b:latest"): want,
	}, w))
	check(t, w.Close())
	path := filepath.Join(t.TempDir(), "images.tgz")
	check(t, os.WriteFile(path, archive.Bytes(), 0o600))

	got, err := Open(t.Context(), "b", path, t.TempDir())
	check(t, err)
	gotID, _ := got.ConfigName()
	if wantID, _ := want.ConfigName(); gotID != wantID {
		t.Errorf("Open() = image %s, want %s", gotID, wantID)
	}
	_, err = Open(t.Context(), "c", path, t.TempDir())
	wantError(t, err, "does not contain c; it contains")
}

func TestOpenFromEngine(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Containerd} {
		t.Run(string(kind), func(t *testing.T) {
			e := engine.New(t, kind)
			t.Setenv("DOCKER_HOST", e.Host)
			e.Import(engine.Image{Name: "shop:latest", Instructions: []string{"USER 2"}})
			e.Import(engine.Image{Name: "shop:other", Instructions: []string{"USER 1"}})
			image, err := Open(t.Context(), "shop", "", t.TempDir())
			check(t, err)
			check(t, validate.Image(image))
			file, err := image.ConfigFile()
			check(t, err)
			got := fmt.Sprint(file.RootFS.DiffIDs, " ", file.Config.User)
			if want := e.Docker("inspect", "--format={{.RootFS.Layers}} {{.Config.User}}", "shop"); got != want {
				t.Errorf("layers and user = %s, want %s", got, want)
			}
			_, err = Open(t.Context(), "missing", "", t.TempDir())
			wantError(t, err, "cannot read image missing:latest")
		})
	}
}
