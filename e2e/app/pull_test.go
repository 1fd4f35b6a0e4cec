package app

import (
	"bytes"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// addRandomLayer adds a top layer of size random bytes to the images that are pushed
// afterward.
func (r *testRegistry) addRandomLayer(size int64) {
	layer, err := random.Layer(size, types.DockerLayer)
	if err != nil {
		r.t.Fatal(err)
	}
	r.topLayer = layer
}

// respondWithError returns a fault that fails each request for a manifest.
func respondWithError(status int, code string) registryFault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if !strings.Contains(req.URL.Path, "/manifests/") {
			next.ServeHTTP(w, req)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"errors": [{"code": %q}]}`, code)
	}
}

// corruptLayers is a fault that modifies the last byte of each large response.
func corruptLayers(w http.ResponseWriter, req *http.Request, next http.Handler) {
	recorder := httptest.NewRecorder()
	next.ServeHTTP(recorder, req)
	body := recorder.Body.Bytes()
	if len(body) > 10_000 {
		body[len(body)-1]++
	}
	w.Header().Set("Content-Type", recorder.Header().Get("Content-Type"))
	w.WriteHeader(recorder.Code)
	w.Write(body)
}

func TestFailedPullsNameTheirCause(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, "")
	r := startRegistry(t, b)
	r.login(b)
	b.Edit("compose.yaml", "    ports:", "    pull_policy: always\n    ports:")
	r.push("v1", runtime.GOARCH)
	b.Beckon("deploy")
	container := b.Container("site", "web")

	r.addRandomLayer(20_000)
	r.push("v2", runtime.GOARCH)
	var output strings.Builder
	for _, tt := range []struct {
		fault    registryFault
		message  string
		attempts int32
	}{
		{respondWithError(401, "UNAUTHORIZED"), "was denied", 1},
		{respondWithError(403, "DENIED"), "was denied", 1},
		{respondWithError(404, "MANIFEST_UNKNOWN"), "not found in the registry", 1},
		{respondWithError(429, "TOOMANYREQUESTS"), "rate limit", 3},
		{respondWithError(503, "UNAVAILABLE"), "temporarily unavailable", 3},
		{corruptLayers, "does not match its digest", 1},
	} {
		r.fault.Store(&tt.fault)
		r.pings.Store(0)
		output.WriteString(b.BeckonFails(tt.message, "deploy"))
		expectEqual(t, "pulls that failed with "+tt.message, r.pings.Load(), tt.attempts)
	}

	// Docker allows plain HTTP only for the test network's gateway IP, so serve the
	// registry at another address.
	listener, err := net.Listen("tcp", b.Engine.Network.ExternalIP+":0")
	if err != nil {
		t.Fatal(err)
	}
	plain := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r}}
	plain.Start()
	defer plain.Close()
	if err := b.Engine.Network.AddRoute(b.Engine.Network.ExternalIP); err != nil {
		t.Fatal(err)
	}
	b.Edit("compose.yaml", r.host, listener.Addr().String())
	b.BeckonFails("uses plain HTTP", "deploy")
	b.Edit("compose.yaml", listener.Addr().String(), r.host)
	expectEqual(t, "container after the failed pulls", b.Container("site", "web"), container)
	b.WaitForResponse(8080, "v1")

	var busyOnce registryFault = func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if r.pings.Load() == 1 {
			respondWithError(429, "TOOMANYREQUESTS")(w, req, next)
		} else {
			next.ServeHTTP(w, req)
		}
	}
	r.fault.Store(&busyOnce)
	r.pings.Store(0)
	b.Beckon("deploy")
	b.WaitForResponse(8080, "v2")

	expectOmits(t, output.String()+b.Server.Logs(), registryPassword)
	expectNoFileContains(t, b.Node.State, registryPassword)
	expectNoFileContains(t, filepath.Dir(strings.TrimPrefix(b.Engine.Host, "unix://")), registryPassword)
}

func expectNoFileContains(t *testing.T, dir, text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // running processes may delete files
		}
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
			t.Errorf("%s contains %q", path, text)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// useSmallDisk restarts Docker with its data directory on an empty tmpfs of the given
// size, and returns that directory.
func useSmallDisk(t *testing.T, b *testbed.Testbed, size string) string {
	dir := b.Engine.Docker("info", "--format", "{{.DockerRootDir}}")
	b.Engine.Stop()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size="+size, "tmpfs", dir).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "--lazy", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	b.Engine.Start()
	return dir
}

func TestOldImagesDoNotFillASmallDisk(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, "")
	dir := useSmallDisk(t, b, "128m")
	b.Engine.Import(engine.Image{Name: "unrelated:1"})
	r := startRegistry(t, b)
	r.login(b)
	var ids []string
	for i := range 9 { // fewer images than the agent retains, but more than fit on the disk
		r.addRandomLayer(16 << 20)
		r.push(fmt.Sprint("v", i), runtime.GOARCH)
		b.Beckon("deploy")
		ids = append(ids, latestDeployment(b, "site").Images["web"].ID)
	}
	images := b.Engine.Docker("images", "--no-trunc")
	suite.ExpectContains(t, images, "unrelated", ids[7], ids[8])
	expectOmits(t, images, ids[0])

	// With this file on the disk, pruning old images cannot free enough space.
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 40<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	r.push("v9", runtime.GOARCH)
	b.BeckonFails("not enough disk space", "deploy")
	b.WaitForResponse(8080, "v8")
	b.Beckon("app", "rollback", "site", "--revision", "8")
	b.WaitForResponse(8080, "v7")
}

// Internal images are those in the server's built-in registry, beckon.internal.
func TestInternalImagesWorkWithoutTheServer(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  web:
    image: beckon.internal/site:1
    command: [sh, -c, "echo $$VERSION >/tmp/index.html; $SERVE"]
    ports: ["8080:80"]
`)
	b.Env = []string{"DOCKER_HOST=" + b.Engine.Host}
	for _, version := range []string{"v1", "v2"} {
		b.Engine.Import(engine.Image{Name: "site:1", Instructions: []string{"ENV VERSION=" + version}})
		b.Beckon("image", "push", "site:1")
		b.Engine.Docker("rmi", "site:1")
		b.Beckon("deploy")
		b.WaitForResponse(8080, version)
	}
	b.Beckon("app", "rollback", "site")
	b.WaitForResponse(8080, "v1")
	expectOmits(t, b.Engine.Docker("images", "--digests"), "127.0.0.1")

	localName := b.Engine.Docker("ps", "--format", "{{.Image}}")
	suite.ExpectContains(t, localName, "/internal/site:1-")
	b.Write("other.yaml", "name: other\nservices: {web: {image: '"+localName+"'}}\n")
	b.BeckonFails("reserved for the agent's cache", "deploy", "-f", "other.yaml")

	b.Server.Stop()
	b.Node.Process.Kill()
	b.Engine.Docker("rm", "--force", b.Container("site", "web"))
	b.Engine.Kill()
	b.Engine.Start()
	b.Node.StartNoWait()
	b.WaitForResponse(8080, "v1")
}
