package compose

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/beckon-fleet/beckon/api"
)

// tester is the common part of testing.T and rapid.T.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must(t tester, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("unexpected error: %v", err)
	}
}

// wantSame compares the JSON encodings of two values.
func wantSame(t tester, got, want any) {
	t.Helper()
	encode := func(value any) string {
		data, err := json.Marshal(value)
		must(t, err)
		var generic any
		must(t, json.Unmarshal(data, &generic))
		data, err = json.Marshal(generic)
		must(t, err)
		return string(data)
	}
	if got, want := encode(got), encode(want); got != want {
		t.Fatalf("\n got %s\nwant %s", got, want)
	}
}

// wantYAML is wantSame with the expected value written in YAML.
func wantYAML(t tester, got any, text string) {
	t.Helper()
	var want any
	must(t, yaml.Unmarshal([]byte(text), &want))
	wantSame(t, got, want)
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), part) {
			t.Errorf("error = %.2000v, want invalid with %q", err, part)
		}
	}
}

func wantWarnings(t *testing.T, p *Project, parts ...string) {
	t.Helper()
	if len(p.Warnings) != len(parts) {
		t.Fatalf("Warnings = %q, want %q", p.Warnings, parts)
	}
	for i, part := range parts {
		if !strings.Contains(p.Warnings[i], part) {
			t.Errorf("Warnings[%d] = %q, want %q", i, p.Warnings[i], part)
		}
	}
}

// chdirToNewProject writes files to a new directory and makes it the working directory.
func chdirToNewProject(t *testing.T, files map[string]string) string {
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	dir := filepath.Join(root, "My_Shop")
	for name, content := range files {
		file := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must(t, os.WriteFile(file, []byte(content), 0o644))
	}
	t.Chdir(dir)
	return dir
}

func TestAppName(t *testing.T) {
	wantSame(t, AppName("_My_App.v2_"), "my-appv2")
	long := strings.Repeat("a", 50)
	if a, b := AppName(long+"1"), AppName(long+"2"); a == b || !api.ValidName(a) {
		t.Errorf("AppName() = %q and %q, want distinct valid names", a, b)
	}
}
