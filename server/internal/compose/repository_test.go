package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// fileTree maps relative paths to file contents.
type fileTree = map[string]string

// loadRepository creates and loads a checkout. Its parent directory contains private
// files and is the working directory. In files, "-> TARGET" is a symbolic link and
// OUTSIDE stands for the parent directory.
func loadRepository(t *testing.T, files fileTree, src api.ComposeSource) (*Project, error) {
	outside := chdirToNewProject(t, fileTree{
		"private.env": "KEY=canary\n", ".env": "KEY=canary\n", "sub/private.env": "KEY=canary\n",
		"private.yaml": "services: {web: {image: canary}}\n",
	})
	root := filepath.Join(outside, "repository")
	for name, content := range files {
		path, content := filepath.Join(root, name), strings.ReplaceAll(content, "OUTSIDE", outside)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			must(t, os.Symlink(target, path))
		} else {
			must(t, os.WriteFile(path, []byte(content), 0o644))
		}
	}
	return LoadRepository(t.Context(), "shop", root, src)
}

func TestRepositoryCanUseAllOfItsFiles(t *testing.T) {
	t.Setenv("FROM_SERVER", "canary")
	p, err := loadRepository(t, fileTree{
		"deploy/compose.yaml": `
include: [{path: ../db/compose.yaml, env_file: db.env}]
services:
  web:
    extends: {file: ../shared/base/web.yaml, service: web}
    env_file: link.env
    environment: {TAG: $TAG, REGION: $REGION, SERVER: "${FROM_SERVER:-unset}", FROM_SERVER: null}`,
		"deploy/compose.override.yaml": "services: {web: {environment: {USER: app}}}",
		"deploy/.env":                  "TAG=1\nREGION=eu",
		"deploy/db.env":                "VERSION=17",
		"deploy/link.env":              "-> ../shared/web.env",
		"shared/web.env":               "A=1\nB=${A}2",
		"shared/base/web.yaml":         "services: {web: {extends: {file: ../../root.yaml, service: base}}}",
		"root.yaml":                    "services: {base: {build: .}}",
		"db/compose.yaml":              "services: {db: {image: 'postgres:$VERSION', volumes: ['./init:/init:ro']}}",
		"db/init/a.sql":                "",
	}, api.ComposeSource{GitSource: api.GitSource{Dir: "deploy"}, Variables: map[string]string{"TAG": "2"}})
	must(t, err)
	web := p.Spec.Services["web"]
	wantYAML(t, web.Env, `{A: "1", B: "12", TAG: "2", REGION: eu, SERVER: unset, USER: app}`)
	wantSame(t, p.Spec.Services["db"].Image, "postgres:17")
	root, err := filepath.Abs("repository")
	must(t, err)
	wantSame(t, p.Contexts, map[string]string{"web": root})
	wantSame(t, p.Uploads, map[string]string{"_parent1/db/init": root + "/db/init"})
}

