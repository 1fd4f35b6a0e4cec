package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/pack"
	urfave "github.com/urfave/cli/v2"
)

func pushCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "push",
		Usage: "Create or update an app that runs from a directory, without a container",
		Description: `Upload DIR as the app's archive. Run "beckon deploy APP" to deploy it. Settings from
an earlier push are kept unless you override them. Symbolic links are preserved.

To exclude files, list patterns in DIR/.beckonignore using .dockerignore syntax:
"*.log" matches at the top level, "**/*.log" matches at any depth, and
"!keep.log" makes an exception.`,
		ArgsUsage: "APP DIR",
		Flags:     specFlags("`COMMAND` that starts the app, such as ./server; split on spaces"),
		Action:    apiAction(push),
	}
}

func push(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	placement, err := inv.placement(ctx, name, api.Placement{})
	if err != nil {
		return err
	}
	current, err := inv.exportSpec(ctx, name, 0)
	if err != nil && !errors.Is(err, api.NotFound) {
		return err
	}
	uploaded := &api.Archive{FileID: "pending"} // placeholder ID, replaced after the upload
	spec, err := inv.specForPush(name, current, uploaded)
	if err != nil {
		return err
	}
	req := api.PutAppRequest{App: name, AppDefinition: api.AppDefinition{Spec: &spec, Placement: placement}}
	if err := req.Validate(); err != nil { // fail before uploading anything
		return err
	}
	dir := inv.Args().Get(1)
	archive, err := pack.Dir(ctx, dir)
	if err != nil {
		return packError(err)
	}
	defer archive.Remove()
	file, err := inv.upload(ctx, dir, archive)
	if err != nil {
		return err
	}
	uploaded.FileID = file.ID
	detail := fmt.Sprintf(" (%s, %s)", pluralize(archive.FileCount, "file"), formatSize(archive.Size))
	return inv.saveApp(ctx, req, current, detail)
}

// specForPush returns a spec that runs archive, with the flags applied on top of
// the app's current settings. If the app currently runs in a container, its settings
// are discarded.
func (inv *invocation) specForPush(app string, current api.AppSpec, archive *api.Archive) (api.AppSpec, error) {
	if len(current.Services) > 1 {
		return api.AppSpec{}, cmdline.Usagef(
			"app %s has %d services, and app push would replace them with one; use another name",
			app, len(current.Services))
	}
	name, service := app, api.Service{Restart: api.RestartUnlessStopped}
	if current.Runtime() == api.RuntimeProcess {
		name = current.ServiceNames()[0]
		service = current.Clone().Services[name]
	}
	service.Archive = archive
	if err := inv.applyServiceFlags(&service); err != nil {
		return api.AppSpec{}, err
	}
	if len(service.Command) == 0 {
		return api.AppSpec{}, cmdline.Usagef("app push: --command is required (example: --command ./server)")
	}
	return api.AppSpec{Services: map[string]api.Service{name: service}}, nil
}
