package build

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/beckon-fleet/beckon/api"
)

func TestChooseStrategy(t *testing.T) {
	for name, test := range map[string]struct {
		source   fstest.MapFS
		settings api.BuildSettings
		want     api.BuildStrategy
	}{
		"Dockerfile first": {source: fstest.MapFS{"Dockerfile": {}, "index.html": {}}, want: api.StrategyDockerfile},
		"lowercase":        {source: fstest.MapFS{"dockerfile": {}}, want: api.StrategyDockerfile},
		"directory named Dockerfile": {
			source: fstest.MapFS{"Dockerfile": {Mode: fs.ModeDir}, "index.html": {}}, want: api.StrategyStatic,
		},
		"neither": {source: fstest.MapFS{"go.mod": {}}, want: api.StrategyBuildpacks},
		"explicit": {
			fstest.MapFS{"Dockerfile": {}}, api.BuildSettings{Strategy: api.StrategyStatic}, api.StrategyStatic,
		},
	} {
		if got, reason := chooseStrategy(test.source, test.settings); got != test.want {
			t.Errorf("%s: got %s (%s), want %s", name, got, reason, test.want)
		}
	}
}

func TestFallbackHint(t *testing.T) {
	for file, want := range map[string]string{
		"Containerfile": "--dockerfile", "compose.yaml": "--git", "docker-compose.yml": "--git", "go.mod": "",
		"package.json": "invalid package.json",
	} {
		if got := fallbackHint(fstest.MapFS{file: {}}); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("fallbackHint(%s) = %q, want %q", file, got, want)
		}
	}
}

func TestCheckReference(t *testing.T) {
	id := strings.Repeat("ab", 32)
	for reference, allowed := range map[string]bool{
		"node:lts": true, "cafe": true, "ghcr.io/a/b@sha256:" + id: true,
		"localhost:5000/base": true, "127.0.0.1:5000/base": true,

		id: false, id[:12]: false, "sha256:" + id: false, "sha256:ab": false, "docker.io/library/sha256:ab": false,
		"localhost/beckon/internal/shop.build:1": false, "127.0.0.1:4000/beckon/transfer/x:image": false,
	} {
		if err := checkReference(reference); (err == nil) != allowed {
			t.Errorf("checkReference(%q) = %v, want allowed = %t", reference, err, allowed)
		}
	}
}

func TestBuildRejectsTamperedInput(t *testing.T) {
	p := api.BuildPayload{InputSHA256: strings.Repeat("0", 64)}
	_, err := New(Config{}).Build(t.Context(), p, api.CommandSecrets{Build: []byte(`{"port": 80}`)})
	if err == nil || !strings.Contains(err.Error(), "does not match input_sha256") {
		t.Errorf("error = %v", err)
	}
}
