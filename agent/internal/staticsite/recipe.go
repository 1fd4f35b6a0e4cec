package staticsite

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

var (
	//go:embed nginx.conf
	nginxConfig string
	//go:embed publish.sh
	publishScript []byte
)

// filesDir is the directory of the generated files in the build context.
const filesDir = ".beckon"

// These patterns match everything that is written to the Dockerfile without
// quoting.
var (
	variablePattern = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	secretPattern   = regexp.MustCompile(`^[\w.-]+$`)
	imagePattern    = regexp.MustCompile(`^\w[\w.:/@-]*$`)
)

// Recipe is the input of the Docker build that produces a site's image.
type Recipe struct {
	// Dockerfile needs BuildKit, but nothing newer than Docker 20.10 supports.
	Dockerfile string
	// Files must be added to the build context. The keys are relative paths.
	Files map[string][]byte
	// Args holds all build arguments.
	Args map[string]string
	// Notes are messages for the build log, such as the commands that were chosen.
	Notes []string
}

// Generate returns the recipe for the site in src. Settings that the build input
// omits are detected from the site's files. It fails if package.json is invalid, if a
// variable name, secret ID or image reference in the input is invalid, or if src has
// nothing to build or serve.
func Generate(src fs.FS, in api.BuildInput) (Recipe, error) {
	p, err := loadProject(src)
	if err != nil {
		return Recipe{}, err
	}
	if err := checkNames(in); err != nil {
		return Recipe{}, err
	}
	g := generator{project: p, in: in, settings: in.Settings.StaticSettings, manager: p.packageManager()}
	if g.buildCmd = g.settings.BuildCmd; g.buildCmd == "" && p.Scripts["build"] != "" {
		g.buildCmd = g.manager.name + " run build"
	}
	if f := p.framework(); f.name != "" && g.buildCmd == "" && g.settings.OutputDir == "" {
		return Recipe{}, fmt.Errorf("the site uses %s, but package.json has no build script: "+
			"add one or set build_cmd", f.name)
	} else if f.buildsServer(p) && g.settings.BuildCmd == "" {
		g.notef("Warning: %s builds a server by default; for a static site, %s", f.name, f.remedy)
	}

	siteMount := "--mount=type=bind,target=/app"
	built := g.buildCmd != "" || g.settings.InstallCmd != ""
	if built {
		g.writeBuildStage()
		siteMount += ",from=build,source=/app --mount=type=bind,target=/source"
	} else {
		g.notef("The site has no build script; its files are served as they are")
	}
	g.writeServerStages(siteMount, built)

	g.recipe.Dockerfile = g.dockerfile.String()
	g.recipe.Files = map[string][]byte{
		filesDir + "/nginx.conf": []byte(strings.ReplaceAll(nginxConfig, "@PORT@", strconv.Itoa(in.Port))),
		filesDir + "/publish.sh": publishScript,
	}
	return g.recipe, nil
}

