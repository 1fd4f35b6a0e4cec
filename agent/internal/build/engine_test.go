package build

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	stdlog "log"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/beckon-fleet/beckon/agent/internal/cgroup"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// fixture is a Builder on a real engine. It also acts as the server and its registry.
type fixture struct {
	t       *testing.T
	engine  *engine.Engine
	builder *Builder

	mu       sync.Mutex
	logs     map[string][]string // by task
	cancelAt string              // the server cancels a task that has logged this line
	files    map[string][]byte
	internal map[string]string // local image, by reference in the built-in registry
	pulls    int
}

func newFixture(t *testing.T, kind engine.Kind) *fixture {
	testenv.SkipUnlessFull(t)
	f := &fixture{
		t: t, engine: engine.New(t, kind),
		logs: map[string][]string{}, files: map[string][]byte{}, internal: map[string]string{},
	}
	namespace := "test-" + strings.ToLower(rand.Text()[:8])
	driver, err := docker.New(docker.Config{Host: f.engine.Host, Namespace: namespace})
	check(t, err)
	t.Cleanup(func() { _ = driver.Close() })
	f.builder = New(Config{
		Dir: t.TempDir(), Namespace: namespace, Engine: driver, Registry: f, Server: f, Files: f,
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	f.engine.Import(engine.Image{Name: "base:1"})
	return f
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) PostLog(_ context.Context, req api.PostBuildLogRequest) (api.PostBuildLogResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.logs[req.Task] = append(f.logs[req.Task][:req.Offset], req.Lines...)
	cancel := slices.ContainsFunc(req.Lines, func(line string) bool {
		_, text, _ := strings.Cut(line, " ")
		return f.cancelAt != "" && text == f.cancelAt
	})
	return api.PostBuildLogResponse{Cancel: cancel}, req.Validate()
}

func digestOf(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }

func (f *fixture) ResolveBaseImage(_ context.Context, req api.ResolveBaseImageRequest) (api.ManifestDigest, error) {
	if image, ok := f.internal[req.Image]; ok {
		return api.ManifestDigest{Digest: digestOf(image)}, nil
	}
	return api.ManifestDigest{}, api.Errorf(api.NotFound, "no such image")
}

func (f *fixture) CheckRegistrySupport(context.Context) error { return nil }

func (f *fixture) PullAs(ctx context.Context, image, _, tag string, _ io.Writer) error {
	for _, local := range f.internal {
		if strings.HasSuffix(image, "@"+digestOf(local)) {
			f.pulls++
			return f.builder.cfg.Engine.Tag(ctx, local, tag)
		}
	}
	return fmt.Errorf("unknown image %s", image)
}

// Push returns the image's ID as its digest.
func (f *fixture) Push(_ context.Context, _, image, _ string, _ io.Writer) (string, error) {
	return f.engine.TryDocker("image", "inspect", "--format", "{{.Id}}", image)
}

func (f *fixture) Open(_ context.Context, id string, offset int64) (io.ReadCloser, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return io.NopCloser(bytes.NewReader(f.files[id][offset:])), nil
}

// job describes a build. A file whose content starts with "-> " is a symlink.
type job struct {
	app        string
	dockerfile string
	files      map[string]string
	input      api.BuildInput
	registries []api.RegistryCredential
	memBytes   int64
	timeoutS   int
}

type outcome struct {
	api.BuildResult
	log string
	err error
}

// upload stores the job's context, encrypted, and returns it with its key.
func (f *fixture) upload(j job) (api.Archive, string) {
	files := map[string]string{}
	maps.Copy(files, j.files)
	if j.dockerfile != "" {
		files["Dockerfile"] = j.dockerfile
	}
	identity, err := age.GenerateX25519Identity()
	check(f.t, err)
	var encrypted bytes.Buffer
	plain, err := age.Encrypt(&encrypted, identity.Recipient())
	check(f.t, err)
	w := tar.NewWriter(plain)
	for name, content := range files {
		h := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			h, content = &tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target}, ""
		}
		check(f.t, w.WriteHeader(h))
		_, err := io.WriteString(w, content)
		check(f.t, err)
	}
	check(f.t, cmp.Or(w.Close(), plain.Close()))
	a := api.Archive{
		FileID: "file_" + strings.ToLower(rand.Text()), SizeBytes: int64(encrypted.Len()),
		SHA256: fmt.Sprintf("%x", sha256.Sum256(encrypted.Bytes())),
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.files[a.FileID] = encrypted.Bytes()
	return a, identity.String()
}

func (f *fixture) try(j job) (o outcome) {
	archive, key := f.upload(j)
	j.input.Port = 8080
	input, err := json.Marshal(j.input)
	check(f.t, err)
	platform := "linux/" + f.engine.Docker("image", "inspect", "--format", "{{.Architecture}}", "base:1")
	p := api.BuildPayload{
		TaskID: "task_" + strings.ToLower(rand.Text()), App: cmp.Or(j.app, "shop"), Service: "web", Platform: platform,
		Context: archive, InputSHA256: fmt.Sprintf("%x", sha256.Sum256(input)),
		TimeoutS: cmp.Or(j.timeoutS, 300), MemBytes: j.memBytes,
	}
	o.BuildResult, o.err = f.builder.Build(f.t.Context(), p, api.CommandSecrets{
		Build: input, Registries: j.registries, FileKeys: map[string]string{archive.FileID: key},
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	o.log = strings.Join(f.logs[p.TaskID], "\n")
	return o
}

func (f *fixture) build(j job) outcome {
	f.t.Helper()
	o := f.try(j)
	if o.err != nil {
		f.t.Fatalf("build failed: %v\n%s", o.err, o.log)
	}
	return o
}

func (f *fixture) wantFailure(j job, message string) outcome {
	f.t.Helper()
	o := f.try(j)
	if o.err == nil || !strings.Contains(o.err.Error(), message) {
		f.t.Fatalf("error = %v, want %q\n%s", o.err, message, o.log)
	}
	return o
}

// sh runs a command in a built image.
func (f *fixture) sh(o outcome, command string) string {
	f.t.Helper()
	return f.engine.Docker("run", "--rm", "--network=none", "--entrypoint=sh", o.Digest, "-c", command)
}

func (f *fixture) want(what, got, want string) {
	f.t.Helper()
	if got != want {
		f.t.Errorf("%s = %q, want %q", what, got, want)
	}
}

func (f *fixture) tags(app string) []string {
	names, err := f.builder.cfg.Engine.BuildTags(f.t.Context())
	check(f.t, err)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, "/"+app+"/") })
}

