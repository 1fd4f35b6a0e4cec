package staticsite

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// A packageManager holds the shell commands for npm, pnpm, Yarn or Bun.
type packageManager struct {
	name    string
	setup   string // makes the package manager available; empty for npm
	install string
}

// lockfiles maps lockfiles to package managers, in order of precedence.
var lockfiles = []struct{ file, manager string }{
	{"pnpm-lock.yaml", "pnpm"},
	{"yarn.lock", "yarn"},
	{"bun.lock", "bun"},
	{"bun.lockb", "bun"},
	{"npm-shrinkwrap.json", "npm"},
	{"package-lock.json", "npm"},
}

// enableCorepack provides the version of pnpm or Yarn that package.json pins.
// Node.js 25 and later do not include Corepack.
const enableCorepack = "(command -v corepack || npm install --global --force corepack) && corepack enable"

var pnpmLockfileVersion = regexp.MustCompile(`lockfileVersion: '?(\d+)`)

// packageManager selects the package manager that package.json names, or else the
// one whose lockfile exists, or else npm.
func (p project) packageManager() packageManager {
	name, _, _ := strings.Cut(p.PackageManager, "@")
	pinned := slices.Contains([]string{"npm", "pnpm", "yarn", "bun"}, name)
	lockfile := ""
	for _, l := range lockfiles {
		if p.has(l.file) && (!pinned || l.manager == name) {
			name, lockfile = l.manager, l.file
			break
		}
	}
	switch {
	case name == "npm" && lockfile != "":
		return packageManager{name: "npm", install: "npm ci"}
	case name == "npm" || !pinned && lockfile == "":
		return packageManager{name: "npm", install: "npm install"}
	}

	m := packageManager{name: name, install: name + " install"}
	lock := p.read(lockfile)
	if name == "yarn" && bytes.Contains(lock, []byte("\n__metadata:")) { // Yarn 2 or later
		m.install += " --immutable"
	} else if lockfile != "" {
		m.install += " --frozen-lockfile"
	}
	m.setup = "command -v " + name + " || npm install --global " + name
	if match := pnpmLockfileVersion.FindSubmatch(lock); match != nil {
		// Later versions of pnpm reject these lockfile formats.
		m.setup += map[string]string{"5": "@7", "6": "@8"}[string(match[1])]
	}
	if pinned && name != "bun" {
		m.setup = enableCorepack
	}
	return m
}

// installInputs returns the files that npm needs to install the dependencies, so
// that the step stays cached when other files change. It returns nil if the
// installation may read any file.
func (p project) installInputs() (files []string) {
	lockfile := p.find("npm-shrinkwrap.json", "package-lock.json")
	hasScript := func(name string) bool { return p.Scripts[name] != "" }
	hooks := []string{"preinstall", "install", "postinstall", "prepublish", "preprepare", "prepare", "postprepare"}
	if lockfile == "" || p.Workspaces != nil || slices.ContainsFunc(hooks, hasScript) ||
		p.has("node_modules", "binding.gyp", ".npmrc") || localDependency.Match(p.read("package.json")) {
		return nil
	}
	return []string{"package.json", lockfile}
}

// localDependency matches a version in package.json that may be a path.
var localDependency = regexp.MustCompile(`"(file:|link:|\.\.?/)|\.tgz"`)
