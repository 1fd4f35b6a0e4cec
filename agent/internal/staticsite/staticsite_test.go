package staticsite

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/beckon-fleet/beckon/api"
)

// files maps paths to contents.
type files map[string]string

func (f files) fs() fstest.MapFS {
	src := fstest.MapFS{}
	for name, content := range f {
		src[name] = &fstest.MapFile{Data: []byte(content), Mode: 0o644}
	}
	return src
}

// nodeProject returns the files of a Node.js project: a package.json with a build
// script and the space-separated dependencies, plus the files in other.
func nodeProject(dependencies string, other files) files {
	var entries []string
	for name := range strings.FieldsSeq(dependencies) {
		entries = append(entries, `"`+name+`": "1"`)
	}
	f := files{"package.json": `{"scripts": {"build": "x"}, "dependencies": {` + strings.Join(entries, ",") + `}}`}
	maps.Copy(f, other)
	return f
}

func TestDetect(t *testing.T) {
	for name, test := range map[string]struct {
		files files
		want  string // part of the reason; empty if not a static site
	}{
		"plain HTML":        {files{"index.html": ""}, "found index.html"},
		"public directory":  {files{"public/index.html": ""}, "found public/index.html"},
		"only a linter":     {files{"index.html": "", "package.json": "\ufeff{}"}, "found index.html"},
		"Vite":              {nodeProject("vite", nil), "Vite"},
		"Astro before Vite": {nodeProject("vite astro", nil), "Astro"},
		"unknown bundler":   {nodeProject("webpack", files{"src/index.html": ""}), "build script"},
		"Next.js export":    {nodeProject("next", files{"next.config.ts": `{output: "export"}`}), "Next.js"},
		"static SvelteKit":  {nodeProject("vite @sveltejs/kit @sveltejs/adapter-static", nil), "SvelteKit"},

		"empty":                  {},
		"library":                {files: nodeProject("typescript", nil)},
		"Next.js server":         {files: nodeProject("next", files{"next.config.js": `{output: "standalone"}`})},
		"Nuxt server":            {files: nodeProject("nuxt", nil)},
		"SvelteKit server":       {files: nodeProject("vite @sveltejs/kit", nil)},
		"Astro server":           {files: nodeProject("astro @astrojs/node", nil)},
		"Express":                {files: nodeProject("vite express", files{"index.html": ""})},
		"Laravel":                {files: nodeProject("vite", files{"composer.json": ""})},
		"PHP":                    {files: files{"index.html": "", "index.php": ""}},
		"start script":           {files: files{"index.html": "", "package.json": `{"scripts": {"start": "node app"}}`}},
		"invalid JSON":           {files: files{"package.json": `{`}},
		"site with invalid JSON": {files{"index.html": "", "package.json": `{`}, "found index.html"},
	} {
		reason, ok := Detect(test.files.fs())
		if ok != (test.want != "") || !strings.Contains(reason, test.want) {
			t.Errorf("%s: Detect() = %q, %t, want %q", name, reason, ok, test.want)
		}
	}
}

func TestDetectExplainsRejection(t *testing.T) {
	for want, src := range map[string]files{
		"package.json depends on express":               nodeProject("vite express", nil),
		"found composer.json":                           nodeProject("vite", files{"composer.json": ""}),
		"Nuxt builds a server by default":               nodeProject("nuxt", nil),
		"the start script in package.json runs Node.js": {"index.html": "", "package.json": `{"scripts": {"start": "node a"}}`},
		"invalid package.json":                          {"package.json": "{"},
		"":                                              {"go.mod": "", "package.json": "{"},
	} {
		reason, ok := Detect(src.fs())
		if reason, _, _ = strings.Cut(reason, ":"); ok || reason != want {
			t.Errorf("Detect(%v) = %q, %t, want %q, false", src, reason, ok, want)
		}
	}
}

func TestPackageManager(t *testing.T) {
	pin := func(version string) string { return `{"packageManager": "` + version + `"}` }
	for _, test := range []struct {
		files          files
		setup, install string
	}{
		{files{}, "", "npm install"},
		{files{"package-lock.json": ""}, "", "npm ci"},
		{files{"pnpm-lock.yaml": "lockfileVersion: '9.0'"}, "--global pnpm", "pnpm install --frozen-lockfile"},
		{files{"pnpm-lock.yaml": "lockfileVersion: '6.0'"}, "--global pnpm@8", "pnpm install --frozen-lockfile"},
		{files{"yarn.lock": ""}, "--global yarn", "yarn install --frozen-lockfile"},
		{files{"bun.lockb": ""}, "--global bun", "bun install --frozen-lockfile"},
		{
			files{"yarn.lock": "#\n__metadata:", "package.json": pin("yarn@4.1.0")},
			"corepack enable", "yarn install --immutable",
		},
		{files{"yarn.lock": "", "package.json": pin("pnpm@9.0.0")}, "corepack enable", "pnpm install"},
		{files{"package.json": pin("evil; reboot@1")}, "", "npm install"},
	} {
		p, err := loadProject(test.files.fs())
		m := p.packageManager()
		if err != nil || m.install != test.install || !strings.HasSuffix(m.setup, test.setup) ||
			(m.setup == "") != (test.setup == "") {
			t.Errorf("packageManager() for %v = %+v, %v, want %q and %q", test.files, m, err, test.setup, test.install)
		}
	}
}