func TestDockerEngine(t *testing.T) {
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Containerd} {
		t.Run(string(kind), func(t *testing.T) {
			f := newFixture(t, kind)
			for _, test := range []struct {
				name string
				run  func(*fixture)
			}{
				{"Settings", testSettings},
				{"Context", testContext},
				{"Frontend", testFrontend},
				{"Cache", testCache},
				{"Failure", testFailure},
				{"Secrets", testSecrets},
				{"InternalImages", testInternalImages},
				{"RegistryLogin", testRegistryLogin},
				{"Stop", testTimeoutAndCancel},
				{"Memory", testMemory},
				{"StaticSite", testStaticSite},
				{"Buildpacks", testBuildpacks},
				{"Prune", testPrune},
				{"EngineCrash", testEngineCrash},
			} {
				t.Run(test.name, func(t *testing.T) {
					f.t = t
					test.run(f)
					if entries, _ := os.ReadDir(f.builder.tasksDir()); len(entries) > 0 {
						t.Errorf("working directories remain: %v", entries)
					}
				})
			}
		})
	}
}

func testSettings(f *fixture) {
	o := f.build(job{input: api.BuildInput{Settings: api.BuildSettings{
		DockerfileInline: `FROM base:1 AS wanted
ARG GREETING=unset
COPY . /src
RUN echo $GREETING >/out; grep db.test /etc/hosts | cut -f1 >>/out; grep -c eth0 /proc/net/dev >>/out || true
FROM base:1
RUN false`,
		Target: "wanted", Args: map[string]string{"GREETING": "hello"}, Labels: map[string]string{"team": "a"},
		Network: "none", ExtraHosts: []string{"db.test:10.1.2.3"},
	}}})
	f.want("output", f.sh(o, "cat /out; ls -A /src"), "hello\n10.1.2.3\n0")
	f.want("label", f.engine.Docker("inspect", "--format", "{{.Config.Labels.team}}", o.Digest), "a")
	f.want("strategy", string(o.Strategy), "dockerfile")
}