func TestRepositoryCannotReadOtherFiles(t *testing.T) {
	web := func(keys string) string { return "services: {web: {image: a, " + keys + "}}\n" }
	for name, files := range map[string]fileTree{
		"Compose file":      {"compose.yaml": "-> ../private.yaml"},
		".env":              {"compose.yaml": web(""), ".env": "-> OUTSIDE/private.env"},
		"COMPOSE_FILE":      {".env": "COMPOSE_FILE=../private.yaml"},
		"env_file":          {"compose.yaml": web("env_file: ../private.env")},
		"absolute env_file": {"compose.yaml": web("env_file: OUTSIDE/private.env")},
		"optional env_file": {"compose.yaml": web("env_file: [{path: l, required: false}]"), "l": "-> ../private.env"},
		"missing file":      {"compose.yaml": web("env_file: l"), "l": "-> ../missing"},
		"home":              {"compose.yaml": web("env_file: ~/private.env")},
		"label_file":        {"compose.yaml": web("label_file: up/private.env"), "up": "-> .."},
		"secret":            {"compose.yaml": web("secrets: [s]") + "secrets: {s: {file: ../private.env}}"},
		"mount":             {"compose.yaml": web("volumes: ['..:/data']")},
		"linked mount":      {"compose.yaml": web("volumes: ['./up:/data']"), "up": "-> OUTSIDE"},
		"context":           {"compose.yaml": web("build: ..")},
		"Dockerfile":        {"compose.yaml": web("build: {dockerfile: ../private.env}")},
		"extends":           {"compose.yaml": web("extends: {file: ../private.yaml, service: web}")},
		"extends variable":  {"compose.yaml": web("extends: {file: $F, service: web}"), ".env": "F=../private.yaml"},
		"nested extends": {
			"compose.yaml": web("extends: {file: sub/a.yaml, service: web}"),
			"sub/a.yaml":   web("extends: {file: b.yaml, service: web}"), "b.yaml": web(""),
			"sub/b.yaml": "-> ../../private.yaml",
		},
		"include":           {"compose.yaml": "include: [../private.yaml]"},
		"remote include":    {"compose.yaml": "include: ['https://example.com/a.git']"},
		"include env_file":  {"compose.yaml": "include: [{path: a.yaml, env_file: ../private.env}]", "a.yaml": web("")},
		"include directory": {"compose.yaml": "include: [{path: a.yaml, project_directory: ..}]", "a.yaml": web("")},
		"include .env": {
			"compose.yaml": "include: [sub/a.yaml]", "sub/a.yaml": web(""), "sub/.env": "-> ../../.env",
		},
		"nested include": {
			"compose.yaml": "include: [sub/a.yaml]", "sub/a.yaml": "include: [$F]", "sub/.env": "F=../../private.yaml",
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := loadRepository(t, files, api.ComposeSource{})
			wantError(t, err, "not a relative path inside the repository")
			if err != nil && strings.Contains(err.Error(), "canary") {
				t.Errorf("error %q contains a private file", err)
			}
		})
	}
}

func TestRepositoryErrors(t *testing.T) {
	const web = "services: {web: {image: a}}\n"
	bomb := "A=12345678\n" + strings.Repeat("A=$A$A\n", 60)
	for name, tc := range map[string]struct {
		files fileTree
		want  string
	}{
		"no Compose file": {fileTree{"Dockerfile": ""}, "beckon deploy --build"},
		"relative names":  {fileTree{"compose.yaml": "include: [sub/a.yaml]"}, "open sub/a.yaml: no such file"},
		"include cycle":   {fileTree{"compose.yaml": "include: [compose.yaml]"}, "form a cycle"},
		"large file":      {fileTree{"compose.yaml": web + strings.Repeat("#", 1<<20)}, "larger than 1 MiB"},
		".env bomb":       {fileTree{"compose.yaml": web, ".env": bomb}, "too large"},
		"env_file bomb": {
			fileTree{"compose.yaml": "services: {web: {image: a, env_file: b}}", "b": bomb}, "too large",
		},
		"label_file bomb": {
			fileTree{"compose.yaml": "services: {web: {image: a, label_file: b}}", "b": bomb}, "too large",
		},
		// If the following cases were allowed, the check that paths stay inside the
		// repository would see a harmless file, but compose-go would read a private one.
		"extends with a trailing slash": {fileTree{
			"compose.yaml": "services: {web: {extends: {file: sub/a.yaml/, service: web}}}",
			"sub/a.yaml":   "services: {web: {extends: {file: ../b.yaml, service: web}}}",
			"b.yaml":       web, "sub/b.yaml": "-> ../../private.yaml",
		}, "does not end with a file name"},
		"include with a trailing slash": {fileTree{
			"compose.yaml": "include: [{path: sub/a.yaml/, env_file: /dev/null}]",
			"sub/a.yaml":   "include: [../b.yaml]", "sub/b.yaml": web, "b.yaml": "-> ../private.yaml",
		}, "does not end with a file name"},
		"include with ambiguous keys": {fileTree{
			"compose.yaml": "include: [{Path: a.yaml, PATH: ../private.yaml}]", "a.yaml": web,
		}, "unknown key"},
		"env_file of a nested include": {fileTree{
			"compose.yaml": "include: [sub/a.yaml]", "sub/a.yaml": "include: [{path: b.yaml, env_file: private.env}]",
			"sub/b.yaml": "services: {web: {image: $KEY}}", "sub/private.env": "KEY=a",
		}, "move this include"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := loadRepository(t, tc.files, api.ComposeSource{})
			wantError(t, err, tc.want)
		})
	}
}
