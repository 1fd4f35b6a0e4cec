package buildpacks

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const (
	fakeBuilder = "example.test/builder:1"
	testTag     = "localhost/beckon-test/built:1"
)

type ensureFunc func(reference string) error

func (f ensureFunc) Ensure(_ context.Context, reference string) (string, error) {
	return reference, f(reference)
}

type writerFunc func(p []byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

func newRequest(t *testing.T, files map[string]string) Request {
	dir := t.TempDir()
	for name, content := range files {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	source, err := os.OpenRoot(dir)
	check(t, err)
	t.Cleanup(func() { source.Close() })
	return Request{
		ID: "task1", App: "shop", Service: "web", Platform: "linux/" + runtime.GOARCH, Tag: testTag,
		Source: source, WorkDir: t.TempDir(), Log: t.Output(), Images: ensureFunc(func(string) error { return nil }),
		Input: api.BuildInput{Port: 3000, Settings: api.BuildSettings{BuilderImage: fakeBuilder}},
	}
}

func newBuilder(t *testing.T, host string) *Builder {
	driver, err := docker.New(docker.Config{Host: host, Namespace: "beckon-test"})
	check(t, err)
	t.Cleanup(func() { driver.Close() })
	return New(driver)
}

func TestBuildWithFakeBuilderImage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Containerd} {
		t.Run(string(kind), func(t *testing.T) {
			e := engine.New(t, kind)
			e.ImportBuildpacksBuilder(fakeBuilder, "example.test/run:1")
			b := newBuilder(t, e.Host)
			t.Run("image", func(t *testing.T) { testImage(t, e, b) })
			t.Run("cache", func(t *testing.T) { testCache(t, e, b) })
			t.Run("failures", func(t *testing.T) { testFailures(t, b) })
			if left := e.Docker("ps", "--all", "--quiet"); left != "" {
				t.Errorf("containers were left behind: %s", left)
			}

			e.Docker("create", "--name", "beckon-test.job.crashed", "--label", "beckon.job=beckon-test", fakeBuilder, "sh")
			e.Docker("create", "--name", "impostor", "--label", "beckon.job=beckon-test", fakeBuilder, "sh")
			check(t, b.Cleanup(t.Context()))
			if got := e.Docker("ps", "--all", "--format", "{{.Names}}"); got != "impostor" {
				t.Errorf("containers after Cleanup() = %q, want impostor", got)
			}
		})
	}
}

func testImage(t *testing.T, e *engine.Engine, b *Builder) {
	req := newRequest(t, map[string]string{
		"Procfile": `web: echo $PORT $(cat report) $(readlink link) $(id -u); ls /run/secrets /platform 2>&-; true`,
		"build.sh": `echo "$GREETING" "${VITE_X:-unset}" $(wc -c </run/secrets/token) $(stat -c %u:%g Procfile) \
			$(awk '/CapBnd|NoNewPrivs/ { print $2 }' /proc/self/status) $(ls /sys/class/net) \
			$(find / -xdev -type s 2>/dev/null) >report`,
	})
	check(t, req.Source.Symlink("/etc/shadow", "link"))
	req.Input.Settings.Args = map[string]string{"GREETING": "$(hello)"}
	req.Input.Settings.Labels = map[string]string{"team": "web"}
	req.Input.Settings.Network = "none"
	req.Input.PublicEnv = map[string]string{"VITE_X": "1"}
	req.Input.Secrets = map[string][]byte{"token": []byte("12345")}
	check(t, b.Build(t.Context(), req))

	const want = "3000 $(hello) unset 5 1002:1000 0000000000000000 1 lo /etc/shadow 1001"
	if got := e.Docker("run", "--rm", testTag); got != want {
		t.Errorf("output of the image = %q, want %q", got, want)
	}
	if got := e.Docker("inspect", "--format", "{{.Config.Labels.team}}", testTag); got != "web" {
		t.Errorf("label team = %q, want web", got)
	}
	if left, _ := os.ReadDir(req.WorkDir); len(left) > 0 {
		t.Errorf("files were left behind: %v", left)
	}
}

