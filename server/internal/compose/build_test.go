package compose

import (
	"path/filepath"
	"testing"
)

func TestLocalBuildContexts(t *testing.T) {
	dir := chdirToNewProject(t, map[string]string{
		"compose.yaml": `
include: [jobs/compose.yaml]
x-beckon: {mirror: false}
services:
  site: {build: ./site, x-beckon: {build: {spa: true, timeout: 5m}}}
  api:
    build:
      dockerfile: ./docker/Dockerfile
      args: [FROM_ENV, UNSET, A=1]
      secrets: [npm, {source: npm, target: other}]
      cache_from: [old]
  outside: {build: {context: site, dockerfile: ../docker/Dockerfile}}
  remote: {build: "github.com/example/shop#v1:api/"}
secrets: {npm: {environment: FROM_ENV}}`,
		"jobs/compose.yaml": "services: {job: {build: .}}",
		"docker/Dockerfile": "FROM a",
		"site/index.html":   "",
	})
	p, err := LoadFiles(t.Context(), Options{Environ: []string{"FROM_ENV=e"}})
	must(t, err)
	wantWarnings(t, p, "services.api.build.cache_from: ignored")
	site := filepath.Join(dir, "site")
	wantSame(t, p.Contexts, map[string]string{"api": dir, "site": site, "outside": site, "job": filepath.Join(dir, "jobs")})
	wantSame(t, p.Dockerfiles, map[string]string{"outside": filepath.Join(dir, "docker/Dockerfile")})
	wantSame(t, p.Mirror, false)
	wantYAML(t, p.Spec, `
services:
  job: {build: {}}
  site: {build: {spa: "yes", timeout_s: 300}}
  api: {build: {dockerfile: docker/Dockerfile, args: {FROM_ENV: e, A: "1"}, secrets: {npm: npm, other: npm}}}
  outside: {build: {dockerfile_inline: FROM a}}
  remote: {build: {git: {url: "https://github.com/example/shop", ref: v1, dir: api}}}
secret_files: {npm: {content: ZQ==}}`)
}

func TestServicesShareBuildByImageName(t *testing.T) {
	dir := chdirToNewProject(t, map[string]string{"compose.yaml": `
name: shop
services:
  web: {image: app, build: {target: web}}
  worker: {image: "app:latest", pull_policy: never}
  unnamed: {build: {target: unnamed}}
  cron: {image: shop-unnamed}
  released: {image: app, pull_policy: always}
  pulled: {image: other, pull_policy: missing, build: {context: gone, ssh: [default]}}`})
	p, err := LoadFiles(t.Context(), Options{})
	must(t, err)
	wantWarnings(t, p, "services.pulled.build: ignored: pull_policy is missing")
	wantSame(t, p.Contexts, map[string]string{"web": dir, "worker": dir, "unnamed": dir, "cron": dir})
	wantYAML(t, p.Spec.Services, `
web: {build: {target: web}}
worker: {build: {target: web}}
unnamed: {build: {target: unnamed}}
cron: {build: {target: unnamed}}
released: {image: app, pull_policy: always}
pulled: {image: other, pull_policy: missing}`)
	if p.Spec.Services["web"].Build == p.Spec.Services["worker"].Build {
		t.Error("two services share one BuildSpec, so attaching a context would change both")
	}
}

func TestInvalidBuildSettingsAreRejected(t *testing.T) {
	chdirToNewProject(t, map[string]string{
		"file": "", "sub/a": "", "out": "",
		"compose.yaml": `
services:
  a: {build: gone}
  b: {build: file}
  c: {build: {dockerfile: Gone, network: host, secrets: [gone]}}
  d: {build: {context: sub, dockerfile: ../out}}
  e: {image: e, x-beckon: {build: {spa: "no"}}}
  f: {build: sub, x-beckon: {build: {context: {file_id: f}}}}
  g: {image: same, build: .}
  h: {image: same, build: sub}
  i: {image: same}`,
	})
	_, err := LoadFiles(t.Context(), Options{})
	wantError(t, err, "services.a.build.context: gone does not exist", "services.b.build.context: file is not a dir",
		"services.c.build.dockerfile: Gone does not exist", "services.c.build.network:", "secrets.gone: used by",
		"services.d.build.dockerfile: out is empty", "services.e.x-beckon.build: requires",
		"services.f.build.context: conflicts", `services.i.image: services "g" and "h"`)

	const git = "build: https://example.com/a.git"
	for service, want := range map[string]string{
		"build: .":                            "services.a.build.context: a Compose file sent directly to the API",
		"build: git://example.com/a":          "services.a.build.context: must be an https",
		"build: https://u:p@example.com/a":    "services.a.build.context: must not contain credentials",
		git + ", x-beckon: {build: {spa: x}}": "services.a.x-beckon.build.spa:",
	} {
		_, err := LoadDocument(t.Context(), "app", "services: {a: {"+service+"}}", nil)
		wantError(t, err, want)
	}
}

func TestPrivateFilesListsEnvAndSecretFiles(t *testing.T) {
	dir := chdirToNewProject(t, map[string]string{
		"compose.yaml": `
include: [jobs/compose.yaml]
services:
  web: {build: ., env_file: web.vars}
  debug: {image: a, profiles: [debug], env_file: [debug.vars]}
secrets: {unused: {file: ./password}}`,
		"jobs/compose.yaml": "services: {job: {image: a, env_file: [{path: job.vars}]}}",
		"jobs/job.vars":     "", "web.vars": "", "prod.vars": "",
	})
	p, err := LoadFiles(t.Context(), Options{EnvFiles: []string{"prod.vars"}})
	must(t, err)
	var want []string
	for _, name := range []string{"debug.vars", "jobs/job.vars", "password", "web.vars", "prod.vars"} {
		want = append(want, filepath.Join(dir, name))
	}
	wantSame(t, p.PrivateFiles, want)
}
