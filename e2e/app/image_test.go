package app

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestRevisionsPinImages(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, "")
	r := startRegistry(t, b)
	first := r.push("v1", runtime.GOARCH)
	b.BeckonFails("beckon registry login", "deploy")
	r.login(b)
	b.Beckon("deploy")
	expectEqual(t, "digest", latestDeployment(b, "site").Images["web"].Digest, first)

	r.push("v2", runtime.GOARCH)
	b.Beckon("deploy")
	b.WaitForResponse(8080, "v2")
	b.Engine.Docker("image", "prune", "--all", "--force")
	b.Beckon("app", "rollback", "site")
	b.WaitForResponse(8080, "v1")

	r.push("v3", "s390x")
	b.BeckonFails("linux/s390x, node is linux/"+runtime.GOARCH, "deploy")
	b.WaitForResponse(8080, "v1")
}

func TestStopAndRemoveInterruptAPull(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, "")
	r := startRegistry(t, b)
	r.login(b)
	r.push("v1", runtime.GOARCH)
	b.Beckon("deploy")
	for i, action := range []string{"stop", "remove"} {
		r.push(action, runtime.GOARCH)
		r.hang.Store(true)
		deploy := testfleet.Must(b.Server, api.DeployApp, api.DeployAppRequest{App: "site"})
		wait.For(t, "the pull to hang", func() error {
			if n := r.hungRequests.Load(); n <= int32(i) {
				return fmt.Errorf("%d requests have hung", n)
			}
			return nil
		})
		b.Beckon("app", action, "site")
		expectEqual(t, "running containers", b.Engine.Docker("ps", "--quiet"), "")
		command := testfleet.Must(b.Server, api.GetCommand, api.CommandRequest{ID: deploy.Items[0].CommandID})
		expectEqual(t, "state of the deploy command", command.State, api.Superseded)
	}
}

func TestOnlyOldImagesOfAppsArePruned(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, "")
	r := startRegistry(t, b)
	r.login(b)
	var ids []string
	for i := range api.RetainedRevisions + 1 {
		r.push(fmt.Sprint(i), runtime.GOARCH)
		b.Beckon("deploy")
		ids = append(ids, latestDeployment(b, "site").Images["web"].ID)
	}
	wait.For(t, "the oldest image to be pruned", func() error {
		if images := b.Engine.Docker("images", "--no-trunc"); strings.Contains(images, ids[0]) {
			return fmt.Errorf("images are:\n%s", images)
		}
		return nil
	})
	suite.ExpectContains(t, b.Engine.Docker("images", "--no-trunc"), append(ids[1:], "example.test/busybox")...)
}

const registryUser, registryPassword = "robot", "registry-password"

// testRegistry is a password-protected image registry with one repository.
type testRegistry struct {
	t        *testing.T
	host     string
	layer    v1.Layer
	topLayer v1.Layer // optional
	handler  http.Handler

	fault        atomic.Pointer[registryFault] // if set, it handles authenticated requests
	pings        atomic.Int32                  // requests for /v2/; Docker sends one per pull
	hang         atomic.Bool                   // whether blob downloads block
	hungRequests atomic.Int32
}

// A registryFault handles a request in place of next.
type registryFault func(w http.ResponseWriter, req *http.Request, next http.Handler)

// startRegistry starts a registry and writes a Compose file that runs its image.
func startRegistry(t *testing.T, b *testbed.Testbed) *testRegistry {
	t.Helper()
	layer, err := tarball.LayerFromFile(b.Engine.RootFS(engine.Image{}))
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", b.Engine.Network.GatewayIP+":0")
	if err != nil {
		t.Fatal(err)
	}
	r := &testRegistry{
		t: t, host: listener.Addr().String(), layer: layer,
		handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))),
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r}}
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	b.Write("compose.yaml", `
name: site
services:
  web:
    image: `+r.host+`/site:latest
    command: [sh, -c, "echo $$VERSION >/tmp/index.html; $SERVE"]
    ports: ["8080:80"]
`)
	return r
}

func (r *testRegistry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.URL.Path == "/v2/" {
		r.pings.Add(1)
	}
	if user, password, _ := req.BasicAuth(); user != registryUser || password != registryPassword {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if r.hang.Load() && req.Method == http.MethodGet && strings.Contains(req.URL.Path, "/blobs/") {
		r.hungRequests.Add(1)
		<-req.Context().Done()
		return
	}
	if fault := r.fault.Load(); fault != nil {
		(*fault)(w, req, r.handler)
		return
	}
	r.handler.ServeHTTP(w, req)
}

func (r *testRegistry) login(b *testbed.Testbed) {
	testfleet.Must(b.Server, api.PutRegistryLogin, api.PutRegistryLoginRequest{
		Host: r.host, Username: registryUser, Password: registryPassword,
	})
}

// push moves the tag to a new image and returns its digest.
func (r *testRegistry) push(version, arch string) string {
	r.t.Helper()
	check := func(err error) {
		r.t.Helper()
		if err != nil {
			r.t.Fatal(err)
		}
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: arch, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Env: []string{"VERSION=" + version}},
	})
	check(err)
	image, err = mutate.AppendLayers(image, r.layer)
	check(err)
	if r.topLayer != nil {
		image, err = mutate.AppendLayers(image, r.topLayer)
		check(err)
	}
	tag, err := name.NewTag(r.host+"/site:latest", name.Insecure)
	check(err)
	check(remote.Write(tag, image, remote.WithTransport(&http.Transport{DisableKeepAlives: true}),
		remote.WithAuth(&authn.Basic{Username: registryUser, Password: registryPassword})))
	digest, err := image.Digest()
	check(err)
	return digest.String()
}
