package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	urfave "github.com/urfave/cli/v2"
)

func putAppCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "put",
		Usage: "Create a single-service app or replace its spec",
		Description: `The command saves the app's spec (its configuration) and prints what changed. It does
not deploy the app; run "beckon deploy APP" afterward.

Options that you omit are reset to their defaults, except that the node selection (such
as --node) and the rollout options (such as --canary) keep their previous values. To
change only an environment variable, use "beckon app env set".

To define the app in JSON instead of with options, use --file. The format is that
of "beckon app export -o json".`,
		ArgsUsage: "APP",
		Flags: slices.Concat(putSpecFlags(), rolloutFlags(), []urfave.Flag{&urfave.StringFlag{
			Name:  "file",
			Usage: "Read the spec from a JSON `FILE` (\"-\" for stdin)",
		}}),
		Action: apiAction(putApp),
	}
}

// putSpecFlags returns the "app put" flags that --file replaces.
func putSpecFlags() []urfave.Flag {
	return append([]urfave.Flag{
		&urfave.StringFlag{Name: "image", Usage: "Container `IMAGE` to run"},
		&urfave.StringFlag{
			Name: "archive",
			Usage: "Deploy the uploaded archive `FILE_ID` instead of an image (see \"beckon " +
				"file list\"); requires --command or --arg",
		},
		&urfave.StringSliceFlag{
			Name: "volume",
			Usage: "Mount `SOURCE:TARGET[:ro]`; SOURCE is a volume name, or an absolute path on the node " +
				"(which requires an admin token)",
		},
	}, specFlags("`COMMAND` that starts the app, split on spaces; overrides the image's command")...)
}

func putApp(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.PutAppRequest{App: name}
	if inv.IsSet("file") {
		req.AppDefinition, err = inv.definitionFromJSON(ctx, name)
	} else {
		req.AppDefinition, err = inv.definitionFromFlags(name)
	}
	if err != nil {
		return err
	}
	if err := inv.applyPlacementAndRolloutFlags(ctx, name, &req.AppDefinition); err != nil {
		return err
	}
	if err := req.Validate(); err != nil {
		return err
	}
	current, err := inv.exportSpec(ctx, name, 0)
	if err != nil && !errors.Is(err, api.NotFound) {
		return err
	}
	return inv.saveApp(ctx, req, current, "")
}

// saveApp stores an app and prints how it differs from the previous spec, if
// there was one. The detail string is printed after the app's image or archive
// ID.
func (inv *invocation) saveApp(ctx context.Context, req api.PutAppRequest, previous api.AppSpec, detail string) error {
	req.WriteOptions = writeOptions(0)
	res, err := call(ctx, inv, api.PutApp, req)
	if err != nil {
		return err
	}
	inv.warn(res.Value.Warnings...)
	var changes []api.Change
	if len(previous.Services) > 0 {
		changes = plan.Diff(plan.Snapshot{Spec: previous}, plan.Snapshot{Spec: *req.Spec}, false)
	}
	return inv.print(res, func() error {
		a := res.Value.App
		err := inv.printf("app %s saved: %s%s on %s%s", a.Name, appSource(a.Spec), detail,
			formatPlacement(a.Placement), formatList("Changes", formatChanges(changes)))
		inv.infof("deploy it with: beckon deploy %s", a.Name)
		return err
	})
}

func (inv *invocation) definitionFromJSON(ctx context.Context, app string) (def api.AppDefinition, err error) {
	for _, f := range putSpecFlags() {
		if name := f.Names()[0]; inv.IsSet(name) {
			return def, cmdline.Usagef("--file cannot be combined with --%s", name)
		}
	}
	data, err := inv.readInput(inv.String("file"))
	if err != nil {
		return def, err
	}
	project, err := parseAppDefinition(ctx, app, inv.String("file"), data)
	if err != nil {
		return def, err
	}
	inv.warn(project.Warnings...)
	return projectDefinition(project), nil
}

func (inv *invocation) definitionFromFlags(app string) (def api.AppDefinition, err error) {
	service := api.Service{Image: inv.String("image"), Restart: api.RestartUnlessStopped}
	switch archive := inv.String("archive"); {
	case service.Image == "" && archive == "":
		return def, cmdline.Usagef("app put: specify --image, --archive or --file")
	case service.Image != "" && archive != "":
		return def, cmdline.Usagef("app put: --image cannot be combined with --archive")
	case archive != "":
		service.Archive = &api.Archive{FileID: archive}
	}
	if err := inv.applyServiceFlags(&service); err != nil {
		return def, err
	}
	volumes := map[string]api.VolumeSpec{}
	for _, text := range inv.StringSlice("volume") {
		m, err := parseVolume(text)
		if err != nil {
			return def, err
		}
		if m.Type == api.MountVolume {
			volumes[m.Source] = api.VolumeSpec{}
		}
		service.Mounts = append(service.Mounts, m)
	}
	def.Spec = &api.AppSpec{Services: map[string]api.Service{app: service}, Volumes: volumes}
	return def, nil
}
