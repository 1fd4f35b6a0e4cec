package staticsite

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/buildkit"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestBuildAndServe(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for _, kind := range []engine.Kind{engine.Docker, engine.Containerd} {
		t.Run(string(kind), func(t *testing.T) {
			e := engine.New(t, kind)
			e.ImportNodeJS(api.DefaultNodeJSImage)
			e.ImportNginx(api.DefaultServerImage)
			t.Run("single-page application", func(t *testing.T) { testSinglePageApp(site{t, e}) })
			t.Run("plain HTML", func(t *testing.T) { testPlainHTML(site{t, e}) })
			t.Run("uploaded output", func(t *testing.T) { testUploadedOutput(site{t, e}) })
			t.Run("failures", func(t *testing.T) { testFailures(site{t, e}) })
		})
	}
}

const buildScript = `
const fs = require("fs"), env = process.env;
fs.mkdirSync("dist/assets", {recursive: true});
fs.writeFileSync("dist/index.html", "<script></script>app");
fs.writeFileSync("dist/assets/index-Ab3dE9_x.js", "code;".repeat(1000));
fs.writeFileSync("dist/assets/app-settings.js", "settings");
fs.writeFileSync("dist/assets/Inter-SemiBold.woff2", "font");
fs.writeFileSync("dist/.env", "private");
fs.writeFileSync("dist/env.txt",
	[env.VITE_URL, env.MODE, env.EXTRA, fs.readFileSync("/run/secrets/token").length].join("|"));
`

