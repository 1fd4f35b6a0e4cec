package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFileDiscoveryAndPrecedence(t *testing.T) {
	chdirToNewProject(t, map[string]string{
		"docker-compose.yml":          `services: {web: {image: "base:$TAG"}, debug: {image: d, profiles: [debug]}}`,
		"docker-compose.override.yml": `services: {web: {image: "override:$TAG"}}`,
		".env":                        "TAG=1",
		"other.env":                   "TAG=2\nCOMPOSE_PROFILES=debug\nCOMPOSE_PROJECT_NAME=from_env",
		"sub/a.yaml":                  `{name: from_file, services: {web: {image: "$COMPOSE_PROJECT_NAME:$TAG"}}}`,
		"sub/.env":                    "TAG=3",
	})
	stdin := strings.NewReader(`services: {extra: {image: e}}`)
	// Each key lists the expected app name, image of the web service, and service names.
	for want, opts := range map[string]Options{
		"my-shop override:1 web":        {},
		"my-shop override:9 web":        {Environ: []string{"TAG=9"}},
		"my-shop override:1 debug web":  {Profiles: []string{"debug"}},
		"from-env override:2 debug web": {EnvFiles: []string{"other.env"}},
		"my-shop base:1 web":            {Environ: []string{"COMPOSE_FILE=docker-compose.yml"}},
		"my-shop base:1 extra web":      {Files: []string{"docker-compose.yml", "-"}, Stdin: stdin},
		"from-file from_file:3 web":     {Files: []string{"sub/a.yaml"}},
		"named named:1 web":             {Files: []string{"sub/a.yaml"}, Name: "named", ProjectDir: "."},
	} {
		p, err := LoadFiles(t.Context(), opts)
		must(t, err)
		got := append([]string{p.Name, p.Spec.Services["web"].Image}, p.Spec.ServiceNames()...)
		wantSame(t, got, strings.Fields(want))
	}
}

func TestOverridesAreMerged(t *testing.T) {
	chdirToNewProject(t, map[string]string{
		"compose.yaml": `
x-beckon: {placement: {labels: {site: a}}}
services: {web: {image: a, build: ., ports: [80], x-beckon: {secrets: [pay]}}}`,
		"compose.override.yaml": `
x-beckon: {placement: !override {node: web-1}}
services: {web: {build: !reset null, ports: [81], x-beckon: {min_ready: 1s}}}`,
	})
	p, err := LoadFiles(t.Context(), Options{})
	must(t, err)
	wantYAML(t, p.Placement, `node: web-1`)
	wantYAML(t, p.Spec.Services["web"],
		`{image: a, ports: [{target: 80}, {target: 81}], secrets: [pay], min_ready_s: 1}`)
}

func TestLocalFilesAreInlined(t *testing.T) {
	chdirToNewProject(t, map[string]string{
		"compose.yaml": `
services:
  web:
    image: a
    env_file: [a.env, {path: raw.env, format: raw}, {path: absent.env, required: false}]
    label_file: labels
    environment: {B: explicit}
    configs: [script]
    secrets: [key, token]
configs: {script: {file: run.sh}, unused: {file: absent}}
secrets: {key: {file: ./key}, token: {environment: TOKEN}}`,
		"a.env": "A=${TOKEN}${TYPO}\nB=file", "raw.env": "# comment\nC='$x'\n", "labels": "l=v",
		"run.sh": "echo $1", "key": "\xff\x00",
	})
	must(t, os.Chmod("run.sh", 0o755))
	p, err := LoadFiles(t.Context(), Options{Environ: []string{"TOKEN=t"}})
	must(t, err)
	web := p.Spec.Services["web"]
	wantYAML(t, web.Env, `{A: t, B: explicit, C: "'$x'"}`)
	wantYAML(t, web.Container.Labels, `l: v`)
	wantSame(t, web.Mounts[0].Mode, 0o555)
	wantSame(t, p.Spec.Configs["script"].Content, []byte("echo $1"))
	wantSame(t, p.Spec.SecretFiles["key"].Content, []byte("\xff\x00"))
	wantSame(t, p.Spec.SecretFiles["token"].Content, []byte("t"))
	wantWarnings(t, p, `"TYPO" variable is not set`)
}

