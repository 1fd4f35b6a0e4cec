package pack_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pack"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeTree creates files from entries of the form NAME, NAME=CONTENT or NAME->TARGET.
func writeTree(t *testing.T, entries ...string) string {
	dir := t.TempDir()
	for _, entry := range entries {
		entry, target, isLink := strings.Cut(entry, "->")
		name, content, _ := strings.Cut(entry, "=")
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o755))
		if isLink {
			check(t, os.Symlink(target, path))
		} else {
			check(t, os.WriteFile(path, []byte(content), 0o644))
		}
	}
	return dir
}

func packContext(t *testing.T, dir string, opts pack.ContextOptions) (*pack.Archive, []*tar.Header) {
	t.Helper()
	archive, err := pack.Context(t.Context(), dir, opts)
	check(t, err)
	defer archive.Remove()
	zr, err := gzip.NewReader(archive.File)
	check(t, err)
	var headers []*tar.Header
	for tr := tar.NewReader(zr); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return archive, headers
		}
		check(t, err)
		if h.Typeflag != tar.TypeDir {
			headers = append(headers, h)
		}
	}
}

func TestContextSelectsFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		files         []string
		settings      api.BuildSettings
		want, warning string
	}{
		"patterns are anchored": {
			files: []string{"Dockerfile", ".dockerignore=*.log\n**/*.tmp", "a.log", "d/a.log", "d/a.tmp"},
			want:  ".dockerignore Dockerfile d/a.log",
		},
		"exception in an ignored directory": {
			files: []string{"Dockerfile", ".dockerignore=*\n!d/keep", "d/keep", "d/drop", "e/keep"},
			want:  ".dockerignore Dockerfile d/keep",
		},
		"Dockerfile-specific ignore file that excludes the Dockerfile": {
			files:    []string{"ci/web", "ci/web.dockerignore=ci\nb", "ci/other", ".dockerignore=a", "a", "b"},
			settings: api.BuildSettings{Dockerfile: "ci/web"},
			want:     ".dockerignore a ci/web ci/web.dockerignore",
		},
		"link to an ignored Dockerfile": {
			files: []string{"Dockerfile->ci/web", "ci/web", "ci/other", ".dockerignore=ci"},
			want:  ".dockerignore Dockerfile ci/web",
		},
		"with a Dockerfile": {
			files: []string{"Dockerfile", ".dockerignore=!.git", ".git/config", "lib/.git", ".env", "node_modules/a"},
			want:  ".dockerignore .env Dockerfile node_modules/a", warning: ".env is in the build context",
		},
		"without a Dockerfile": {
			files: []string{"index.html", ".git/config", "web/.env.local", ".env.example", "web/node_modules/a"},
			want:  ".env.example index.html", warning: "web/.env.local is excluded",
		},
		"static strategy despite a Dockerfile": {
			files: []string{"Dockerfile", ".env"}, settings: api.BuildSettings{Strategy: api.StrategyStatic},
			want: "Dockerfile", warning: ".env is excluded",
		},
		"empty with an inline Dockerfile": {settings: api.BuildSettings{DockerfileInline: "FROM scratch"}},
	} {
		t.Run(name, func(t *testing.T) {
			archive, headers := packContext(t, writeTree(t, tc.files...), pack.ContextOptions{Settings: tc.settings})
			var names []string
			for _, h := range headers {
				names = append(names, h.Name)
			}
			if got := strings.Join(names, " "); got != tc.want {
				t.Errorf("files = %q, want %q", got, tc.want)
			}
			got := strings.Join(archive.Warnings, "\n")
			if !strings.HasPrefix(got, tc.warning) || tc.warning == "" && got != "" {
				t.Errorf("Warnings = %q, want %q", got, tc.warning)
			}
		})
	}
}

func TestContextUsesIgnoreFileOfExternalDockerfile(t *testing.T) {
	dir := writeTree(t, "web.Dockerfile", "web.Dockerfile.dockerignore=secret", "app/secret", "app/main")
	_, headers := packContext(t, filepath.Join(dir, "app"), pack.ContextOptions{
		Settings:           api.BuildSettings{DockerfileInline: "FROM scratch"},
		ExternalDockerfile: filepath.Join(dir, "web.Dockerfile"),
	})
	if len(headers) != 1 || headers[0].Name != "main" {
		t.Errorf("entries = %+v, want only main", headers)
	}
}

func TestContextPreservesModesAndLinksButNotTimes(t *testing.T) {
	dir := writeTree(t, "link->/etc/passwd", "run")
	check(t, os.Chmod(filepath.Join(dir, "run"), 0o750))
	first, headers := packContext(t, dir, pack.ContextOptions{})
	if headers[0].Linkname != "/etc/passwd" || headers[0].Size != 0 || headers[1].Mode != 0o750 {
		t.Errorf("entries = %+v and %+v, want a link and mode 750", headers[0], headers[1])
	}
	check(t, os.Chtimes(filepath.Join(dir, "run"), time.Time{}, time.Unix(1e9, 0)))
	if second, _ := packContext(t, dir, pack.ContextOptions{}); !bytes.Equal(first.SHA256, second.SHA256) {
		t.Error("the archive changed with a file's time")
	}
}

func TestContextErrors(t *testing.T) {
	huge := writeTree(t, "sparse")
	check(t, os.Truncate(filepath.Join(huge, "sparse"), 5<<30))
	for want, tc := range map[string]struct{ dir, dockerfile string }{
		"is not a directory":     {dir: filepath.Join(t.TempDir(), "missing")},
		"has no file ci/web":     {writeTree(t, "Dockerfile"), "ci/web"},
		"no files found":         {dir: writeTree(t, ".git/config")},
		`.dockerignore: "["`:     {dir: writeTree(t, ".dockerignore=[")},
		"exceeds 4 GiB; exclude": {dir: huge},
	} {
		opts := pack.ContextOptions{Settings: api.BuildSettings{Dockerfile: tc.dockerfile}}
		_, err := pack.Context(t.Context(), tc.dir, opts)
		if !errors.Is(err, pack.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("Context() = %v, want ErrInvalid with %q", err, want)
		}
	}
}

func TestContextExcludesPrivateFilesWithoutDockerfile(t *testing.T) {
	dir := writeTree(t, "index.html", "password", "keys/real", "key->keys/real")
	opts := pack.ContextOptions{PrivateFiles: []string{filepath.Join(dir, "password"), filepath.Join(dir, "key")}}
	for _, want := range []string{"index.html key", "Dockerfile index.html key keys/real password"} {
		archive, headers := packContext(t, dir, opts)
		var names []string
		for _, h := range headers {
			names = append(names, h.Name)
		}
		if got := strings.Join(names, " "); got != want || len(archive.Warnings) != 2 {
			t.Errorf("files = %q with warnings %q, want %q with two warnings", got, archive.Warnings, want)
		}
		check(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), nil, 0o644))
	}
}