func testCache(t *testing.T, e *engine.Engine, b *Builder) {
	build := func(app string, noCache bool, want string) {
		t.Helper()
		req := newRequest(t, map[string]string{
			"Procfile": "web: true", "build.sh": `echo >>$CACHE_DIR/n; echo "builds: $(wc -l <$CACHE_DIR/n)"`,
		})
		var log bytes.Buffer
		req.App, req.Log, req.Input.Settings.NoCache = app, &log, noCache
		if err := b.Build(t.Context(), req); err != nil || !strings.Contains(log.String(), want) {
			t.Errorf("Build(%s) = %v, want success and %q in:\n%s", app, err, want, &log)
		}
	}
	build("a", false, "builds: 1")
	build("a", false, "builds: 2")
	build("b", false, "builds: 1")
	build("a", true, "builds: 1")

	check(t, b.engine.PruneJobCaches(t.Context(), time.Now().Add(time.Hour)))
	if left := e.Docker("volume", "ls", "--quiet"); left != "" {
		t.Errorf("volumes after pruning = %q, want none", left)
	}
}

func testFailures(t *testing.T, b *Builder) {
	script := func(text string) Request {
		return newRequest(t, map[string]string{"Procfile": "web: true", "build.sh": text})
	}
	wantError(t, b.Build(t.Context(), newRequest(t, nil)), "no buildpack in "+fakeBuilder+" recognized the source")
	wantError(t, b.Build(t.Context(), script("false")), "a buildpack failed")

	req := script("dd if=/dev/zero of=/dev/null bs=200M count=1")
	req.MemBytes = 32 << 20
	wantError(t, b.Build(t.Context(), req), "out of memory")

	req = script("true")
	req.Input.Settings.BuilderImage = "example.test/run:1"
	wantError(t, b.Build(t.Context(), req), "cannot use example.test/run:1 as a buildpacks builder")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req = script("echo waiting; sleep 1000")
	req.Log = writerFunc(func(p []byte) {
		if bytes.Contains(p, []byte("waiting")) {
			cancel()
		}
	})
	if err := b.Build(ctx, req); !errors.Is(err, context.Canceled) {
		t.Errorf("Build() = %v, want %v", err, context.Canceled)
	}
}

// TestRealBuilder uses the engine at DOCKER_HOST, which needs internet access. It
// leaves the builder and run images there.
func TestRealBuilder(t *testing.T) {
	builder := os.Getenv("BECKON_TEST_BUILDER")
	if builder == "" {
		t.Skip("set BECKON_TEST_BUILDER to a builder image, such as " + api.DefaultBuilderImage)
	}
	dockerCLI := func(args ...string) (string, error) {
		cmd := exec.Command("docker", args...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		return string(out), err
	}
	req := newRequest(t, map[string]string{
		"package.json":      `{"name": "app", "version": "1.0.0"}`,
		"package-lock.json": `{"name": "app", "version": "1.0.0", "lockfileVersion": 3, "packages": {}}`,
		"Procfile":          "web: node server.js",
		"server.js":         `console.log("port " + process.env.PORT)`,
	})
	req.Input.Settings.BuilderImage = builder
	req.Images = ensureFunc(func(reference string) error {
		_, err := dockerCLI("pull", reference)
		return err
	})
	b := newBuilder(t, "")
	t.Cleanup(func() {
		_, _ = dockerCLI("image", "rm", testTag)
		check(t, b.engine.PruneJobCaches(context.Background(), time.Now().Add(time.Hour)))
	})
	for range 2 { // the second build uses the cache
		check(t, b.Build(t.Context(), req))
		if out, err := dockerCLI("run", "--rm", testTag); err != nil || !strings.Contains(out, "port 3000") {
			t.Fatalf("docker run = %q, %v, want port 3000", out, err)
		}
	}
}
