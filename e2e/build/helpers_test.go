package build

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"io/fs"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestMain(m *testing.M) { suite.Main(m) }

// newNode starts a server and one node, named node-1. It marks the test as parallel,
// and skips it unless the full suite is running (make test-full).
func newNode(t *testing.T) *testbed.Testbed {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	return testbed.New(t, suite.BinDir(t), engine.Docker, "--allow-signed")
}

// newBuilderAndSite returns the builder node-1 and the node "site", which is behind
// a proxy.
func newBuilderAndSite(t *testing.T) (*testbed.Testbed, *testbed.Proxied) {
	t.Helper()
	builder := newNode(t)
	builder.Beckon("node", "builder", "enable", "node-1")
	return builder, builder.AddProxiedNode("site")
}

// dockerfile returns a Dockerfile for an image that serves /www on port 8080.
func dockerfile(instructions ...string) string {
	return fmt.Sprintf("FROM %s\nWORKDIR /www\n%s\nCMD %s\n", testbed.BusyBox, strings.Join(instructions, "\n"),
		`["sh", "-c", "trap exit TERM; httpd -f -p 8080 & wait"]`)
}

// composeFile returns a project whose service web is built from the directory web
// and published on a port. Each extra is a "key: value" line to add to the service.
func composeFile(name string, port int, extra ...string) string {
	return fmt.Sprintf(`
name: %s
services:
  web:
    build: ./web
    ports: ["%d:8080"]
    %s
`, name, port, strings.Join(extra, "\n    "))
}

// writeShop writes the project "shop", whose page has the given text.
func writeShop(b *testbed.Testbed, text string, instructions ...string) {
	b.Write("compose.yaml", composeFile("shop", 8080))
	b.Write("web/Dockerfile", dockerfile(append([]string{"COPY . ."}, instructions...)...))
	b.Write("web/index.html", text)
}

// randomData returns incompressible data.
func randomData(size int) string {
	data := make([]byte, size)
	rand.Read(data)
	return string(data)
}

func listBuilds(b *testbed.Testbed, app string) []api.Build {
	return testfleet.Must(b.Server, api.ListBuilds, api.ListBuildsRequest{App: app}).Items
}

// waitForBuild waits until the app's latest build is in the given state, and
// returns the build.
func waitForBuild(t *testing.T, b *testbed.Testbed, app string, state api.BuildState) (build api.Build) {
	t.Helper()
	wait.For(t, fmt.Sprintf("the build of %s to be %s", app, state), func() error {
		builds := listBuilds(b, app)
		if len(builds) == 0 || builds[0].State != state {
			return fmt.Errorf("builds are %+v", builds)
		}
		build = builds[0]
		return nil
	})
	return build
}

func waitForLog(t *testing.T, b *testbed.Testbed, app, text string) {
	t.Helper()
	wait.For(t, "the build log to contain "+text, func() error {
		out, err := b.TryBeckon("build", "logs", app)
		if err != nil || !strings.Contains(out, text) {
			return fmt.Errorf("log is %q (error: %w)", out, err)
		}
		return nil
	})
}

// serveRegistry returns an address at which b's engine can reach the built-in
// registry, as an operator's workstation would.
func serveRegistry(t *testing.T, b *testbed.Testbed) string {
	t.Helper()
	target, err := url.Parse(b.Server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return b.ServeToNode(httputil.NewSingleHostReverseProxy(target))
}

// registryContent returns the concatenated, decompressed files of the registry.
func registryContent(t *testing.T, b *testbed.Testbed) string {
	t.Helper()
	var all bytes.Buffer
	dir := filepath.Join(b.Server.StorageDir, "registry")
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		all.Write(data)
		if layer, gzipErr := gzip.NewReader(bytes.NewReader(data)); gzipErr == nil {
			_, err = io.Copy(&all, layer)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func wantContains(t *testing.T, what, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("%s does not contain %q:\n%.4000s", what, want, text)
		}
	}
}

func wantOmits(t *testing.T, what, text string, secrets ...string) {
	t.Helper()
	for _, secret := range secrets {
		if strings.Contains(text, secret) {
			t.Errorf("%s contains %q", what, secret)
		}
	}
}
