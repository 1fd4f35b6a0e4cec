package security

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing/fstest"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// canaryCompose uses every way of passing a confidential value to a container.
const canaryCompose = `
name: docker-app
services:
  web:
    image: ${IMAGE}
    pull_policy: always # fails without the registry password
    ports: ["127.0.0.1::8080"]
    environment: {PASSWORD: "${PASSWORD}"}
    volumes: ["./conf:/conf:ro"]
    secrets: [key]
    x-beckon: {secrets: [shop]}
secrets:
  key: {file: key.txt}
`

// startRegistry pushes the test image to a new private registry, stores the
// password on the server and returns the image's name.
func (fx *canaryFixture) startRegistry() (image string) {
	fx.t.Helper()
	password := fx.newCanary("registry password")
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	var private atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, got, _ := r.BasicAuth(); private.Load() && got != password {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	fx.t.Cleanup(server.Close)
	host := server.Listener.Addr().String()
	image = host + "/web:1"
	fx.docker("tag", suite.Image(fx.t), image)
	fx.docker("push", image)
	private.Store(true)
	testfleet.Must(fx.fleet, api.PutRegistryLogin, api.PutRegistryLoginRequest{
		Host: host, Username: "robot", Password: password,
	})
	return image
}

// deployCompose deploys canaryCompose with new canaries and verifies that they
// reach the container. The secret set shop must exist.
func (fx *canaryFixture) deployCompose(image string) api.Deployment {
	fx.t.Helper()
	dir := fx.t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"compose.yaml":  {Data: []byte(canaryCompose)},
		".env":          {Data: []byte("IMAGE=" + image + "\nPASSWORD=" + fx.newCanary("env value"))},
		"conf/app.conf": {Data: []byte(fx.newCanary("mounted file"))},
		"key.txt":       {Data: []byte(fx.newCanary("Compose secret"))},
	})
	if err != nil {
		fx.t.Fatal(err)
	}
	cmd := exec.CommandContext(fx.t.Context(), filepath.Join(fx.fleet.BinDir, "beckon"),
		"deploy", "--node", fx.node.Name, "--timeout", "1m")
	cmd.Dir, cmd.Env = dir, proc.Environ("BECKON_URL="+fx.fleet.URL, "BECKON_TOKEN="+fx.fleet.Token)
	cmd.Stdout, cmd.Stderr = fx.log, fx.log
	if err := cmd.Run(); err != nil {
		fx.t.Fatalf("beckon deploy: %v\n%s", err, fx.log.String())
	}

	d := testfleet.Must(fx.fleet, api.ListDeployments, api.ListDeploymentsRequest{App: "docker-app"}).Items[0]
	id := d.Instances[0].ID
	env := fx.docker("inspect", "--format", "{{.Config.Env}}", id)
	for name, content := range map[string]string{
		"env value":      env,
		"app secret":     env,
		"mounted file":   fx.docker("cp", id+":/conf/app.conf", "-"),
		"Compose secret": fx.docker("cp", id+":/run/secrets/key", "-"),
	} {
		if !strings.Contains(content, fx.canaries[name]) {
			fx.t.Errorf("the %s did not reach the container", name)
		}
	}
	return d
}

func (fx *canaryFixture) docker(args ...string) string {
	fx.t.Helper()
	out, err := dockerenv.Docker(args...)
	if err != nil {
		fx.t.Fatal(err)
	}
	return out
}
