package registry_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/beckon-fleet/beckon/agent/internal/registry"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// response is the result of a request to an endpoint.
type response struct {
	status   int
	location string
	body     []byte
	err      error
}

// send makes a request as a container engine would. A path without a leading slash is
// relative to an arbitrary repository.
func send(e registry.Endpoint, method, path string, body []byte) (r response) {
	if !strings.HasPrefix(path, "/") {
		path = "/v2/any/name/" + path
	}
	req, err := http.NewRequest(method, "http://"+e.Host+path, bytes.NewReader(body))
	if err != nil {
		return response{err: err}
	}
	req.SetBasicAuth(e.Username, e.Password)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return response{err: err}
	}
	defer resp.Body.Close()
	r.status, r.location = resp.StatusCode, resp.Header.Get("Location")
	r.body, r.err = io.ReadAll(resp.Body)
	return r
}

// pullFixture is a server with an index that has one image of one layer.
type pullFixture struct {
	*fakeServer
	proxy              *registry.Proxy
	content            []byte // of the layer
	root, image, layer ocispec.Descriptor
	checkSpace         func(int64) error
}

func newPullFixture(t *testing.T) *pullFixture {
	f := &pullFixture{fakeServer: newFakeServer(), content: bytes.Repeat([]byte("layer"), 20000)}
	f.proxy, f.checkSpace = registry.NewProxy(t.TempDir(), f.fakeServer), func(int64) error { return nil }
	f.layer = f.add(ocispec.MediaTypeImageLayer, f.content)
	config := f.add(ocispec.MediaTypeImageConfig, []byte("{}"))
	f.image = f.add(ocispec.MediaTypeImageManifest, imageManifest(config, f.layer))
	f.root = f.add(ocispec.MediaTypeImageIndex, index(f.image))
	return f
}

func (f *pullFixture) pull(t *testing.T, engine func(registry.Endpoint)) error {
	req := registry.PullRequest{Digest: f.root.Digest.String(), CheckSpace: f.checkSpace, Progress: io.Discard}
	return f.proxy.Pull(t.Context(), req, func(_ context.Context, e registry.Endpoint) error {
		engine(e)
		return nil
	})
}

// pullLayer pulls the image and returns the response for its layer.
func (f *pullFixture) pullLayer(t *testing.T) (r response, err error) {
	err = f.pull(t, func(e registry.Endpoint) {
		send(e, "GET", "manifests/"+f.image.Digest.String(), nil)
		r = send(e, "GET", "blobs/"+f.layer.Digest.String(), nil)
	})
	return r, err
}

func TestCredentialIsLimitedToOnePull(t *testing.T) {
	f := newPullFixture(t)
	other := f.add(ocispec.MediaTypeImageManifest, imageManifest(f.layer)).Digest.String()
	var first registry.Endpoint
	if err := f.pull(t, func(e registry.Endpoint) { first = e }); !errors.Is(err, registry.ErrNotContacted) {
		t.Errorf("Pull() without a request = %v, want ErrNotContacted", err)
	}
	if conn, err := net.Dial("tcp", first.Host); err == nil {
		conn.Close()
		t.Error("the endpoint accepts connections after the pull")
	}
	err := f.pull(t, func(e registry.Endpoint) {
		for _, tt := range []struct {
			password, method, path string
			want                   int
		}{
			{"", "GET", "/v2/", 401},
			{"", "GET", "manifests/latest", 401},
			{first.Password, "GET", "manifests/latest", 401},
			{e.Password, "GET", "manifests/latest", 200},
			{e.Password, "GET", "manifests/" + other, 404},
			{e.Password, "GET", "blobs/" + other, 404},
			{e.Password, "POST", "blobs/uploads/", 403},
			{e.Password, "PUT", "manifests/latest", 403},
		} {
			caller := registry.Endpoint{Host: e.Host, Username: e.Username, Password: tt.password}
			r := send(caller, tt.method, tt.path, nil)
			if r.status != tt.want {
				t.Errorf("%s %s with password %q = %d, %v; want %d",
					tt.method, tt.path, tt.password, r.status, r.err, tt.want)
			}
		}
	})
	if err != nil {
		t.Error(err)
	}
}

