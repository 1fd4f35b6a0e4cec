package mirror_test

import (
	"bytes"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/mirror"
	builtin "github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

const reference = "registry.test/team/web:1"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A fault changes the response to a request.
type fault func(*http.Request, *http.Response) error

// source is an in-memory registry that requires a login, and a copier that uses it.
type source struct {
	*servertest.Fleet
	copier  *mirror.Copier
	handler http.Handler
	fault   fault
	pulls   []string // paths of the manifests and blobs that were requested
}

func (s *source) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if _, password, _ := r.BasicAuth(); password != "secret" && r.Method == http.MethodGet {
		w.Header().Set("WWW-Authenticate", "Basic")
		w.WriteHeader(http.StatusUnauthorized)
	} else {
		served := r.Clone(r.Context())
		if served.Body == nil {
			served.Body = http.NoBody
		}
		s.handler.ServeHTTP(w, served)
	}
	res := w.Result()
	res.Request = r
	if r.Method == http.MethodGet && r.URL.Path != "/v2/" {
		s.pulls = append(s.pulls, r.URL.Path)
		if s.fault != nil {
			if err := s.fault(r, res); err != nil {
				return nil, err
			}
		}
	}
	return res, nil
}

// newSource serves an index of two platforms and an attestation.
func newSource(t *testing.T) (*source, v1.ImageIndex) {
	t.Helper()
	s := &source{
		Fleet:   servertest.New(t, servertest.SQLite(t)),
		handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))),
	}
	var index v1.ImageIndex = empty.Index
	for _, platform := range []string{"linux/amd64", "linux/arm64/v8", "unknown/unknown"} {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: must(random.Image(1000, 1)), Descriptor: v1.Descriptor{Platform: must(v1.ParsePlatform(platform))},
		})
	}
	must(0, remote.WriteIndex(must(name.ParseReference(reference)), index, remote.WithTransport(s)))
	must(s.Images.PutLogin(servertest.Admin(t),
		api.PutRegistryLoginRequest{Host: "registry.test", Username: "ci", Password: "secret"}))
	s.copier = mirror.New(
		image.New(image.Config{Store: s.Store, Vault: s.Vault, Log: s.Config.Log, Transport: s}), s.Registry)
	return s, index
}

func (s *source) copy(t *testing.T, image, repository string, platforms ...string) (string, error) {
	t.Helper()
	s.pulls = nil
	return s.copier.Copy(t.Context(),
		mirror.Request{Source: image, Repository: repository, Platforms: platforms, Log: func(string) {}})
}

func TestCopy(t *testing.T) {
	t.Parallel()
	s, index := newSource(t)
	platforms := func(digest string) []string {
		image := api.InternalImage("shop.mirror", digest)
		return must(s.Registry.Resolve(t.Context(), image, builtin.Access{})).Platforms
	}
	arm := must(s.copy(t, reference, "shop.mirror", "linux/arm64"))
	if got := platforms(arm); !slices.Equal(got, []string{"linux/arm64"}) || len(s.pulls) != 4 {
		t.Errorf("copied %v with the requests %v, want only linux/arm64", got, s.pulls)
	}
	if again := must(s.copy(t, reference, "shop.mirror", "linux/arm64")); again != arm || len(s.pulls) != 2 {
		t.Errorf("second Copy() = %s with the requests %v, want %s and no blobs", again, s.pulls, arm)
	}
	if got := platforms(must(s.copy(t, reference, "shop.mirror"))); len(got) != 2 {
		t.Errorf("Copy() without platforms copied %v, want both", got)
	}
	digest := must(index.IndexManifest()).Manifests[0].Digest.String()
	if got := must(s.copy(t, reference+"@"+digest, "shop.mirror")); got != digest {
		t.Errorf("Copy() of a single image = %s, want its digest %s", got, digest)
	}
	for image, want := range map[string]string{
		reference:                    "not available for linux/arm",
		"registry.test/team/web:2":   "HTTP 404",
		"elsewhere.test/team/web:1":  "beckon registry login elsewhere.test",
		"localhost:5000/team/web:1":  "local to each node",
		"registry.test/Team/Invalid": "invalid image reference",
	} {
		if _, err := s.copy(t, image, "shop.mirror", "linux/arm"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Copy(%s) = %v, want an error with %q", image, err, want)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestCopyFailures(t *testing.T) {
	t.Parallel()
	status := func(code int, retryAfter string) fault {
		return func(_ *http.Request, res *http.Response) error {
			res.StatusCode, res.Body = code, io.NopCloser(strings.NewReader("internal text"))
			res.Header.Set("Retry-After", retryAfter)
			return nil
		}
	}
	body := func(path string, replace func(*http.Request, []byte) io.Reader) fault {
		return func(r *http.Request, res *http.Response) error {
			if strings.Contains(r.URL.Path, path) {
				res.Body = io.NopCloser(replace(r, must(io.ReadAll(res.Body))))
			}
			return nil
		}
	}
	corrupt := func(_ *http.Request, content []byte) io.Reader {
		content[len(content)/2] ^= 1
		return bytes.NewReader(content)
	}
	truncateBlob := body("/blobs/", func(_ *http.Request, content []byte) io.Reader {
		return io.MultiReader(bytes.NewReader(content[:10]), iotest.ErrReader(io.ErrUnexpectedEOF))
	})
	hang := body("/blobs/", func(r *http.Request, _ []byte) io.Reader {
		return readerFunc(func([]byte) (int, error) { <-r.Context().Done(); return 0, r.Context().Err() })
	})
	refuse := func(*http.Request, *http.Response) error { return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED} }
	const backoff = (1 + 2 + 4) * time.Second

	synctest.Test(t, func(t *testing.T) {
		s, _ := newSource(t)
		for _, tt := range []struct {
			fault fault
			want  string
			takes time.Duration // of fake time; zero means no retries
		}{
			{status(401, ""), "authentication failed", 0},
			{status(403, ""), "access denied (HTTP 403)", 0},
			{status(429, "20"), "rate limit", 3 * 20 * time.Second},
			{status(429, "3600"), "retry after 1h", 0},
			{status(503, ""), "HTTP status 503", backoff},
			{refuse, "unreachable", backoff},
			{truncateBlob, "connection was lost", backoff},
			{hang, "sent no data for 1m", 4*time.Minute + backoff},
			{body("/blobs/", corrupt), "does not match its digest", 0},
			{body("/manifests/sha256:", corrupt), "does not match its digest", 0},
		} {
			s.fault = tt.fault
			start := time.Now()
			_, err := s.copy(t, reference, "shop.mirror")
			if err == nil || !strings.Contains(err.Error(), tt.want) ||
				strings.Contains(err.Error(), "internal text") || time.Since(start) != tt.takes {
				t.Errorf("Copy() = %v after %s, want %q after %s", err, time.Since(start), tt.want, tt.takes)
			}
		}

		s.fault = func(r *http.Request, res *http.Response) error {
			if len(s.pulls) == 4 { // the layer, after the index, manifest and configuration
				return truncateBlob(r, res)
			}
			return nil
		}
		if _, err := s.copy(t, reference, "shop.mirror", "linux/amd64"); err != nil || len(s.pulls) != 4+3 {
			t.Errorf("Copy() after one truncation = %v with the requests %v, want it to skip the first blob", err, s.pulls)
		}
	})
}
