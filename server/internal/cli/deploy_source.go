package cli

import (
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	urfave "github.com/urfave/cli/v2"
)

// sourceFlags returns the "deploy" flags that select a source and apply to any build.
func sourceFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name: "build", Usage: "Build one service from `DIR` or from the git repository URL[#REF[:DIR]]",
		},
		&urfave.StringFlag{Name: "git", Usage: "Deploy the Compose file in the git repository `URL[#REF[:DIR]]`"},
		&urfave.BoolFlag{
			Name:  "mirror",
			Usage: "Copy the app's images into the built-in registry on each deploy; --mirror=false disables it",
		},
		&urfave.BoolFlag{Name: "no-cache", Usage: "Rebuild every image without using the cache"},
		&urfave.BoolFlag{
			Name: "quiet", Aliases: []string{"q"},
			Usage: "Do not stream the build log; " +
				"if the build fails, print only the lines that show the failure",
		},
	}
}

// singleServiceFlags returns the "deploy" flags that require --build.
func singleServiceFlags() []urfave.Flag {
	text := func(name, usage, defaultText string) urfave.Flag {
		return cmdline.AllowEmpty(&urfave.StringFlag{Name: name, Usage: usage, DefaultText: defaultText})
	}
	return append([]urfave.Flag{
		text("strategy", "Build `STRATEGY`: dockerfile, static or buildpacks", "detected"),
		text("dockerfile", "`PATH` of the Dockerfile in the source directory", "Dockerfile"),
		text("target", "Dockerfile `STAGE` to build", "the last one"),
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "build-arg",
			Usage: "Set the build argument `KEY[=VALUE]`; without VALUE, it is read from your " +
				"environment; \"\" removes all build arguments",
		}),
		text("install-cmd", "Shell `COMMAND` that installs a static site's dependencies", "detected"),
		text("build-cmd", "Shell `COMMAND` that builds a static site", "detected"),
		text("output-dir", "Serve the built static site from `DIR`", "detected"),
		text("spa", "Serve index.html for unknown paths, as a single-page application needs; "+
			"`MODE` is auto, yes or no", "auto"),
		text("nodejs-image", "`IMAGE` that builds a static site", api.DefaultNodeJSImage),
		text("server-image", "nginx `IMAGE` that serves a static site", api.DefaultServerImage),
		text("builder-image", "Cloud Native Buildpacks builder `IMAGE`", api.DefaultBuilderImage),
		text("build-timeout", "Fail a build that takes longer than `DURATION`", "30m"),
	}, serviceFlags("`COMMAND` that starts the app, split on spaces; overrides the image's command")...)
}

// loadDeploy returns the app that a "deploy" command line describes, after
// uploading its local files.
func (inv *invocation) loadDeploy(ctx context.Context) (app string, def api.AppDefinition, err error) {
	build, git := inv.IsSet("build"), inv.IsSet("git")
	for _, f := range singleServiceFlags() {
		if name := f.Names()[0]; inv.IsSet(name) && !build {
			return "", def, cmdline.Usagef("--%s requires --build; with a Compose file, set it in the file", name)
		}
	}
	switch {
	case build && (git || inv.anySet(projectFlags())):
		return "", def, cmdline.Usagef("--build deploys one service and cannot be combined with --git or a Compose file")
	case build:
		app, def, err = inv.loadBuild(ctx, inv.String("build"))
	case git:
		app, def, err = inv.loadGit(ctx, inv.String("git"))
	default:
		app, def, err = inv.loadAndUploadApp(ctx)
	}
	if inv.IsSet("mirror") {
		def.Mirror = new(inv.Bool("mirror"))
	}
	return app, def, err
}

// loadGit returns the definition for --git.
func (inv *invocation) loadGit(ctx context.Context, url string) (app string, def api.AppDefinition, err error) {
	if !inv.Args().Present() {
		return "", def, cmdline.Usagef("--git requires the APP argument")
	}
	if inv.IsSet("project-directory") {
		return "", def, cmdline.Usagef("--project-directory cannot be combined with --git; use URL#REF:DIR")
	}
	if app, err = inv.appNameArg(); err != nil {
		return "", def, err
	}
	def.Git = &api.ComposeSource{
		GitSource: api.ParseGitSource(url), Profiles: inv.StringSlice("profile"), Variables: map[string]string{},
	}
	for _, file := range inv.StringSlice("file") {
		def.Git.Files = append(def.Git.Files, path.Clean(file))
	}
	for _, file := range inv.StringSlice("env-file") {
		data, err := inv.readInput(file)
		if err != nil {
			return "", def, err
		}
		variables, err := compose.ParseVariables(string(data))
		if err != nil {
			return "", def, cmdline.Usagef("%s: %v", file, err)
		}
		maps.Copy(def.Git.Variables, variables)
	}
	if err := inv.applyPlacementAndRolloutFlags(ctx, app, &def); err != nil {
		return "", def, err
	}
	// Validate locally so that a URL that contains an access token is never sent.
	return app, def, api.DeployAppRequest{App: app, AppDefinition: def}.Validate()
}

