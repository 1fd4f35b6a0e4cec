package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	urfave "github.com/urfave/cli/v2"
)

// projectFlags returns the flags that select and configure Compose files.
func projectFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringSliceFlag{
			Name:    "file",
			Aliases: []string{"f"},
			Usage:   "Compose `FILE` or exported JSON (\"-\" for stdin); later files override earlier ones",
		},
		&urfave.StringSliceFlag{Name: "env-file", Usage: "Read variables from `FILE` instead of .env"},
		&urfave.StringSliceFlag{Name: "profile", Usage: "Enable the Compose profile `NAME`"},
		&urfave.StringFlag{
			Name:        "project-directory",
			Usage:       "Resolve relative paths against `DIR`",
			DefaultText: "the directory of the first file",
		},
	}
}

// anySet reports whether any of the flags was given.
func (inv *invocation) anySet(flags []urfave.Flag) bool {
	return slices.ContainsFunc(flags, func(f urfave.Flag) bool { return inv.IsSet(f.Names()[0]) })
}

// usesLocalFiles reports whether the command line refers to local files rather
// than to an app stored on the server.
func (inv *invocation) usesLocalFiles() bool {
	return !inv.Args().Present() || inv.anySet(projectFlags())
}

// appNameArg returns the APP argument of a command that also accepts --file.
func (inv *invocation) appNameArg() (string, error) {
	if name := inv.Args().First(); slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(name)) {
		return "", cmdline.Usagef("%q is not an app name; to use a file, write: -f %[1]s", name)
	}
	return inv.nameArg()
}

// loadProject loads the files that the project flags select and prints their
// warnings. The name is empty for JSON input without an APP argument. With
// allowMissing, a missing local file is a warning rather than an error.
func (inv *invocation) loadProject(ctx context.Context, allowMissing bool) (*compose.Project, error) {
	if inv.Args().Present() {
		if _, err := inv.appNameArg(); err != nil {
			return nil, err
		}
	}
	project, err := inv.readProject(ctx, compose.Options{
		Name:         inv.Args().First(),
		Files:        inv.StringSlice("file"),
		EnvFiles:     inv.StringSlice("env-file"),
		Profiles:     inv.StringSlice("profile"),
		ProjectDir:   inv.String("project-directory"),
		Environ:      os.Environ(),
		Stdin:        inv.App.Reader,
		AllowMissing: allowMissing,
	})
	if err != nil {
		return nil, err
	}
	inv.warn(project.Warnings...)
	return project, nil
}

// readProject reads Compose files or a single JSON app definition.
func (inv *invocation) readProject(ctx context.Context, opts compose.Options) (*compose.Project, error) {
	if len(opts.Files) != 1 {
		return compose.LoadFiles(ctx, opts)
	}
	path := opts.Files[0]
	data, err := inv.readInput(path)
	if err != nil {
		return nil, err
	}
	if isAppDefinition(data) {
		return parseAppDefinition(ctx, opts.Name, path, data)
	}
	if info, err := os.Stat(path); path == "-" || err == nil && !info.Mode().IsRegular() {
		// A pipe cannot be read a second time.
		opts.Files, opts.Stdin = []string{"-"}, bytes.NewReader(data)
	}
	return compose.LoadFiles(ctx, opts)
}

// isAppDefinition distinguishes an [api.AppDefinition] from a Compose file,
// which may also be written in JSON.
func isAppDefinition(data []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(data, &fields) == nil && fields["services"] == nil && fields["include"] == nil
}

// parseAppDefinition converts any form of [api.AppDefinition] to a project.
func parseAppDefinition(ctx context.Context, name, path string, data []byte) (*compose.Project, error) {
	req := api.PutAppRequest{App: cmp.Or(name, "app")}
	err := api.UnmarshalStrict(data, &req)
	if err == nil {
		err = req.Validate()
	}
	if err != nil {
		return nil, cmdline.WithHint(
			cmdline.Usagef("invalid app definition in %s: %s", path, api.AsError(err).Detail),
			"to get the definition of an existing app, run: beckon app export APP -o json")
	}
	project := new(compose.Project)
	switch {
	case req.Spec != nil:
		project.Spec = *req.Spec
	case req.Compose != "":
		project, err = compose.LoadDocument(ctx, req.App, req.Compose, req.Variables)
	default:
		project.Spec, err = req.ToSpec(req.App)
	}
	if err != nil {
		return nil, err
	}
	project.Name, project.Mirror = name, cmp.Or(req.Mirror, project.Mirror)
	project.Rollout = project.Rollout.Merge(req.Rollout)
	if !req.Placement.IsEmpty() {
		project.Placement = req.Placement
	}
	return project, nil
}

// loadAndUploadApp returns the app that the command line describes, after uploading its
// local files. If the command line names an app stored on the server instead of
// local files, def has no spec.
func (inv *invocation) loadAndUploadApp(ctx context.Context) (name string, def api.AppDefinition, err error) {
	if !inv.usesLocalFiles() {
		if name, err = inv.appNameArg(); err == nil {
			err = inv.applyPlacementAndRolloutFlags(ctx, name, &def)
		}
		return name, def, err
	}
	project, err := inv.loadProject(ctx, false)
	if err != nil {
		return "", def, err
	}
	if project.Name == "" {
		return "", def, cmdline.Usagef("a JSON app definition has no name; specify the APP argument")
	}
	def = projectDefinition(project)
	if err := inv.applyPlacementAndRolloutFlags(ctx, project.Name, &def); err != nil {
		return "", def, err
	}
	if err := inv.uploadMounts(ctx, project); err != nil {
		return "", def, err
	}
	return project.Name, def, inv.uploadContexts(ctx, project)
}

func projectDefinition(p *compose.Project) api.AppDefinition {
	return api.AppDefinition{Spec: &p.Spec, Placement: p.Placement, Rollout: p.Rollout, Mirror: p.Mirror}
}

func validateCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "validate",
		Usage: "Check a Compose file without contacting the server",
		Description: `The command reports Compose keys that Beckon does not support. It also reports settings
that give root-equivalent access to the host, such as "privileged: true". A missing local
file, such as an env_file, causes a warning instead of an error.
The default file is compose.yaml.`,
		ArgsUsage: "[APP]",
		Flags:     projectFlags(),
		Action:    localAction(validateApp),
	}
}

func validateApp(ctx context.Context, inv *invocation) error {
	project, err := inv.loadProject(ctx, true)
	if err != nil {
		return err
	}
	if err := checkMounts(ctx, project); err != nil {
		return err
	}
	result := struct {
		Name       string   `json:"name,omitempty"`
		Services   []string `json:"services"`
		HostAccess []string `json:"host_access,omitempty"`
		Warnings   []string `json:"warnings,omitempty"`
	}{project.Name, project.Spec.ServiceNames(), project.Spec.HostAccess(), project.Warnings}
	return inv.print(result, func() error {
		return inv.printf("%s is valid: %s (%s)%s", cmp.Or(result.Name, "the app"),
			pluralize(len(result.Services), "service"), strings.Join(result.Services, ", "),
			formatList(hostAccessHeading, compose.HostAccess(project.Spec)))
	})
}