func testContext(f *fixture) {
	hostFile := filepath.Join(f.t.TempDir(), "private")
	check(f.t, os.WriteFile(hostFile, []byte("FROM base:1"), 0o600))
	files := map[string]string{
		"docker/App": "FROM base:1\nCOPY . /src", "docker/App.dockerignore": "docker",
		"link": "-> " + hostFile, "data": "one",
	}
	j := job{files: files, input: api.BuildInput{Settings: api.BuildSettings{Dockerfile: "docker/App"}}}
	f.want("context", f.sh(f.build(j), "cd /src; ls -A; readlink link; stat -c %u:%a data"),
		"data\nlink\n"+hostFile+"\n0:644")
	files["data"] = "two" // the same size and, in the archive, the same time
	f.want("changed file", f.sh(f.build(j), "cat /src/data"), "two")

	f.wantFailure(job{files: files, dockerfile: "FROM base:1\nCOPY link /copy"}, "not found")
	f.wantFailure(job{dockerfile: "-> " + hostFile}, "escapes")
	j.input.Settings.Dockerfile = "missing"
	f.wantFailure(j, "has no file missing")
}

func testFrontend(f *fixture) {
	const body = "\nFROM base:1\nRUN echo built >/out"
	// This release does not exist, so the download fails with or without a network.
	o := f.build(job{dockerfile: "# syntax=docker/dockerfile:1.999" + body})
	f.want("output", f.sh(o, "cat /out"), "built")
	if !strings.Contains(o.log, "using the engine's built-in Dockerfile frontend") {
		f.t.Errorf("the log does not mention the fallback:\n%s", o.log)
	}
	// Unlike the agent, Docker 20.10 looks for a directive after an unknown one.
	f.build(job{dockerfile: "# unknown=1\n# syntax=registry.invalid/frontend" + body})
}

func testCache(f *fixture) {
	j := job{app: "one", dockerfile: "FROM base:1\nRUN --mount=type=cache,target=/c echo x >>/c/n && wc -l </c/n >/out"}
	first, second := f.build(j), f.build(j)
	if first.Digest != second.Digest || !strings.Contains(second.log, "CACHED") {
		f.t.Errorf("an unchanged build gave %s, then %s:\n%s", first.Digest, second.Digest, second.log)
	}
	j.dockerfile += " && true"
	f.want("uses of the cache mount", f.sh(f.build(j), "cat /out"), "2")
	f.want("uses of the cache mount with host access",
		f.sh(f.build(job{app: j.app, dockerfile: j.dockerfile, input: api.BuildInput{HostAccess: true}}), "cat /out"), "1")
	j.app = "other"
	f.want("uses of another app's cache mount", f.sh(f.build(j), "cat /out"), "1")

	j.dockerfile = "FROM base:1\nRUN cat /proc/sys/kernel/random/uuid >/out"
	cached := f.sh(f.build(j), "cat /out")
	j.input.Settings.NoCache = true
	if f.sh(f.build(j), "cat /out") == cached {
		f.t.Error("no_cache reused a layer")
	}
}

func testFailure(f *fixture) {
	o := f.wantFailure(job{app: "broken", dockerfile: "FROM base:1\nRUN seq 100; printf 'no newline'; exit 3"},
		"step [2/2] RUN seq 100; printf 'no newline'; exit 3 failed: exit code 3")
	if !strings.HasSuffix(o.log, "\n99\n100\nno newline") {
		f.t.Errorf("the log does not end with the output:\n%s", o.log)
	}
	f.wantFailure(job{app: "broken", dockerfile: "FROM base:1\nCOPPY a b"}, "unknown instruction")
	f.wantFailure(job{app: "broken", dockerfile: "FROM base:1\nRUN --network=host true"}, "network")
	f.wantFailure(job{app: "broken", dockerfile: "FROM registry.invalid/a:1"}, "registry.invalid/a:1")
	if tags := f.tags("broken"); len(tags) > 0 {
		f.t.Errorf("failed builds left %v", tags)
	}
}