// loadBuild returns the definition for --build: the flags applied on top of the
// app's current settings.
func (inv *invocation) loadBuild(ctx context.Context, source string) (app string, def api.AppDefinition, err error) {
	dir, git := "", api.ParseGitSource(source)
	base := path.Base(path.Join(strings.TrimSuffix(strings.ReplaceAll(git.URL, ":", "/"), ".git"), git.Dir))
	if !api.IsGitURL(source) {
		if dir, err = filepath.Abs(source); err != nil {
			return "", def, err
		}
		base = filepath.Base(dir)
	}
	if inv.Args().Present() {
		app, err = inv.appNameArg()
	} else if app = compose.AppName(base); app == "" {
		err = cmdline.Usagef("cannot derive an app name from the source; specify the APP argument")
	}
	if err != nil {
		return "", def, err
	}
	spec, err := inv.exportSpec(ctx, app, 0)
	switch {
	case err != nil && !errors.Is(err, api.NotFound):
		return "", def, err
	case len(spec.Services) > 1:
		return "", def, cmdline.Usagef("app %s has %d services, and --build would replace them with one; "+
			"use the build key in its Compose file, or another name", app, len(spec.Services))
	case len(spec.Services) == 0 || spec.Runtime() == api.RuntimeProcess:
		spec = api.AppSpec{Services: map[string]api.Service{app: {Restart: api.RestartUnlessStopped}}}
	}
	name := spec.ServiceNames()[0]
	service, build := spec.Services[name], new(api.BuildSpec)
	if service.Build != nil {
		build = service.Build
	}
	project := &compose.Project{}
	if build.Context, build.Git = nil, &git; dir != "" {
		build.Context, build.Git = &api.Archive{FileID: "pending"}, nil
		project.Contexts = map[string]string{name: dir}
	}
	service.Image, service.PullPolicy, service.Build = "", "", build
	if err := errors.Join(inv.applyBuildFlags(build), inv.applyServiceFlags(&service)); err != nil {
		return "", def, err
	}
	spec.Services[name], spec.Source = service, nil
	project.Spec = spec
	def = projectDefinition(project)
	if err := inv.applyPlacementAndRolloutFlags(ctx, app, &def); err != nil {
		return "", def, err
	}
	if err := (api.DeployAppRequest{App: app, AppDefinition: def}).Validate(); err != nil {
		return "", def, err // fail before uploading anything
	}
	return app, def, inv.uploadContexts(ctx, project)
}

// applyBuildFlags overwrites the fields of b whose flags are set.
func (inv *invocation) applyBuildFlags(b *api.BuildSpec) (err error) {
	if inv.IsSet("strategy") && api.BuildStrategy(inv.String("strategy")) != b.ExplicitStrategy() {
		// These settings belong to the previous strategy.
		b.Dockerfile, b.DockerfileInline, b.Target, b.BuilderImage = "", "", "", ""
		b.StaticSettings = api.StaticSettings{}
	}
	for flag, value := range map[string]*string{
		"strategy": (*string)(&b.Strategy), "dockerfile": &b.Dockerfile, "target": &b.Target,
		"install-cmd": &b.InstallCmd, "build-cmd": &b.BuildCmd, "output-dir": &b.OutputDir, "spa": (*string)(&b.SPA),
		"nodejs-image": &b.NodeJSImage, "server-image": &b.ServerImage, "builder-image": &b.BuilderImage,
	} {
		if inv.IsSet(flag) {
			*value = inv.String(flag)
		}
	}
	if inv.String("dockerfile") != "" {
		b.Dockerfile, b.DockerfileInline = path.Clean(filepath.ToSlash(b.Dockerfile)), ""
	}
	if inv.IsSet("build-arg") {
		b.Args = map[string]string{}
	}
	for _, arg := range inv.nonemptyItems("build-arg") {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			if value, ok = os.LookupEnv(key); !ok {
				return cmdline.Usagef("--build-arg: %s is not set in your environment; use KEY=VALUE", key)
			}
		}
		b.Args[key] = value
	}
	if flag := "build-timeout"; inv.String(flag) != "" {
		b.TimeoutS, err = inv.secondsFlag(flag)
	} else if inv.IsSet(flag) {
		b.TimeoutS = 0
	}
	return err
}

// noteStoredContexts tells the user that a redeploy builds from the source files (build
// contexts) uploaded earlier, so local changes are not included. It ignores errors
// because the note is only informational.
func (inv *invocation) noteStoredContexts(ctx context.Context, app string, plan api.Plan) {
	if !slices.ContainsFunc(plan.Services, func(s api.ServicePlan) bool { return s.Build }) {
		return
	}
	res, _ := call(ctx, inv, api.GetApp, api.AppRequest{App: app})
	for _, s := range res.Value.Spec.Services {
		if res.Value.Spec.Source == nil && s.Build != nil && s.Build.Context != nil {
			inv.infof("using the source files uploaded earlier; to upload them again, add --build DIR or -f FILE")
			return
		}
	}
}