func TestPullResumesAfterDisconnect(t *testing.T) {
	f := newPullFixture(t)
	f.editBody = func(_ string, body io.Reader) io.Reader {
		content, _ := io.ReadAll(body)
		if len(content) < 60000 {
			return bytes.NewReader(content)
		}
		return io.MultiReader(bytes.NewReader(content[:60000]), iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	r, err := f.pullLayer(t)
	if err != nil || r.err != nil || !bytes.Equal(r.body, f.content) {
		t.Errorf("Pull() = %v; the engine received %d bytes (%v), want the layer", err, len(r.body), r.err)
	}
	if want := f.layer.Digest.String() + " bytes=60000-99999"; !slices.Contains(f.requests, want) {
		t.Errorf("requests = %q, want one for %s", f.requests, want)
	}
}

func TestPullReportsTheCauseOfAFailure(t *testing.T) {
	errFull := errors.New("disk full")
	for name, tt := range map[string]struct {
		fault func(*pullFixture)
		want  error
	}{
		"modified index":    {func(f *pullFixture) { f.corrupt(f.root) }, registry.ErrDigestMismatch},
		"modified manifest": {func(f *pullFixture) { f.corrupt(f.image) }, registry.ErrDigestMismatch},
		"modified layer":    {func(f *pullFixture) { f.corrupt(f.layer) }, registry.ErrDigestMismatch},
		"missing layer":     {func(f *pullFixture) { delete(f.blobs, f.layer.Digest.String()) }, api.NotFound},
		"no space":          {func(f *pullFixture) { f.checkSpace = func(int64) error { return errFull } }, errFull},
	} {
		t.Run(name, func(t *testing.T) {
			f := newPullFixture(t)
			tt.fault(f)
			r, err := f.pullLayer(t)
			if !errors.Is(err, tt.want) {
				t.Errorf("Pull() = %v, want %v", err, tt.want)
			}
			if len(r.body) >= len(f.content) || r.status == http.StatusOK && r.err == nil {
				t.Errorf("the engine received a complete response of %d bytes", len(r.body))
			}
		})
	}
}

// pushBlob pushes a blob in two requests, unless the endpoint already has it.
func pushBlob(e registry.Endpoint, content []byte) ocispec.Descriptor {
	d := describe(ocispec.MediaTypeImageLayer, content)
	if send(e, "HEAD", "blobs/"+d.Digest.String(), nil).status != http.StatusOK {
		upload := send(e, "POST", "blobs/uploads/", nil).location
		upload = send(e, "PATCH", upload, content[:1]).location
		send(e, "PUT", upload+"?digest="+d.Digest.String(), content[1:])
	}
	return d
}

func pushManifest(e registry.Endpoint, content []byte) ocispec.Descriptor {
	d := describe(ocispec.MediaTypeImageManifest, content)
	send(e, "PUT", "manifests/"+d.Digest.String(), content)
	return d
}

func TestPushUploadsOnlyWhatTheImageNeeds(t *testing.T) {
	s, dir, puts := newFakeServer(), t.TempDir(), 0
	base, config, layer := []byte("base"), []byte("{}"), make([]byte, api.TransferChunkBytes+10)
	s.add(ocispec.MediaTypeImageLayer, base)
	s.failPut = func() error {
		if puts++; puts == 1 {
			return io.ErrUnexpectedEOF
		}
		return nil
	}
	var image ocispec.Descriptor
	var log strings.Builder
	req := registry.PushRequest{TaskID: "task", Platform: "linux/arm64", Progress: &log}
	got, err := registry.NewProxy(dir, s).Push(t.Context(), req, func(_ context.Context, e registry.Endpoint) error {
		if r := send(e, "GET", "blobs/"+describe("", base).Digest.String(), nil); r.status != http.StatusNotFound {
			t.Errorf("GET of a blob during a push = %d, want 404", r.status)
		}
		attestation := pushManifest(e, imageManifest(pushBlob(e, []byte("provenance"))))
		image = pushManifest(e, imageManifest(pushBlob(e, config), pushBlob(e, base), pushBlob(e, layer)))
		root := index(forPlatform(attestation, "unknown", "unknown"), forPlatform(image, "linux", "arm64"))
		return send(e, "PUT", "manifests/"+registry.Tag, root).err
	})
	if err != nil || got != image.Digest.String() {
		t.Fatalf("Push() = %q, %v; want %s", got, err, image.Digest)
	}
	if want := len(config) + len(layer); s.uploaded != want {
		t.Errorf("uploaded %d bytes, want %d", s.uploaded, want)
	}
	if !strings.Contains(log.String(), "already exists") || !strings.Contains(log.String(), "pushed 918 kB") {
		t.Errorf("progress = %q, want a line for each layer", &log)
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		t.Errorf("the spool directory still has %v", entries)
	}
}

func TestPushRejectedByProxyReportsRequiredBodyLimit(t *testing.T) {
	s := newFakeServer()
	s.failPut = func() error { return &client.IntermediaryError{Status: http.StatusRequestEntityTooLarge} }
	req := registry.PushRequest{Progress: io.Discard}
	proxy := registry.NewProxy(t.TempDir(), s)
	_, err := proxy.Push(t.Context(), req, func(_ context.Context, e registry.Endpoint) error {
		return send(e, "PUT", "manifests/"+registry.Tag, imageManifest(pushBlob(e, []byte("{}")))).err
	})
	if !errors.Is(err, api.TooLarge) || !strings.Contains(err.Error(), "at least 1 MB") {
		t.Errorf("Push() = %v, want an error that names the required limit", err)
	}
}
