package registry_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/registry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// engineFixture connects a real engine to a fake server.
type engineFixture struct {
	*fakeServer
	t      *testing.T
	daemon *engine.Engine
	driver *docker.Driver
}

func TestPullAndPushWithRealEngines(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Containerd, engine.Podman} {
		t.Run(string(kind), func(t *testing.T) {
			daemon := engine.New(t, kind)
			for name, test := range map[string]func(engineFixture){
				"pull": testPull, "failed pulls": testFailedPulls, "push": testPush,
			} {
				t.Run(name, func(t *testing.T) {
					s := newFakeServer()
					d, err := docker.New(docker.Config{Host: daemon.Host, Registry: registry.NewProxy(t.TempDir(), s)})
					if err != nil {
						t.Fatal(err)
					}
					defer d.Close()
					f := engineFixture{s, t, daemon, d}
					test(f)
					if images := f.images(); strings.Contains(images, "127.0.0.1") {
						t.Errorf("a loopback name remains:\n%s", images)
					}
				})
			}
		})
	}
}

func (f engineFixture) images() string { return f.daemon.Docker("images", "--digests", "--no-trunc") }

// ensure calls EnsureImage inside the engine's network namespace, so that the engine
// can reach the registry proxy on its loopback address.
func (f engineFixture) ensure(req docker.ImageRequest) (img docker.Image, err error) {
	err = f.daemon.Network.Do(func() (err error) {
		img, err = f.driver.EnsureImage(f.t.Context(), req)
		return err
	})
	return img, err
}

// addImage adds a BusyBox image to the server, and returns its index and its layer.
func (f engineFixture) addImage() (root, layer ocispec.Descriptor) {
	rootfs, err := os.ReadFile(f.daemon.RootFS(engine.Image{}))
	if err != nil {
		f.t.Fatal(err)
	}
	rootfs = append(rootfs, make([]byte, 512*len(f.t.Name()))...) // pad it so that each test has its own layer
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	w.Write(rootfs)
	w.Close()
	layer = f.add(ocispec.MediaTypeImageLayerGzip, compressed.Bytes())
	config := f.add(ocispec.MediaTypeImageConfig, encode(ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH},
		Config:   ocispec.ImageConfig{Cmd: []string{"echo", "hello"}},
		RootFS:   ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{digest.FromBytes(rootfs)}},
	}))
	image := f.add(ocispec.MediaTypeImageManifest, imageManifest(config, layer))
	return f.add(ocispec.MediaTypeImageIndex, index(forPlatform(image, "linux", runtime.GOARCH))), layer
}

func testPull(f engineFixture) {
	t := f.t
	root, _ := f.addImage()
	req := docker.ImageRequest{
		Reference: "beckon.internal/shop/web:1.4", Pin: api.NodeImage{Digest: root.Digest.String()},
	}
	img, err := f.ensure(req)
	if err != nil || !img.Pulled || img.Digest != req.Pin.Digest {
		t.Fatalf("EnsureImage() = %+v, %v; want a pull of %s", img, err, req.Pin.Digest)
	}
	clear(f.blobs)
	req.Policy = api.PullAlways
	if cached, err := f.ensure(req); err != nil || cached.NodeImage != img.NodeImage {
		t.Errorf("EnsureImage() without the server = %+v, %v; want %+v", cached, err, img.NodeImage)
	}

	tag := "localhost/beckon/internal/shop/web:1.4-" + root.Digest.Encoded()[:12]
	if out := f.daemon.Docker("run", "--rm", "--network", "none", tag); out != "hello" {
		t.Errorf("the image printed %q, want hello", out)
	}
	instance, err := f.driver.Create(t.Context(), workload.InstanceSpec{
		Identity: workload.Identity{App: "shop", Service: "web", Replica: 1, ConfigHash: "0"}, ImageID: img.ID,
		Config: api.Service{Image: req.Reference, Container: api.ContainerOptions{NetworkMode: "none"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := f.daemon.Docker("ps", "--all", "--format", "{{.Image}}"); got != tag {
		t.Errorf("docker ps shows the image as %q, want %q", got, tag)
	}

	id := strings.TrimPrefix(img.ID, "sha256:")
	for _, name := range []string{tag, strings.TrimPrefix(tag, "localhost/"), "sha256:" + id[:8], "sha256:" + id} {
		if other, err := f.ensure(docker.ImageRequest{Reference: name, Policy: api.PullNever}); err == nil {
			t.Errorf("EnsureImage(%s) = %+v, want an error for another app's image", name, other)
		}
	}

	err = errors.Join(f.driver.Remove(t.Context(), instance.ID), f.driver.EvictImage(t.Context(), img.ID))
	if err != nil {
		t.Fatal(err)
	}
	if images := f.images(); strings.Contains(images, id) {
		t.Errorf("the image was not pruned:\n%s", images)
	}
}

func testFailedPulls(f engineFixture) {
	root, layer := f.addImage()
	req := docker.ImageRequest{Reference: api.InternalImage("shop.build", root.Digest.String())}
	expect := func(err error, reason docker.Reason, text string) {
		f.t.Helper()
		if !errors.Is(err, reason) || !strings.Contains(err.Error(), text) {
			f.t.Errorf("EnsureImage() = %v, want %s with %q", err, reason, text)
		}
	}
	_, err := f.driver.EnsureImage(f.t.Context(), req) // outside the engine's network namespace
	expect(err, docker.Unsupported, "cannot reach the agent on 127.0.0.1")

	f.corrupt(layer)
	_, err = f.ensure(req)
	expect(err, docker.ImageCorrupt, "modified in transit")

	_, err = f.ensure(docker.ImageRequest{Reference: api.InternalImage("shop.build", digest.FromString("").String())})
	expect(err, docker.ImageUnknown, "not in the built-in registry")

	_, err = f.ensure(docker.ImageRequest{Reference: "beckon.internal/shop:1"})
	expect(err, docker.Refused, "did not resolve")
}

func testPush(f engineFixture) {
	t := f.t
	f.daemon.Import(engine.Image{Name: "built:1", Instructions: []string{`CMD ["echo", "pushed"]`}})
	var digests [2]string
	var uploaded [2]int
	for i := range digests {
		err := f.daemon.Network.Do(func() (err error) {
			digests[i], err = f.driver.Push(t.Context(), "task", "built:1", "linux/"+runtime.GOARCH, io.Discard)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		uploaded[i] = f.uploaded
	}
	if digests[0] != digests[1] || uploaded[0] != uploaded[1] {
		t.Errorf("two pushes returned %q after %d bytes, want one digest and nothing sent twice", digests, uploaded)
	}
	f.daemon.Docker("rmi", "built:1")
	err := f.daemon.Network.Do(func() error {
		image := api.InternalImage("shop.build", digests[0])
		return f.driver.PullAs(t.Context(), image, "linux/"+runtime.GOARCH, "localhost/copy:1", io.Discard)
	})
	if err != nil {
		t.Fatal(err)
	}
	if out := f.daemon.Docker("run", "--rm", "--network", "none", "localhost/copy:1"); out != "pushed" {
		t.Errorf("the image printed %q, want pushed", out)
	}
	f.daemon.Docker("rmi", "localhost/copy:1")
}
