// Package staticsite recognizes static sites and generates the Dockerfile that
// builds one with Node.js and serves it with nginx. It only reads the source
// directory. See docs/static-sites.md.
package staticsite

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// maxFileBytes limits how much of a source file is read.
const maxFileBytes = 1 << 20

var (
	// serverFiles indicate an application that needs a process of its own, even if
	// it also has an index.html or builds its assets with Node.js.
	serverFiles = []string{
		"Procfile", "project.toml", "server.js", "index.php", "composer.json", "Gemfile", "go.mod", "Cargo.toml",
		"requirements.txt", "pyproject.toml", "Pipfile", "pom.xml", "build.gradle", "build.gradle.kts", "mix.exs",
	}
	serverPackages = []string{
		"express", "fastify", "koa", "hono", "@hapi/hapi", "@nestjs/core", "@adonisjs/core", "@remix-run/serve",
		"@react-router/serve", "@astrojs/node", "@angular/ssr", "@tanstack/react-start", "@solidjs/start",
	}
	serverCommand = regexp.MustCompile(`(^|[\s;&])(node|nodemon|tsx|ts-node)\s`)
	nextExport    = regexp.MustCompile("[\"']?output[\"']?\\s*:\\s*[\"'`]export")
)

// A framework is a tool that builds sites.
type framework struct {
	name, dependency string
	outputDirs       []string // shell patterns
	// isStatic is set for frameworks that build a server unless configured otherwise.
	isStatic func(project) bool
	remedy   string // advice to the user on configuring a static build
}

// frameworks lists the recognized frameworks. The first match wins, so each framework
// comes before the bundler, such as Vite, that it is based on.
var frameworks = []framework{
	{
		name: "Next.js", dependency: "next", outputDirs: []string{"out"},
		remedy: "set output: 'export' in its configuration",
		isStatic: func(p project) bool {
			configs, _ := fs.Glob(p.src, "next.config.*")
			return strings.Contains(p.Scripts["build"], "next export") ||
				slices.ContainsFunc(configs, func(name string) bool { return nextExport.Match(p.read(name)) })
		},
	},
	{
		name: "Nuxt", dependency: "nuxt", outputDirs: []string{".output/public"},
		remedy:   "build it with 'nuxt generate'",
		isStatic: func(p project) bool { return strings.Contains(p.Scripts["build"], "generate") },
	},
	{
		name: "SvelteKit", dependency: "@sveltejs/kit", outputDirs: []string{"build"},
		remedy:   "use @sveltejs/adapter-static",
		isStatic: func(p project) bool { return p.dependsOn("@sveltejs/adapter-static") },
	},
	{name: "Astro", dependency: "astro", outputDirs: []string{"dist"}},
	{name: "Gatsby", dependency: "gatsby", outputDirs: []string{"public"}},
	{name: "Angular", dependency: "@angular/cli", outputDirs: []string{"dist/*/browser", "dist/browser", "dist/*"}},
	{name: "Docusaurus", dependency: "@docusaurus/core", outputDirs: []string{"build"}},
	{name: "VitePress", dependency: "vitepress", outputDirs: []string{".vitepress/dist", "*/.vitepress/dist"}},
	{name: "Eleventy", dependency: "@11ty/eleventy", outputDirs: []string{"_site"}},
	{name: "React Router", dependency: "@react-router/dev", outputDirs: []string{"build/client"}},
	{name: "Create React App", dependency: "react-scripts", outputDirs: []string{"build"}},
	{name: "Vue CLI", dependency: "@vue/cli-service", outputDirs: []string{"dist"}},
	{name: "Parcel", dependency: "parcel", outputDirs: []string{"dist"}},
	{name: "Vite", dependency: "vite", outputDirs: []string{"dist"}},
}

// A project is a source directory and the content of its package.json, if any.
type project struct {
	src fs.FS

	Scripts         map[string]string `json:"scripts"`
	Dependencies    map[string]string `json:"dependencies"`
	DevDependencies map[string]string `json:"devDependencies"`
	PackageManager  string            `json:"packageManager"`
	Workspaces      any               `json:"workspaces"`
}

func loadProject(src fs.FS) (project, error) {
	p := project{src: src}
	data, err := readFile(src, "package.json")
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &p)
	}
	if err != nil {
		return p, fmt.Errorf("invalid package.json: %w", err)
	}
	return p, nil
}

func readFile(src fs.FS, name string) ([]byte, error) {
	f, err := src.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFileBytes))
}

// read returns the start of a file, or nil if it cannot be read.
func (p project) read(name string) []byte {
	data, _ := readFile(p.src, name)
	return data
}

// find returns the first of the named files that exists, or "".
func (p project) find(names ...string) string {
	for _, name := range names {
		if _, err := fs.Stat(p.src, name); err == nil {
			return name
		}
	}
	return ""
}

func (p project) has(names ...string) bool { return p.find(names...) != "" }

func (p project) dependsOn(name string) bool {
	_, runtime := p.Dependencies[name]
	_, development := p.DevDependencies[name]
	return runtime || development
}

// framework returns the project's framework, or the zero value if it is unknown.
func (p project) framework() framework {
	for _, f := range frameworks {
		if p.dependsOn(f.dependency) {
			return f
		}
	}
	return framework{}
}

func (f framework) buildsServer(p project) bool { return f.isStatic != nil && !f.isStatic(p) }

// serverReason returns why the project appears to need a server process, or "" if it
// does not.
func (p project) serverReason() string {
	if name := p.find(serverFiles...); name != "" {
		return "found " + name
	}
	for _, name := range serverPackages {
		if p.Dependencies[name] != "" {
			return "package.json depends on " + name
		}
	}
	if serverCommand.MatchString(p.Scripts["start"]) {
		return "the start script in package.json runs Node.js"
	}
	if f := p.framework(); f.buildsServer(p) {
		return f.name + " builds a server by default"
	}
	return ""
}

// siteReason returns why the project appears to contain a site, or "" if it does not.
func (p project) siteReason() string {
	f := p.framework()
	if p.Scripts["build"] == "" {
		if page := p.find("index.html", "public/index.html"); page != "" && f.name == "" {
			return "found " + page
		}
		return ""
	}
	if f.name != "" {
		return "package.json uses " + f.name
	}
	if page := p.find("index.html", "public/index.html", "src/index.html"); page != "" {
		return "found " + page + " and a build script in package.json"
	}
	return ""
}

// Detect reports whether src is a static site, and the reason for that conclusion. An
// application with a server of its own is not a static site. The reason is empty if
// nothing in src suggests a site. If an invalid package.json prevents detection, the
// reason is the parse error.
func Detect(src fs.FS) (reason string, ok bool) {
	p, err := loadProject(src)
	site := p.siteReason()
	if err != nil && p.has("index.html") {
		site = "found index.html" // the build reports the error
	} else if err != nil && !p.has(serverFiles...) {
		return err.Error(), false
	}
	if server := p.serverReason(); site != "" && server != "" {
		return server, false
	}
	return site, site != ""
}