func TestIncludedPathsAreRelativeToTheirFile(t *testing.T) {
	chdirToNewProject(t, map[string]string{
		"compose.yaml": `{include: [db/db.yaml], services: {web: {extends: {file: lib/a.yaml, service: a}}}}`,
		"lib/a.yaml":   `services: {a: {image: a, env_file: a.env, volumes: ["./www:/www", "~/a:/a"]}}`,
		"lib/a.env":    "A=1",
		"db/.env":      "TAG=7",
		"db/db.yaml": `
include: [tool/tool.yaml]
services:
  db: {image: "db:$TAG", configs: [c], volumes: ["./data:/data", {type: bind, source: ~/b, target: /b}]}
configs: {c: {environment: TAG}}`,
		"db/tool/tool.yaml": `services: {tool: {image: t, volumes: ["./out:/out", "/srv:/srv"]}}`,
	})
	p, err := LoadFiles(t.Context(), Options{})
	must(t, err)
	wantYAML(t, p.Spec.Files, `{lib/www: {}, db/data: {}, db/tool/out: {}, _home/a: {}, _home/b: {}}`)
	wantYAML(t, p.Spec.Services["web"].Env, `A: "1"`)
	wantSame(t, p.Spec.Services["db"].Image, "db:7")
	wantSame(t, p.Spec.Configs["c"].Content, []byte("7"))
}

func TestBindSources(t *testing.T) {
	dir := chdirToNewProject(t, map[string]string{
		"compose.yaml": `
services:
  web:
    image: a
    volumes: ["./conf/a:/a:ro", "./conf/:/b:ro", "./link:/c", "../up:/d", "./new:/e", "./new:/f:ro",
      "~/conf:/g", "$PWD/conf:/h"]`,
		"conf/a": "", "file": "", "../up/a": "",
	})
	must(t, os.Symlink("file", "link"))
	t.Setenv("HOME", dir)
	p, err := LoadFiles(t.Context(), Options{Environ: []string{"PWD=" + dir}})
	must(t, err)
	wantYAML(t, p.Spec.Files,
		`{conf: {}, link: {single_file: true}, _parent1/up: {}, new: {}, _home/conf: {}}`)
	wantSame(t, p.Uploads, map[string]string{
		"conf": dir + "/conf", "link": dir + "/link", "_parent1/up": filepath.Dir(dir) + "/up",
	})
	mounts := p.Spec.Services["web"].Mounts
	wantYAML(t, mounts[0], `{type: file, source: conf/a, target: /a, read_only: true}`)
	wantSame(t, mounts[7].Type, "bind")
	wantWarnings(t, p, "empty directory", "empty directory", "not uploaded", "is a path on the node")
}

func TestMissingFiles(t *testing.T) {
	chdirToNewProject(t, map[string]string{"compose.yaml": `
services: {web: {image: a, env_file: e, label_file: l, volumes: ["./v:/v:ro"], configs: [c], secrets: [s]}}
configs: {c: {file: c}}
secrets: {s: {file: s}}`})
	want := []string{
		"configs.c.file: c does not exist", "secrets.s.file: s does not exist",
		"web.env_file: e does not exist", "web.label_file: l does not exist",
		"web.volumes[0]: v does not exist",
	}
	_, err := LoadFiles(t.Context(), Options{})
	wantError(t, err, want...)
	p, err := LoadFiles(t.Context(), Options{AllowMissing: true})
	must(t, err)
	wantWarnings(t, p, want...)
}

func TestLoadFilesErrors(t *testing.T) {
	for document, want := range map[string]string{
		"":                                          "empty",
		`include: [compose.yaml]`:                   "include cycle",
		`include: ["oci://example.com/app"]`:        "download it first",
		withService(`volumes: ["~/.ssh:/a:ro"]`):    "not uploaded",
		withService(`volumes: ["./_home:/a"]`):      "reserved",
		withService(`volumes: [".:/a", "../b:/b"]`): "whole project directory",
	} {
		chdirToNewProject(t, map[string]string{"compose.yaml": document})
		_, err := LoadFiles(t.Context(), Options{})
		wantError(t, err, want)
	}
}