func TestDependenciesAreInstalledBeforeSourceIsCopied(t *testing.T) {
	for manifest, want := range map[string]bool{
		`"dependencies": {"a": "1"}`:        true,
		`"dependencies": {"a": "file:./a"}`: false,
		`"workspaces": ["a"]`:               false,
		`"scripts": {"postinstall": "x"}`:   false,
	} {
		src := files{"package.json": "{" + manifest + "}", "package-lock.json": ""}
		recipe, err := Generate(src.fs(), input(api.StaticSettings{BuildCmd: "x"}))
		install, source := strings.Index(recipe.Dockerfile, "npm ci"), strings.Index(recipe.Dockerfile, "COPY . .")
		if err != nil || install < 0 || install < source != want {
			t.Errorf("Generate() with %s = %v, want npm ci before COPY to be %t:\n%s",
				manifest, err, want, recipe.Dockerfile)
		}
	}
}

func TestOutputCandidates(t *testing.T) {
	for want, src := range map[string]files{
		"build dist out _site":        nodeProject("react-scripts", files{"public/index.html": ""}),
		"build out _site public dist": nodeProject("", files{"dist/index.html": "stale"}),
		"dist build out _site public": nodeProject("", files{"public/index.html": ""}),
	} {
		p, err := loadProject(src.fs())
		g := generator{project: p, buildCmd: "x"}
		if got := strings.Join(g.outputCandidates(), " "); err != nil || got != want {
			t.Errorf("outputCandidates() = %q, %v, want %q", got, err, want)
		}
	}
}

func input(s api.StaticSettings) api.BuildInput {
	return api.BuildInput{Port: 8080, Settings: api.BuildSettings{StaticSettings: s}}
}

func TestPlainHTMLNeedsNoNodeJS(t *testing.T) {
	in := input(api.StaticSettings{})
	in.PublicEnv = map[string]string{"VITE_A": "1"}
	recipe, err := Generate(files{"index.html": ""}.fs(), in)
	if err != nil || strings.Contains(recipe.Dockerfile, api.DefaultNodeJSImage) || len(recipe.Args) > 0 {
		t.Errorf("Generate() = %v with args %v, want no Node.js stage:\n%s", err, recipe.Args, recipe.Dockerfile)
	}
}

func TestGenerateErrors(t *testing.T) {
	for want, manifest := range map[string]string{
		"invalid package.json": `{"scripts": []}`,
		"has no build script":  `{"devDependencies": {"vite": "1"}}`,
	} {
		_, err := Generate(files{"package.json": manifest}.fs(), input(api.StaticSettings{}))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Generate() with %s = %v, want %q", manifest, err, want)
		}
	}
}

// No input may add an instruction to the Dockerfile or join two of them.
func FuzzGenerate(f *testing.F) {
	for _, text := range []string{"a\nRUN b", "a\\", "a\rb", `a"]`, "a b", "$A"} {
		f.Add(text, "A", "a", "a")
		f.Add("a", text, "a", "a")
		f.Add("a", "A", text, "a")
		f.Add("a", "A", "a", text)
	}
	instructions := func(text, variable, secret, image string) (names []string) {
		in := input(api.StaticSettings{InstallCmd: "a" + text, BuildCmd: "a" + text, OutputDir: text})
		in.Settings.ServerImage = image
		in.Settings.Args, in.Secrets = map[string]string{variable: text}, map[string][]byte{secret: nil}
		recipe, _ := Generate(fstest.MapFS{}, in)
		for line := range strings.Lines(strings.ReplaceAll(recipe.Dockerfile, "\\\n", "")) {
			names = append(names, strings.Fields(line)[0])
		}
		return names
	}
	want := instructions("a", "A", "a", "a")
	f.Fuzz(func(t *testing.T, text, variable, secret, image string) {
		if got := instructions(text, variable, secret, image); got != nil && !slices.Equal(got, want) {
			t.Errorf("instructions = %v, want %v", got, want)
		}
	})
}
