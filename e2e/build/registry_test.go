package build

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// buildLocally builds an image with the docker CLI, as on a workstation.
func buildLocally(b *testbed.Testbed, image, text string) {
	writeShop(b, text)
	b.Engine.Docker("build", "--tag", image, b.Dir+"/web")
}

func deployImage(b *testbed.Testbed, image string, flags ...string) {
	b.Beckon("app", "put", "shop", "--image", image, "--node", b.Node.Name, "--publish", "8080:8080")
	b.Beckon(append([]string{"deploy", "shop"}, flags...)...)
}

func TestPushedImagesRunBehindProxy(t *testing.T) {
	workstation := newNode(t)
	site, host := workstation.AddProxiedNode("site"), serveRegistry(t, workstation)
	buildLocally(workstation, host+"/shop/web:1", "v1")
	if _, err := workstation.Engine.TryDocker("push", host+"/shop/web:1"); err == nil {
		t.Error("docker push succeeded without a login")
	}
	workstation.Engine.Docker("login", "--username", "admin", "--password", site.Server.Token, host)
	workstation.Engine.Docker("push", host+"/shop/web:1")
	deployImage(site.Testbed, "beckon.internal/shop/web:1")
	site.WaitForResponse(8080, "v1")

	// The tag moves, and is then removed. Both revisions still need their images.
	buildLocally(workstation, "shop/web:1", "v2")
	workstation.Env = []string{"DOCKER_HOST=" + workstation.Engine.Host}
	wantContains(t, "the output", workstation.Beckon("image", "push", "shop/web:1"), "beckon.internal/shop/web:1")
	deployImage(site.Testbed, "beckon.internal/shop/web:1")
	site.WaitForResponse(8080, "v2")
	site.Beckon("image", "remove", "shop/web:1")
	site.Beckon("image", "prune", "--all")

	other := workstation.AddProxiedNode("other")
	site.Beckon("app", "rollback", "shop")
	site.WaitForResponse(8080, "v1")
	site.BeckonFails("beckon image push", "deploy", "shop", "--node", "other")
	digest := testfleet.Must(site.Server, api.ListRevisions,
		api.ListRevisionsRequest{App: "shop"}).Items[0].Images["shop"]
	deployImage(other.Testbed, digest)
	other.WaitForResponse(8080, "v1")
}

// startExternalRegistry starts an HTTPS registry that b's engine can reach, restarts
// the server to trust it, and returns its address.
func startExternalRegistry(t *testing.T, b *testbed.Testbed) string {
	t.Helper()
	ip := b.Engine.Network.GatewayIP
	cert, key := testcert.New(t, "registry", time.Now().Add(time.Hour), ip)
	pair, pairErr := tls.X509KeyPair([]byte(cert), []byte(key))
	listener, listenErr := net.Listen("tcp", ip+":0")
	if err := errors.Join(pairErr, listenErr); err != nil {
		t.Fatal(err)
	}
	discard := log.New(io.Discard, "", 0)
	server := &httptest.Server{
		Listener: listener, TLS: &tls.Config{Certificates: []tls.Certificate{pair}},
		Config: &http.Server{Handler: registry.New(registry.Logger(discard)), ErrorLog: discard},
	}
	server.StartTLS()
	t.Cleanup(server.Close)

	b.Write("registry.pem", cert)
	b.Server.Stop()
	b.Server.Env = []string{
		"SSL_CERT_FILE=" + filepath.Join(b.Dir, "registry.pem"), "BECKON_NO_RESOLVE_IMAGES=0", "NO_PROXY=*",
	}
	b.Server.Start("")
	return listener.Addr().String()
}

func TestMirroredAppNeedsNoOtherRegistry(t *testing.T) {
	workstation := newNode(t)
	image := startExternalRegistry(t, workstation) + "/vendor/web:1"
	site := workstation.AddProxiedNode("site")
	buildLocally(workstation, image, "v1")
	workstation.Engine.Docker("push", image)

	site.Beckon("app", "put", "shop", "--image", image, "--node", "site")
	site.BeckonFails("cannot reach the registry", "deploy", "shop")
	deployImage(site.Testbed, image, "--mirror")
	site.WaitForResponse(8080, "v1")

	// Mirroring stays on, and follows the tag.
	buildLocally(workstation, image, "v2")
	workstation.Engine.Docker("push", image)
	deployImage(site.Testbed, image)
	site.WaitForResponse(8080, "v2")
}

// The third build has the same source as the first, so both have the same digest.
func TestOldImagesAreDeletedAndRetainedOnesAreNot(t *testing.T) {
	builder, site := newBuilderAndSite(t)
	site.Engine.Docker("tag", testbed.BusyBox, "example.test/unrelated:1")
	versions := []string{"kept", "dropped", "kept"}
	for i := len(versions); i < api.RetainedRevisions+2; i++ {
		versions = append(versions, fmt.Sprint("filler-", i))
	}
	images := map[string]string{}
	for _, version := range versions {
		writeShop(builder, "page-"+version)
		builder.Write("compose.yaml", composeFile("shop", 8080, "healthcheck: {test: 'true', interval: 100ms}"))
		builder.Beckon("deploy", "--node", "site")
		images[version] = site.Engine.Docker("inspect", "--format", "{{.Image}}", site.Container("shop", "web"))
	}
	builder.Beckon("image", "prune", "--all")
	content := registryContent(t, builder)
	wantContains(t, "the registry", content, "page-kept")
	wantOmits(t, "the registry", content, "page-dropped")
	for _, b := range []*testbed.Testbed{builder, site.Testbed} {
		wait.For(t, "the old image to be removed from "+b.Node.Name, func() error {
			if list := b.Engine.Docker("images", "--all", "--no-trunc"); strings.Contains(list, images["dropped"]) {
				return fmt.Errorf("images are:\n%s", list)
			}
			return nil
		})
	}
	site.Engine.Docker("inspect", "example.test/unrelated:1", images["kept"])

	builder.Node.Process.Kill()
	site.Beckon("app", "rollback", "shop", "--revision", "3")
	site.WaitForResponse(8080, "page-kept")
}

func TestRestoredServerKeepsImagesOfNewerRevisions(t *testing.T) {
	_, site := newBuilderAndSite(t)
	writeShop(site.Testbed, "page-1")
	site.Beckon("deploy", "--node", "site")
	site.Beckon("backup", "backup", "--data", site.Server.DataDir)
	writeShop(site.Testbed, "page-2")
	site.Beckon("deploy")

	site.Server.Stop()
	site.Beckon("restore", "backup", "--data", site.Server.DataDir, "--replace")
	site.Server.Start("")
	site.BeckonFails("beckon fleet resume", "image", "prune", "--all")
	wantContains(t, "the registry", registryContent(t, site.Testbed), "page-1", "page-2")
	site.WaitForResponse(8080, "page-2")

	writeShop(site.Testbed, "page-3")
	site.Beckon("deploy")
	site.WaitForResponse(8080, "page-3")
}
