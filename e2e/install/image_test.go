package install

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/helm"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/version"
)

// TestImages runs the images as docs/install.md describes, and deploys an app.
func TestImages(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	e := engine.New(t, engine.Docker)
	dist := build.Release(t, staticBinaries(t), "1.0.0+abc")
	for _, name := range []string{"beckon", "beckon-agent"} {
		e.Docker("load", "--input", filepath.Join(dist, name+"_1.0.0+abc_"+runtime.GOARCH+".docker.tar"))
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for _, name := range []string{"beckon", "agent"} {
			logs, _ := exec.Command("docker", "--host", e.Host, "logs", name).CombinedOutput()
			t.Logf("logs of %s:\n%s", name, logs)
		}
	})
	beckon := func(args ...string) string {
		return e.Docker(append([]string{"exec", "beckon", "beckon"}, args...)...)
	}
	waitFor := func(want string, args ...string) {
		t.Helper()
		wait.For(t, want, func() error {
			out, err := e.TryDocker(append([]string{"exec", "beckon", "beckon"}, args...)...)
			if err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("output is %q", out)
			}
			return err
		})
	}
	startServer := func() {
		e.Docker("run", "--detach", "--name", "beckon", "--publish", "8443:8443", "--cap-drop", "ALL",
			"--volume", "beckon-data:/var/lib/beckon", "--env", "BECKON_AGENT_URL=https://127.0.0.1:8443",
			"beckon:1.0.0_abc")
	}
	startServer()
	var token, pin []string
	wait.For(t, "the first token", func() error {
		logs := e.Docker("logs", "beckon")
		token = regexp.MustCompile(`BECKON_TOKEN=(\S+)`).FindStringSubmatch(logs)
		pin = regexp.MustCompile(`BECKON_CA_SHA256=(\S+)`).FindStringSubmatch(logs)
		if token == nil || pin == nil {
			return fmt.Errorf("output is %q", logs)
		}
		return nil
	})
	login := []string{"login", "https://localhost:8080", "--ca-sha256", pin[1], "--token", token[1]}
	beckon(login...)
	waitFor("1.0.0", "release", "list")
	if got := e.Docker("top", "beckon", "-o", "uid,pid"); !strings.Contains(got, "65532") {
		t.Errorf("docker top = %q, want user 65532", got)
	}
	beckon("backup", "/tmp/backup")
	roots := filepath.Join(t.TempDir(), "roots")
	e.Docker("cp", "beckon:/etc/ssl/certs/ca-certificates.crt", roots)
	if data, err := os.ReadFile(roots); err != nil || !x509.NewCertPool().AppendCertsFromPEM(data) {
		t.Errorf("the image has no CA roots (error: %v)", err)
	}

	joinToken := regexp.MustCompile(`bkn_\w+`).FindString(beckon("token", "create", "--name", "web-1", "--auto-approve"))
	e.Docker("run", "--detach", "--name", "agent", "--network", "host",
		"--volume", strings.TrimPrefix(e.Host, "unix://")+":/var/run/docker.sock",
		"--volume", t.TempDir()+":/var/lib/beckon-agent", "--env", "BECKON_JOIN_TOKEN="+joinToken,
		"beckon-agent:1.0.0_abc", "join", "--url", "https://127.0.0.1:8443", "--ca-sha256", pin[1])
	waitFor("online", "node", "list")
	waitFor("upgrades_disabled", "node", "show", "web-1", "--output", "json")
	e.Import(engine.Image{Name: "sleeper:1", Instructions: []string{`CMD ["/bin/sleep", "3600"]`}})
	beckon("app", "put", "sleeper", "--image", "sleeper:1", "--node", "web-1")
	beckon("deploy", "sleeper")
	if e.Docker("ps", "--quiet", "--filter", "ancestor=sleeper:1") == "" {
		t.Error("the app has no running container")
	}

	// Both stop cleanly as PID 1, and their volumes hold all of their state.
	e.Docker("stop", "beckon", "agent")
	if got := e.Docker("inspect", "--format", "{{.State.ExitCode}}", "beckon", "agent"); got != "0\n0" {
		t.Errorf("exit codes = %q, want 0 and 0", got)
	}
	e.Docker("rm", "beckon")
	startServer()
	e.Docker("start", "agent")
	waitFor("logged in", login...)
	beckon("app", "restart", "sleeper")

	t.Run("multi-platform archive", func(t *testing.T) {
		e := engine.New(t, engine.Containerd)
		e.Docker("load", "--input", filepath.Join(dist, "beckon-agent_1.0.0+abc.oci.tar"))
		if got := e.Docker("run", "--rm", "beckon-agent:1.0.0_abc", "--version"); got != "beckon-agent 1.0.0" {
			t.Errorf("--version = %q, want beckon-agent 1.0.0", got)
		}
	})
	t.Run("Kubernetes agent", func(t *testing.T) { checkKubeAgentRelease(t, e, dist) })
}

// checkKubeAgentRelease verifies that the packaged chart refers to the image of the
// same release, and that the image runs under the chart's restrictions.
func checkKubeAgentRelease(t *testing.T, e *engine.Engine, dist string) {
	const image = "beckon-kube-agent:1.0.0_abc"
	e.Docker("load", "--input", filepath.Join(dist, "beckon-kube-agent_1.0.0+abc_"+runtime.GOARCH+".docker.tar"))
	got := e.Docker("run", "--rm", "--read-only", "--cap-drop", "ALL", image, "--version")
	if got != "beckon-kube-agent 1.0.0" {
		t.Errorf("--version = %q, want beckon-kube-agent 1.0.0", got)
	}
	// The kubelet can verify runAsNonRoot only for a numeric user.
	if got := e.Docker("inspect", "--format", "{{.Config.User}}", image); got != "65532:65532" {
		t.Errorf("user = %q, want 65532:65532", got)
	}

	chart := filepath.Join(dist, "beckon-kube-agent-1.0.0+abc.tgz")
	values := "--set-string=server.url=" + helm.ServerURL + ",server.caSHA256=" + helm.CASHA256 +
		",join.token=" + helm.Token
	if _, err := helm.Run(t, "lint", "--strict", chart, values); err != nil {
		t.Error(err)
	}
	if out, err := helm.Run(t, "template", chart, values); err != nil || !strings.Contains(out, "/"+image+`"`) {
		t.Errorf("helm template = %v, want the image %s:\n%s", err, image, out)
	}
}

// staticBinaries returns a directory with binaries of version 1.0.0 that need no
// C library, unlike those built with the race detector.
func staticBinaries(t *testing.T) string {
	t.Helper()
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w "+version.LinkerFlag("1.0.0"), "-o", dir,
		"./server/cmd/beckon", "./agent/cmd/beckon-agent", "./agent/cmd/beckon-kube-agent")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return dir
}
