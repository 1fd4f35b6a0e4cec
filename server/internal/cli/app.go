package cli

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func appCommand() *urfave.Command {
	apps := list[api.ListAppsRequest, api.App]{
		usage:    "List apps",
		endpoint: api.ListApps,
		request:  func(_ *operator, at api.PageRequest) api.ListAppsRequest { return api.ListAppsRequest{PageRequest: at} },
		head:     "APP | IMAGE | PLACEMENT | REVISION | UPDATED",
		row: func(op *operator, a api.App) []string {
			return []string{a.Name, madeOf(a.Spec), place(a.Placement), number(a.Revision), op.ago(&a.UpdatedAt)}
		},
		none: "no apps; create one with: beckon app put NAME --image IMAGE --node NODE",
	}
	return &urfave.Command{
		Name:  "app",
		Usage: "Manage apps",
		Subcommands: []*urfave.Command{
			putAppCommand(),
			pushCommand(),
			apps.command(),
			{Name: "show", Usage: "Show an app and its deployments", ArgsUsage: "APP", Action: verb(showApp)},
			changeCommand("restart", "Restart an app's instances, including stopped ones", api.RestartApp),
			changeCommand("stop", "Stop an app's instances without removing them", api.StopApp),
			rollbackCommand(),
			historyCommand(),
			changeCommand("remove", "Remove an app and its instances", api.DeleteApp),
		},
	}
}

func showApp(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetApp, api.AppRequest{App: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		if err := op.fields(appFields(op, res.Value)...); err != nil {
			return err
		}
		return op.whereItRuns(ctx, res.Value.Name)
	})
}

func appFields(op *operator, a api.App) []field {
	all := []field{
		{"name", a.Name},
		{"id", a.ID},
		{"placement", place(a.Placement)},
		{"revision", number(a.Revision)},
		{"created", op.moment(&a.CreatedAt)},
		{"updated", op.moment(&a.UpdatedAt)},
	}
	return append(all, specFields(a.Spec)...)
}

func specFields(s api.AppSpec) []field {
	restart := s.Restart
	if restart == "" {
		restart = api.RestartAlways
	}
	all := []field{
		{"image", s.Image},
	}
	if s.Archive != nil {
		all = []field{{"archive", named(s.Archive.FileID, size(s.Archive.SizeBytes))}}
	}
	all = append(all, []field{
		{"command", strings.Join(s.Command, " ")},
		{"port", number(s.Port)},
		{"publish", s.Publish},
		{"cpu limit", cores(s.Resources.CPUCores)},
		{"memory limit", limit(s.Resources.MemBytes)},
		{"restart", string(restart)},
		{"min ready", cmdline.TrimDuration(s.MinReady().String())},
	}...)
	if len(s.Secrets) > 0 {
		all = append(all, field{"secrets", strings.Join(s.Secrets, ", ")})
	}
	if len(s.Env) > 0 {
		all = append(all, field{"env", pairs(s.Env, "\n")})
	}
	return all
}

// appSource returns the app's image or the file ID of its archive.
func madeOf(s api.AppSpec) string {
	if s.Archive != nil {
		return s.Archive.FileID
	}
	return s.Image
}

// printAppDeployments prints the app's recent deployments, newest first,
// omitting replaced and removed ones.
func (op *operator) whereItRuns(ctx context.Context, app string) error {
	request := func(at api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: at, App: app}
	}
	page, err := collect(ctx, op, api.ListDeployments, request, "", 20)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, d := range page.Items {
		if s := d.Value.State; s != api.DeploymentReplaced && s != api.DeploymentRemoved {
			rows = append(rows, deploymentRow(op, d.Value))
		}
	}
	if len(rows) == 0 {
		op.tell("not deployed; deploy it with: beckon deploy %s", app)
		return nil
	}
	if err := op.say(""); err != nil {
		return err
	}
	return op.table(deploymentHead, rows)
}

// appCommands is [api.AppCommands] with the original JSON of each item
// preserved.
type appCommands struct {
	Items []document[api.CommandStatus] `json:"items"`
}

func changeCommand(name, usage string, e api.Endpoint[api.ChangeAppRequest, api.AppCommands]) *urfave.Command {
	kept := api.Endpoint[api.ChangeAppRequest, appCommands](e)
	return &urfave.Command{
		Name:      name,
		Usage:     usage,
		ArgsUsage: "APP",
		Flags:     waitFlags(time.Minute),
		Action: verb(func(ctx context.Context, op *operator) error {
			app, err := op.subject()
			if err != nil {
				return err
			}
			return change(ctx, op, name+" of "+app, "beckon command list --app "+app, func(w api.WriteOptions) (document[appCommands], error) {
				return call(ctx, op, kept, api.ChangeAppRequest{WriteOptions: w, App: app})
			})
		}),
	}
}

// runOperation calls send, which queues commands, then waits for them and
// prints the results. Messages refer to the operation by name and suggest
// statusCmd for checking progress.
func change(ctx context.Context, op *operator, what, see string, ask func(api.WriteOptions) (document[appCommands], error)) error {
	p, err := op.patience()
	if err != nil {
		return err
	}
	res, err := ask(write(p.first()))
	if err != nil {
		return cutOff(ctx, err, see)
	}
	return op.outcome(ctx, p, what, see, res.Value)
}

// awaitOperation waits for the queued commands and prints their results.
func (op *operator) outcome(ctx context.Context, p patience, what, see string, queued appCommands) error {
	if err := op.awaitCommands(ctx, p, queued.Items); err != nil {
		return cmdline.WithHint(err, goesOn(see))
	}
	err := op.print(queued, func() error {
		if len(queued.Items) == 0 {
			return op.say("%s: nothing to do: no instances on active nodes (revoked nodes cannot be managed)", what)
		}
		var rows [][]string
		for _, c := range queued.Items {
			rows = append(rows, commandRow(op, c.Value))
		}
		return op.table(commandHead, rows)
	})
	if err != nil {
		return err
	}
	return op.verdict(p, what, goesOn(see), queued.Items)
}

func place(p api.Placement) string {
	if p.Node != "" {
		return "node " + p.Node
	}
	if len(p.Labels) == 0 {
		return nothing
	}
	return "nodes with " + pairs(p.Labels, ", ")
}

func limit(bytes int64) string {
	if bytes == 0 {
		return "none"
	}
	return size(bytes)
}

func cores(n float64) string {
	if n == 0 {
		return "none"
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + " cores"
}
