package engine

import (
	_ "embed"
	"fmt"
)

var (
	//go:embed nodejs.sh
	nodejsScript string
	//go:embed creator.sh
	creatorScript string
)

// ImportNodeJS creates an image with Debian's Node.js and npm, in which a static
// site can be built. BusyBox provides the other utilities. The Debian packages
// are available only under `make test-full`.
func (e *Engine) ImportNodeJS(name string) {
	e.t.Helper()
	source := unpackedPath(e.t, "build", "nodejs")
	archive := e.cachedArchive("nodejs", source+"/usr/bin/node", nodejsScript, source)
	e.Docker("import", "--change", "ENV PATH=/usr/local/bin:/usr/bin:/bin", archive, name)
}

// ImportNginx creates an image with Debian's nginx that can serve a static site.
func (e *Engine) ImportNginx(name string) {
	e.t.Helper()
	e.Import(Image{Name: name, Binaries: map[string]string{"nginx": "/usr/sbin/nginx"}})
}

// ImportBuildpacksBuilder creates a stand-in for a Cloud Native Buildpacks builder
// image, and the BusyBox run image that its metadata names. runImage must include a
// registry host and a tag.
//
// The builder looks for a Procfile with a line "web: COMMAND" and makes COMMAND the
// image's entrypoint. If the source has a build.sh, the builder runs that first, with
// the build's variables and with CACHE_DIR set to a directory that is retained between
// builds.
func (e *Engine) ImportBuildpacksBuilder(name, runImage string) {
	e.t.Helper()
	e.Import(Image{Name: runImage, Instructions: []string{"USER 1001:1000"}})
	e.Import(Image{
		Name:     name,
		Binaries: map[string]string{"jq": "/usr/bin/jq"},
		Scripts:  map[string]string{"cnb/lifecycle/creator": creatorScript},
		Instructions: []string{
			"ENV CNB_USER_ID=1002 CNB_GROUP_ID=1000",
			fmt.Sprintf(`LABEL io.buildpacks.builder.metadata='{"images":[{"image":%q}]}'`, runImage),
			`LABEL io.buildpacks.lifecycle.apis='{"platform":{"supported":["0.9","0.12","0.13"]}}'`,
		},
	})
}
