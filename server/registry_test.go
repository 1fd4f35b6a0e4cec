package server

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// putImageConfig stores the config blob of an image without layers, and returns the
// image's manifest.
func (s *testServer) putImageConfig(repo string) (manifest string) {
	s.t.Helper()
	const config = `{"os": "linux", "architecture": "amd64"}`
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(config)))
	if err := s.svc.Registry.PutBlob(s.t.Context(), repo, digest, strings.NewReader(config)); err != nil {
		s.t.Fatal(err)
	}
	return fmt.Sprintf(`{"schemaVersion": 2, "config": {"digest": %q, "size": %d}}`, digest, len(config))
}

// pushImage pushes an image without layers as REPO:latest.
func (s *testServer) pushImage(repo string) response {
	s.t.Helper()
	got := s.asAdmin("PUT", "/v2/"+repo+"/manifests/latest", s.putImageConfig(repo))
	if got.StatusCode != http.StatusCreated {
		s.t.Fatalf("push %s: %s %s", repo, got.Status, got.body)
	}
	return got
}

func (m *mutationChecker) checkRegistryRoutes() {
	for _, repo := range []string{"one", "two"} {
		m.wantAudited("PUT /v2/{name}/manifests/{reference}", func() response { return m.pushImage(repo) })
	}
	m.wantAudited("DELETE /v2/{name}/manifests/{reference}", func() response {
		return m.asAdmin("DELETE", "/v2/one/manifests/latest", "")
	})
	m.wantAudited("DELETE "+api.DeleteImage.Path, func() response {
		return m.asAdmin("DELETE", api.DeleteImage.Path+"?reference=two", "")
	})
	m.checkRoute("POST", "/images/prune", "", `{}`)
}

func TestGetBlobInSignedMode(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{AllowSigned: true})
	_, assigned := s.join("assigned")
	_, other := s.join("other")
	digest := s.pushImage("shop").Header.Get("Docker-Content-Digest")
	s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{"node": "assigned",
		"spec": {"services": {"web": {"image": "beckon.internal/shop"}}}}`).decode(t, 201, new(api.DeployAppResponse))

	client, path := s.client(http1, nil), pathParam.ReplaceAllString(api.GetBlob.Path, digest)
	got, signed := s.sendAndVerifySignature(client, s.sign(assigned, "GET", path, "", "Range", "bytes=2-14"))
	if got.StatusCode != http.StatusPartialContent || string(got.body) != "schemaVersion" || signed ||
		got.Header.Get("ETag") != `"`+digest+`"` {
		t.Errorf("GET = %s %q, %v, signed %t; want an unsigned range", got.Status, got.body, got.Header, signed)
	}
	got, signed = s.sendAndVerifySignature(client, s.sign(other, "GET", path, ""))
	if got.wantError(t, "another node", api.NotFound); !signed {
		t.Error("the error is not signed")
	}
}

// By default, a backup omits images. They survive a restore on the same machine but are
// missing on a new one. In both cases, the restore pauses garbage collection.
func TestRestoreAndRegistry(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cfg := Config{DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	var backup []byte
	t.Run("back up", func(t *testing.T) {
		s := startServer(t, cfg)
		s.pushImage("before")
		backup = createBackup(t, cfg, "")
		s.pushImage("after")
	})
	for name, dir := range map[string]string{"same machine": cfg.DataDir, "new machine": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			missing := dir != cfg.DataDir
			target := Config{DataDir: dir, Log: cfg.Log}
			res, err := Restore(t.Context(), target, bytes.NewReader(backup), RestoreOptions{Replace: true})
			if err != nil || !res.Manifest.OmittedImages || res.ImagesMissing != missing {
				t.Fatalf("Restore() = %+v, %v; want omitted images and ImagesMissing = %t", res, err, missing)
			}
			s := startServer(t, target)
			for _, repo := range []string{"before", "after"} {
				_, err := s.svc.Registry.Resolve(t.Context(), repo, registry.Access{})
				if missing {
					servertest.WantCode(t, repo, err, api.NotFound)
				} else if err != nil {
					t.Errorf("Resolve(%s) = %v", repo, err)
				}
			}
			_, err = s.svc.Registry.Prune(t.Context(), api.PruneImagesRequest{})
			servertest.WantCode(t, "prune after a restore", err, api.InvalidState)
		})
	}
}

func TestDockerPushAndPull(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	docker := engine.New(t, engine.Docker)
	operators, err := net.Listen("tcp", fmt.Sprint(docker.Network.GatewayIP)+":0")
	if err != nil {
		t.Fatal(err)
	}
	s := startServerOn(t, Config{}, Listeners{Agents: listen(t), Operators: operators, OperatorsTLS: true})
	host := operators.Addr().String()
	image := host + "/shop/web:1"
	docker.Import(engine.Image{Name: image})
	id := docker.Docker("inspect", "--format", "{{.Id}}", image)

	if _, err := docker.TryDocker("push", image); err == nil {
		t.Error("docker push succeeded without a login")
	}
	if _, err := docker.TryDocker("login", "-u", "any", "-p", "bkn_op_wrong", host); err == nil {
		t.Error("docker login accepted an invalid token")
	}
	docker.Docker("login", "-u", "any", "-p", s.token, host)
	docker.Docker("push", image)
	docker.Docker("tag", image, host+"/blog:1")
	if out := docker.Docker("push", host+"/blog:1"); !strings.Contains(out, "Mounted from shop/web") {
		t.Errorf("the push to a second repository did not mount the layer:\n%s", out)
	}
	docker.Docker("tag", image, host+"/shop.build:1")
	_, err = docker.TryDocker("push", host+"/shop.build:1")
	if err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("push to shop.build = %v, want a read-only error", err)
	}
	docker.Docker("rmi", "--force", id)
	docker.Docker("pull", image)
	if got := docker.Docker("inspect", "--format", "{{.Id}}", image); got != id {
		t.Errorf("pulled image %s, want %s", got, id)
	}
}