func testSecrets(f *fixture) {
	withSecret := func(app, secret string) job {
		return job{
			app: app, input: api.BuildInput{Secrets: map[string][]byte{"token": []byte(secret)}},
			dockerfile: `FROM base:1
RUN --mount=type=secret,id=token cd /run/secrets; cat token; echo; base64 token; wc -c <token >/out`,
		}
	}
	o := f.build(withSecret("one", "correct-horse"))
	if strings.Count(o.log, " ***") != 2 || strings.Contains(o.log, "horse") {
		f.t.Errorf("the secret is not masked:\n%s", o.log)
	}
	f.want("image", f.sh(o, "cat /out; cat /run/secrets/token 2>/dev/null; true"), "13")
	f.want("layer of another app", f.sh(f.build(withSecret("other", "battery-staple")), "cat /out"), "14")

	j := withSecret("one", "correct-horse")
	j.dockerfile = "FROM base:1\nRUN false correct-horse"
	f.wantFailure(j, "RUN false *** failed")
}

func testInternalImages(f *fixture) {
	tools := f.build(job{app: "tools", dockerfile: "FROM base:1\nRUN echo tool >/tool"})
	f.internal = map[string]string{"beckon.internal/os:1": "base:1", "beckon.internal/tools": tools.Digest}
	j := job{app: "offline", input: api.BuildInput{Settings: api.BuildSettings{Pull: true}}, dockerfile: `ARG V=1
FROM --platform=$BUILDPLATFORM beckon.internal/os:$V
COPY --from=beckon.internal/tools /tool /copied
RUN --mount=from=beckon.internal/tools,target=/t \
  cp /t/tool /mounted`}
	f.pulls = 0
	first := f.build(j)
	f.want("files", f.sh(first, "cat /copied /mounted"), "tool\ntool")
	if second := f.build(j); second.Digest != first.Digest || f.pulls != 2 {
		f.t.Errorf("two builds gave %s and %s with %d pulls", first.Digest, second.Digest, f.pulls)
	}

	delete(f.internal, "beckon.internal/tools") // the builder still has it
	f.wantFailure(j, "base image beckon.internal/tools: no such image")
	for _, image := range []string{f.tags("tools")[0], tools.Digest, tools.Digest[7:19]} {
		f.wantFailure(job{dockerfile: "FROM " + image}, "are not allowed")
		f.wantFailure(job{dockerfile: "FROM base:1\nCOPY --from=" + image + " /tool /"}, "")
	}
}

func testRegistryLogin(f *fixture) {
	listener, err := net.Listen("tcp", f.engine.Network.GatewayIP+":0")
	check(f.t, err)
	images := registry.New(registry.Logger(stdlog.New(io.Discard, "", 0)))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "registry-password" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		images.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	// BuildKit in Docker 20.10 accepts plain HTTP only from localhost.
	const host, image = "localhost:5000", "localhost:5000/private:1"
	f.engine.Docker("run", "--detach", "--network=host", "base:1", "sh", "-c",
		"nc -ll -p 5000 -e nc "+strings.Replace(listener.Addr().String(), ":", " ", 1))
	wait.For(f.t, "the registry", func() error {
		_, err := f.engine.TryDocker("login", "--username=u", "--password=registry-password", host)
		return err
	})
	remote := f.build(job{app: "remote", dockerfile: "FROM base:1\nRUN echo remote >/origin"})
	f.engine.Docker("tag", remote.Digest, image)
	f.engine.Docker("push", image)
	f.engine.Docker("tag", "base:1", image) // an outdated local copy

	j := job{dockerfile: "FROM " + image + "\nRUN test -f /origin || echo local >/origin"}
	f.want("origin", f.sh(f.build(j), "cat /origin"), "local")
	j.input.Settings.Pull = true
	j.registries = []api.RegistryCredential{{Host: host, Username: "u", Password: "registry-password"}}
	f.want("origin with pull", f.sh(f.build(j), "cat /origin"), "remote")

	f.internal = map[string]string{"beckon.internal/os:1": "base:1"}
	j.dockerfile += "\nCOPY --from=beckon.internal/os:1 /bin/sh /sh"
	f.want("origin with pull and an internal image", f.sh(f.build(j), "cat /origin"), "remote")
}