func testSinglePageApp(s site) {
	in := input(api.StaticSettings{BuildCmd: `EXTRA='"\' npm run build # \`})
	in.PublicEnv = map[string]string{"VITE_URL": "public-value $HOME\n\"x\""}
	in.Settings.Args = map[string]string{"MODE": "argument-value"}
	in.Secrets = map[string][]byte{"token": []byte("secret-value")}
	s.mustBuild(in, files{
		"package.json":      `{"name": "site", "scripts": {"build": "node build.js"}}`,
		"package-lock.json": `{"name": "site", "lockfileVersion": 3, "packages": {}}`,
		"index.html":        "template",
		"build.js":          buildScript,
	})
	s.serve("8080", "--read-only", "--cap-drop=ALL")
	s.expect("/", 200, "app", "Cache-Control: no-cache", "Content-Type: text/html; charset=utf-8")
	s.expect("/env.txt", 200, "public-value $HOME\n\"x\"|argument-value|\"\\|12")
	s.expect("/orders/7", 200, "app", "Cache-Control: no-cache")
	s.expect("/assets/", 200, "app")
	s.expect("/assets/index-Ab3dE9_x.js", 200, "code;", "Cache-Control: public, max-age=31536000, immutable")
	s.expect("/assets/app-settings.js", 200, "settings", "Cache-Control: no-cache")
	s.expect("/assets/Inter-SemiBold.woff2", 200, "font", "Cache-Control: no-cache")
	s.expect("/assets/index-Zz3dE9_x.js", 404, "", "Cache-Control: ")
	s.expect("/package.json", 404, "")
	s.expect("/.env", 404, "")
	if resp, _ := s.get("/users/jane.doe", "text/html,*/*"); resp.StatusCode != 200 {
		s.t.Errorf("navigation to a route with a dot = %s, want 200", resp.Status)
	}
	if resp, _ := s.get("/assets/index-Ab3dE9_x.js", "*/*"); !resp.Uncompressed {
		s.t.Error("a script was not compressed")
	}

	content := s.engine.Docker("export", "site")
	metadata := s.engine.Docker("history", "--no-trunc", "site") + s.engine.Docker("inspect", "site")
	if strings.Contains(content, "secret-value") || strings.Contains(metadata, "-value") {
		s.t.Errorf("the image contains a secret, or its metadata contains a variable:\n%s", metadata)
	}
	s.engine.Docker("stop", "site")
	if code := s.engine.Docker("inspect", "--type=container", "--format={{.State.ExitCode}}", "site"); code != "0" {
		s.t.Errorf("exit code after docker stop = %s, want 0", code)
	}
}

func testPlainHTML(s site) {
	in := input(api.StaticSettings{})
	in.Port = 80
	s.mustBuild(in, files{
		"index.html": "<script></script>home", "about.html": "about", "docs/index.html": "docs", "404.html": "custom",
		"img/a b.svg": "<svg/>", ".well-known/security.txt": "contact",
		".git/config": "x", ".env.local": "x", "docs/.htpasswd": "x", ".well-known/.hidden": "x", "prod.env": "x",
		"compose.yaml": "x", "etc/passwd": "decoy",
		"latest": "-> docs", "passwd": "-> /etc/passwd", "up": "-> ..", "env": "-> .env.local", "loop": "-> loop",
		"cwd": "-> /proc/self/cwd/etc/passwd",
	})
	s.serve("80")
	s.expect("/", 200, "home")
	s.expect("/about", 200, "about")
	if resp, _ := s.get("/", "*/*"); resp.Header.Get("Last-Modified") == sourceTime.UTC().Format(http.TimeFormat) {
		s.t.Error("files have the time of the source, so browsers would miss changes of the same size")
	}
	s.expect("/docs?a=1", 301, "", "Location: /docs/?a=1")
	s.expect("/latest/", 200, "docs")
	s.expect("/img/a%20b.svg", 200, "<svg/>", "Content-Type: image/svg+xml")
	s.expect("/.well-known/security.txt", 200, "contact")
	for _, path := range []string{"/missing", "/img/", "/passwd", "/.git/config"} {
		s.expect(path, 404, "custom")
	}
	served := s.engine.Docker("exec", "--workdir=/srv/beckon/www", "site", "find", ".", "!", "-type", "d")
	got := strings.Split(served, "\n")
	slices.Sort(got)
	want := []string{
		"./.well-known/security.txt", "./404.html", "./about.html", "./docs/index.html", "./etc/passwd",
		"./img/a b.svg", "./index.html", "./latest",
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("served files = %q, want %q", got, want)
	}
}

// testUploadedOutput builds a source that contains the output of an earlier build.
func testUploadedOutput(s site) {
	const writeElsewhere = "mkdir www && echo new > www/index.html"
	const staleError = "the build wrote www/index.html and did not change dist/index.html"
	for _, test := range []struct{ command, outputDir, want string }{
		{writeElsewhere, "", staleError},
		{"echo new > site/index.html", "", "the build wrote site/index.html"},
		{writeElsewhere, "dist", "Serving dist"},
		{writeElsewhere + " && echo new > dist/index.html", "", "Serving dist"},
		{"mkdir dist/docs && echo new > dist/docs/index.html", "", "Serving dist"},
	} {
		in := input(api.StaticSettings{BuildCmd: test.command, OutputDir: test.outputDir})
		log, err := s.build(in, files{"dist/index.html": "old", "site/index.html": "old"})
		if (err == nil) != strings.HasPrefix(test.want, "Serving") || !strings.Contains(log, test.want) {
			s.t.Errorf("build with %+v = %v:\n%s", test, err, log)
		}
	}
	// Without a build command, the uploaded index.html is the site.
	s.mustBuild(input(api.StaticSettings{InstallCmd: writeElsewhere}), files{"index.html": "home"})
}

func testFailures(s site) {
	src := files{"web/site/index.html": "", "dist/a/index.html": "", "dist/b/index.html": "", "root": "-> /etc"}
	for _, test := range []struct {
		settings api.StaticSettings
		manifest string
		want     string
	}{
		{api.StaticSettings{}, "{}", "Directories with an index.html: dist/a dist/b web/site"},
		{api.StaticSettings{OutputDir: "$(id) *"}, "{}", "output_dir $(id) * is not a directory"},
		{api.StaticSettings{OutputDir: "root"}, "{}", "root is a link to a directory outside"},
		{api.StaticSettings{OutputDir: "web", SPA: api.SPAYes}, "{}", "spa is yes, but web has no index.html"},
		{api.StaticSettings{InstallCmd: "true", BuildCmd: "echo line $((1+1)); false"}, "{}", "line 2"},
		{
			api.StaticSettings{InstallCmd: "true", BuildCmd: "true"},
			`{"devDependencies": {"@angular/cli": "1"}}`,
			"both dist/a and dist/b contain a site",
		},
	} {
		src["package.json"] = test.manifest
		if log, err := s.build(input(test.settings), src); err == nil || !strings.Contains(log, test.want) {
			s.t.Errorf("build with %+v = %v, want a failure with %q:\n%s", test.settings, err, test.want, log)
		}
	}
}

// sourceTime is the modification time of all source files, as in a build context.
var sourceTime = time.Unix(1, 0)

// A site builds the image "site" and runs it as the container "site".
type site struct {
	t      *testing.T
	engine *engine.Engine
}

func (s site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// build returns the build log. A file whose content is "-> TARGET" becomes a link.
func (s site) build(in api.BuildInput, src files) (string, error) {
	dir, private := s.t.TempDir(), s.t.TempDir()
	write := func(path, content string) {
		s.check(os.MkdirAll(filepath.Dir(path), 0o700))
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			s.check(os.Symlink(target, path))
		} else {
			s.check(os.WriteFile(path, []byte(content), 0o600))
			s.check(os.Chtimes(path, sourceTime, sourceTime))
		}
	}
	for name, content := range src {
		write(filepath.Join(dir, name), content)
	}
	recipe, err := Generate(os.DirFS(dir), in)
	s.check(err)
	for name, content := range recipe.Files {
		write(filepath.Join(dir, name), string(content))
	}
	write(filepath.Join(private, "Dockerfile"), recipe.Dockerfile)
	driver, err := docker.New(docker.Config{Host: s.engine.Host})
	s.check(err)
	defer driver.Close()
	var log strings.Builder
	_, err = buildkit.Build(s.t.Context(), driver, buildkit.Request{
		Scope: "test", ContextDir: dir, DockerfileDir: private, Tag: "site", Platform: "linux/" + runtime.GOARCH,
		Settings: api.BuildSettings{Args: recipe.Args}, Secrets: in.Secrets, Log: &log,
	})
	return log.String(), err
}

func (s site) mustBuild(in api.BuildInput, src files) {
	s.t.Helper()
	if log, err := s.build(in, src); err != nil {
		s.t.Fatalf("build failed: %v\n%s", err, log)
	}
}

func (s site) url() string { return "http://" + s.engine.Network.InternalIP + ":8000" }

func (s site) serve(port string, flags ...string) {
	s.t.Helper()
	args := append([]string{"run", "--detach", "--name=site", "--publish=8000:" + port}, flags...)
	s.engine.Docker(append(args, "site")...)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			log, _ := exec.Command("docker", "--host", s.engine.Host, "logs", "site").CombinedOutput()
			s.t.Logf("nginx:\n%s", log)
		}
		s.engine.Docker("rm", "--force", "site")
	})
	wait.For(s.t, "nginx", func() error {
		_, _, err := s.tryGet("/", "*/*")
		return err
	})
}

func (s site) tryGet(path, accept string) (*http.Response, string, error) {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.url()+path, nil)
	s.check(err)
	req.Header.Set("Accept", accept)
	req.Header.Set("Via", "1.1 proxy")
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp, string(body), err
}

func (s site) get(path, accept string) (*http.Response, string) {
	s.t.Helper()
	resp, body, err := s.tryGet(path, accept)
	s.check(err)
	return resp, body
}

// expect checks the status, a part of the body, and headers given as "NAME: VALUE".
func (s site) expect(path string, status int, content string, headers ...string) {
	s.t.Helper()
	resp, body := s.get(path, "*/*")
	if resp.StatusCode != status || !strings.Contains(body, content) {
		s.t.Errorf("GET %s = %d %.200q, want %d %q", path, resp.StatusCode, body, status, content)
	}
	for _, header := range headers {
		if name, want, _ := strings.Cut(header, ": "); resp.Header.Get(name) != want {
			s.t.Errorf("GET %s: %s = %q, want %q", path, name, resp.Header.Get(name), want)
		}
	}
}