func checkNames(in api.BuildInput) error {
	for _, name := range slices.Concat(sortedKeys(in.Settings.Args), sortedKeys(in.PublicEnv)) {
		if !variablePattern.MatchString(name) {
			return fmt.Errorf("invalid variable name %q for a static site: use letters, digits and _", name)
		}
	}
	for _, id := range sortedKeys(in.Secrets) {
		if !secretPattern.MatchString(id) {
			return fmt.Errorf("invalid secret ID %q: use letters, digits, dots, - and _", id)
		}
	}
	for _, image := range []string{in.Settings.NodeJSImage, in.Settings.ServerImage} {
		if image != "" && !imagePattern.MatchString(image) {
			return fmt.Errorf("invalid image reference %q (example: registry/name:tag)", image)
		}
	}
	return nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// A generator accumulates a recipe.
type generator struct {
	project  project
	in       api.BuildInput
	settings api.StaticSettings
	manager  packageManager
	buildCmd string

	dockerfile strings.Builder
	recipe     Recipe
}

func (g *generator) linef(format string, args ...any) {
	fmt.Fprintf(&g.dockerfile, format+"\n", args...)
}

func (g *generator) notef(format string, args ...any) {
	g.recipe.Notes = append(g.recipe.Notes, fmt.Sprintf(format, args...))
}

// writeBuildStage writes the stage that runs the commands in /app. Variables and
// secrets exist only in this stage, which is not part of the image.
func (g *generator) writeBuildStage() {
	g.linef("FROM %s AS build", cmp.Or(g.settings.NodeJSImage, api.DefaultNodeJSImage))
	g.linef("USER 0:0")
	g.linef("WORKDIR /app")
	g.linef("ENV PATH=/app/node_modules/.bin:$PATH COREPACK_ENABLE_DOWNLOAD_PROMPT=0 " +
		"NPM_CONFIG_AUDIT=false NPM_CONFIG_FUND=false NPM_CONFIG_UPDATE_NOTIFIER=false")
	g.recipe.Args = map[string]string{}
	g.declareArgs(g.in.Settings.Args)
	g.run("Setup", g.manager.setup)

	installCmd := g.settings.InstallCmd
	var inputs []string
	if installCmd == "" && g.project.has("package.json") {
		if installCmd = g.manager.install; g.manager.name == "npm" {
			inputs = g.project.installInputs()
		}
	}
	if inputs != nil {
		g.linef("COPY %s ./", strings.Join(inputs, " "))
		g.run("Install", installCmd)
		installCmd = ""
	}
	g.linef("COPY . .")
	g.declareArgs(g.in.PublicEnv)
	g.run("Install", installCmd)
	g.run("Build", g.buildCmd)
	if len(g.recipe.Args) > 0 {
		g.notef("Build variables: %s", strings.Join(sortedKeys(g.recipe.Args), ", "))
	}
}

// declareArgs adds an ARG instruction and a build argument for each variable that has
// not been declared yet.
func (g *generator) declareArgs(variables map[string]string) {
	for _, name := range sortedKeys(variables) {
		if _, ok := g.recipe.Args[name]; !ok {
			g.recipe.Args[name] = variables[name]
			g.linef("ARG %s", name)
		}
	}
}

// run adds a RUN instruction for a shell command, unless the command is empty. step
// names the command in the build log.
func (g *generator) run(step, command string) {
	if command == "" {
		return
	}
	var mounts strings.Builder
	for _, id := range sortedKeys(g.in.Secrets) {
		fmt.Fprintf(&mounts, "--mount=type=secret,id=%s,target=/run/secrets/%[1]s ", id)
	}
	g.linef("RUN %s%s", mounts.String(), execForm("sh", "-c", command))
	g.notef("%s command: %s", step, command)
}

// writeServerStages writes a stage that selects the files to serve, and the final
// nginx stage, which contains only the selected files.
func (g *generator) writeServerStages(siteMount string, built bool) {
	image := cmp.Or(g.settings.ServerImage, api.DefaultServerImage)
	outputDir := g.settings.OutputDir
	if outputDir != "" {
		outputDir = path.Clean(outputDir)
	}
	g.linef("FROM %s AS publish", image)
	g.linef("USER 0:0")
	g.linef("COPY %s /etc/beckon", filesDir)
	g.linef("RUN %s %s", siteMount, execForm("sh", "/etc/beckon/publish.sh",
		string(cmp.Or(g.settings.SPA, api.SPAAuto)), strconv.FormatBool(built), outputDir,
		strings.Join(g.outputCandidates(), " ")))

	g.linef("FROM %s", image)
	g.linef("COPY --from=publish /srv/beckon /srv/beckon")
	if g.in.Port < 1024 {
		g.linef("USER 0:0") // nginx binds the port and runs its workers unprivileged
	} else {
		g.linef("USER 65534:65534")
	}
	g.linef("EXPOSE %d", g.in.Port)
	g.linef("STOPSIGNAL SIGQUIT")
	g.linef("ENTRYPOINT []")
	g.linef("CMD %s", execForm("nginx", "-e", "stderr", "-c", "/srv/beckon/nginx.conf"))
}

// outputCandidates returns shell patterns for the directories in which to look for
// index.html, in order.
func (g *generator) outputCandidates() []string {
	common := []string{"dist", "build", "out", "_site"}
	if g.buildCmd == "" {
		return append([]string{".", "public"}, common...)
	}
	// After a build, "." is never a candidate, and "public" is one only if no framework
	// was detected. An index.html in those directories is usually a source template,
	// not build output.
	dirs := g.project.framework().outputDirs
	if dirs == nil {
		common = append(common, "public")
	}
	// Check directories that already have an index.html last, because they may hold
	// stale output.
	var existing []string
	for _, dir := range common {
		switch {
		case slices.Contains(dirs, dir):
		case g.project.has(dir + "/index.html"):
			existing = append(existing, dir)
		default:
			dirs = append(slices.Clip(dirs), dir)
		}
	}
	return slices.Concat(dirs, existing)
}

// execForm returns the JSON form of a command, in which a Dockerfile neither
// expands nor splits anything.
func execForm(args ...string) string {
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(args) // strings always encode
	return strings.TrimSpace(b.String())
}