// hangingDockerfile returns a Dockerfile that hangs, and a function that returns an
// error while the hanging process exists.
func hangingDockerfile() (dockerfile string, exited func() error) {
	marker := rand.Text()
	return "FROM base:1\nRUN echo started; while true " + marker + "; do sleep 1; done", func() error {
		paths, _ := filepath.Glob("/proc/*/cmdline")
		for _, path := range paths {
			if command, _ := os.ReadFile(path); bytes.Contains(command, []byte(marker)) {
				return fmt.Errorf("%s is %q", path, command)
			}
		}
		return nil
	}
}

func testTimeoutAndCancel(f *fixture) {
	dockerfile, exited := hangingDockerfile()
	f.wantFailure(job{dockerfile: dockerfile, timeoutS: 2}, "the build timed out after 2s")
	wait.For(f.t, "the step to exit after a timeout", exited)

	f.cancelAt = "started"
	defer func() { f.cancelAt = "" }()
	f.wantFailure(job{dockerfile: dockerfile, memBytes: 64 << 20}, "the build was canceled")
	wait.For(f.t, "the step to exit after a cancellation", exited)
	f.wantNoCgroups()
}

func (f *fixture) wantNoCgroups() {
	f.t.Helper()
	for _, parent := range []string{"", "*"} {
		if dirs, _ := filepath.Glob(filepath.Join(cgroup.Root, parent, f.builder.memory.prefix+"*")); len(dirs) > 0 {
			f.t.Errorf("cgroups remain: %v", dirs)
		}
	}
}

func testMemory(f *fixture) {
	j := job{memBytes: 64 << 20, dockerfile: "FROM base:1\nRUN dd if=/dev/zero of=/dev/null bs=128M count=1"}
	if strings.HasPrefix(f.engine.Docker("version", "--format", "{{.Server.Version}}"), "20.") {
		o := f.build(j)
		if len(o.Warnings) != 1 || !strings.Contains(o.log, "64 MiB is not enforced: it requires Docker Engine 23") {
			f.t.Errorf("warnings = %q, log:\n%s", o.Warnings, o.log)
		}
		return
	}
	f.wantFailure(j, "the build ran out of memory (limit: 64 MiB)")
	j.memBytes = 256 << 20
	if o := f.build(j); len(o.Warnings) > 0 {
		f.t.Errorf("warnings = %q", o.Warnings)
	}
	j.dockerfile = "FROM base:1\nRUN exit 137"
	if o := f.wantFailure(j, "exit code 137"); strings.Contains(o.err.Error(), "memory") {
		f.t.Errorf("error = %v, but there was enough memory", o.err)
	}
	f.wantNoCgroups()
}

func testStaticSite(f *fixture) {
	f.engine.ImportNginx(api.DefaultServerImage)
	hostDir := f.t.TempDir()
	o := f.build(job{files: map[string]string{"index.html": "<h1>hello</h1>", ".beckon": "-> " + hostDir}})
	f.want("strategy", string(o.Strategy), "static")
	f.want("site", f.sh(o, "grep -rlx '<h1>hello</h1>' /srv /usr/share/nginx /var/www 2>/dev/null | wc -l"), "1")
	if entries, _ := os.ReadDir(hostDir); len(entries) > 0 {
		f.t.Errorf("files were written through a symlink: %v", entries)
	}
}

func testBuildpacks(f *fixture) {
	f.engine.ImportBuildpacksBuilder("example.test/builder:1", "example.test/run:1")
	f.internal = map[string]string{"beckon.internal/builder:1": "example.test/builder:1"}
	o := f.build(job{
		app: "packs", files: map[string]string{"Procfile": "web: sleep 1"},
		input: api.BuildInput{Settings: api.BuildSettings{BuilderImage: "beckon.internal/builder:1"}},
	})
	f.want("strategy", string(o.Strategy), "buildpacks")
	f.want("source", f.sh(o, "cat /workspace/Procfile"), "web: sleep 1")
	f.want("retained images (builder, run and result)", fmt.Sprint(len(f.tags("packs"))), "3")
}

func testPrune(f *fixture) {
	ctx := f.t.Context()
	check(f.t, f.builder.prune(ctx, time.Now()))
	// A second builder on the same engine simulates the machine's other users.
	own := f.builder
	cfg := own.cfg
	cfg.Dir, cfg.Namespace = f.t.TempDir(), "other"
	f.builder = New(cfg)
	foreign := job{app: "foreign", dockerfile: "FROM base:1\nRUN --mount=type=cache,target=/c echo x >>/c/n; cp /c/n /"}
	f.build(foreign)
	f.builder = own

	j := job{app: "pruned", dockerfile: foreign.dockerfile}
	old := f.build(j)
	j.dockerfile += "; true"
	latest := f.build(j)
	if _, err := f.engine.TryDocker("image", "inspect", old.Digest); err == nil || len(f.tags("pruned")) != 1 {
		f.t.Errorf("the previous image remains; tags: %v", f.tags("pruned"))
	}

	// Simulate the leftovers of a crash.
	repository, _, _ := strings.Cut(f.tags("pruned")[0], ":")
	f.engine.Docker("tag", "base:1", repository+":"+temporaryTag+"1")
	check(f.t, os.MkdirAll(filepath.Join(own.tasksDir(), "task_1", "context"), 0o700))
	limit, err := newMemoryLimits(own.cfg.Namespace).acquire("pruned", 64<<20)
	check(f.t, err)
	check(f.t, limit.group.Close())
	check(f.t, own.prune(ctx, time.Now()))
	f.wantNoCgroups()
	f.want("tags after a restart", fmt.Sprint(len(f.tags("pruned"))), "1")
	f.want("latest image", f.sh(latest, "cat /n"), "x\nx")

	check(f.t, own.prune(ctx, time.Now().Add(imageRetention)))
	f.want("tags after the retention period", fmt.Sprint(f.tags("pruned")), "[]")
	check(f.t, own.trimCache(ctx, 0))
	j.dockerfile += "; dd if=/dev/zero of=/c/large bs=1M count=32"
	f.want("deleted cache mount", f.sh(f.build(j), "cat /n"), "x")
	check(f.t, own.trimCache(ctx, 64<<20))
	j.dockerfile += "; true"
	f.want("cache mount within the limit", f.sh(f.build(j), "cat /n"), "x\nx")
	check(f.t, own.trimCache(ctx, 16<<20))
	j.dockerfile += "; true"
	f.want("cache mount over the limit", f.sh(f.build(j), "cat /n"), "x")

	f.builder = New(cfg)
	defer func() { f.builder = own }()
	foreign.dockerfile += "; true"
	f.want("unrelated cache mount", f.sh(f.build(foreign), "cat /n"), "x\nx")
}

func testEngineCrash(f *fixture) {
	dockerfile, exited := hangingDockerfile()
	done := make(chan outcome, 1)
	go func() { done <- f.try(job{dockerfile: dockerfile}) }()
	wait.For(f.t, "the step to start", func() error {
		if exited() == nil {
			return io.EOF
		}
		return nil
	})
	f.engine.Kill()
	if o := <-done; o.err == nil || !strings.Contains(o.err.Error(), "lost the connection to the Docker engine") {
		f.t.Errorf("error = %v", o.err)
	}
}

func TestPodmanIsRefused(t *testing.T) {
	f := newFixture(t, engine.Podman)
	f.wantFailure(job{dockerfile: "FROM base:1"}, "this node runs Podman")
	if f.builder.HasBuildKit() {
		t.Error("HasBuildKit() = true")
	}
}
