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
		request: func(_ *invocation, pageReq api.PageRequest) api.ListAppsRequest {
			return api.ListAppsRequest{PageRequest: pageReq}
		},
		header: "APP | IMAGE | PLACEMENT | REVISION | UPDATED",
		row: func(inv *invocation, a api.App) []string {
			return []string{
				a.Name, appSource(a.Spec), formatPlacement(a.Placement),
				formatNonzero(a.Revision), inv.relativeTime(&a.UpdatedAt),
			}
		},
		emptyMessage: "no apps; create one with: beckon app put NAME --image IMAGE --node NODE",
	}
	return &urfave.Command{
		Name:  "app",
		Usage: "Manage apps",
		Description: `An app has a spec (what to run and its settings) and a placement (the nodes to run
it on). Each deploy saves the spec as a numbered revision. An instance is the app's
container or process on one node.`,
		Subcommands: []*urfave.Command{
			putAppCommand(),
			pushCommand(),
			apps.command(),
			{
				Name:      "show",
				Usage:     "Show an app and its deployments",
				ArgsUsage: "APP",
				Action:    apiAction(showApp),
			},
			appOperationCommand("restart", "Restart an app's instances, including stopped ones", api.RestartApp),
			appOperationCommand("stop", "Stop an app's instances without removing them", api.StopApp),
			rollbackCommand(),
			historyCommand(),
			appOperationCommand("remove", "Remove an app and its instances", api.DeleteApp),
		},
	}
}

func showApp(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetApp, api.AppRequest{App: name})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		if err := inv.printFields(appFields(inv, res.Value)...); err != nil {
			return err
		}
		return inv.printAppDeployments(ctx, res.Value.Name)
	})
}

func appFields(inv *invocation, a api.App) []field {
	fields := []field{
		{"name", a.Name},
		{"id", a.ID},
		{"placement", formatPlacement(a.Placement)},
		{"revision", formatNonzero(a.Revision)},
		{"created", inv.timestamp(&a.CreatedAt)},
		{"updated", inv.timestamp(&a.UpdatedAt)},
	}
	return append(fields, specFields(a.Spec)...)
}

func specFields(s api.AppSpec) []field {
	restart := s.Restart
	if restart == "" {
		restart = api.RestartAlways
	}
	fields := []field{{"image", s.Image}}
	if s.Archive != nil {
		fields = []field{{"archive", nameWithID(s.Archive.FileID, formatSize(s.Archive.SizeBytes))}}
	}
	fields = append(fields, []field{
		{"command", formatArgs(s.Command)},
		{"port", formatNonzero(s.Port)},
		{"publish", s.Publish},
		{"cpu limit", formatCPULimit(s.Resources.CPUCores)},
		{"memory limit", formatMemoryLimit(s.Resources.MemBytes)},
		{"restart", string(restart)},
		{"min ready", cmdline.TrimDuration(s.MinReady().String())},
	}...)
	if len(s.Secrets) > 0 {
		fields = append(fields, field{"secrets", strings.Join(s.Secrets, ", ")})
	}
	if len(s.Env) > 0 {
		fields = append(fields, field{"env", formatPairs(s.Env, "\n")})
	}
	return fields
}

// appSource returns the app's image or the file ID of its archive.
func appSource(s api.AppSpec) string {
	if s.Archive != nil {
		return s.Archive.FileID
	}
	return s.Image
}

// printAppDeployments prints the app's recent deployments, newest first,
// omitting replaced and removed ones.
func (inv *invocation) printAppDeployments(ctx context.Context, app string) error {
	request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: pageReq, App: app}
	}
	page, err := collect(ctx, inv, api.ListDeployments, request, "", 20)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, d := range page.Items {
		if s := d.Value.State; s != api.DeploymentReplaced && s != api.DeploymentRemoved {
			rows = append(rows, deploymentRow(inv, d.Value))
		}
	}
	if len(rows) == 0 {
		inv.infof("not deployed; deploy it with: beckon deploy %s", app)
		return nil
	}
	if err := inv.printf(""); err != nil {
		return err
	}
	return inv.printTable(deploymentHeader, rows)
}

// appCommands is [api.AppCommands] with the original JSON of each item
// preserved.
type appCommands struct {
	Items []withRawJSON[api.CommandStatus] `json:"items"`
}

func appOperationCommand(name, usage string, e api.Endpoint[api.ChangeAppRequest, api.AppCommands]) *urfave.Command {
	endpoint := api.Endpoint[api.ChangeAppRequest, appCommands](e)
	return &urfave.Command{
		Name:      name,
		Usage:     usage,
		ArgsUsage: "APP",
		Flags:     waitFlags(time.Minute),
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			app, err := inv.nameArg()
			if err != nil {
				return err
			}
			return runOperation(ctx, inv, name+" of "+app, "beckon command list --app "+app,
				func(w api.WriteOptions) (withRawJSON[appCommands], error) {
					return call(ctx, inv, endpoint, api.ChangeAppRequest{WriteOptions: w, App: app})
				})
		}),
	}
}

// runOperation calls send, which queues commands, then waits for them and
// prints the results. Messages refer to the operation by name and suggest
// statusCmd for checking progress.
func runOperation(
	ctx context.Context, inv *invocation, name, statusCmd string,
	send func(api.WriteOptions) (withRawJSON[appCommands], error),
) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	res, err := send(writeOptions(limit.initial()))
	if err != nil {
		return withInterruptHint(ctx, err, statusCmd)
	}
	return inv.awaitOperation(ctx, limit, name, statusCmd, res.Value)
}

// awaitOperation waits for the queued commands and prints their results.
func (inv *invocation) awaitOperation(
	ctx context.Context, limit waitLimit, name, statusCmd string, queued appCommands,
) error {
	if err := inv.awaitCommands(ctx, limit, queued.Items); err != nil {
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	err := inv.print(queued, func() error {
		if len(queued.Items) == 0 {
			return inv.printf("%s: nothing to do: no instances on active nodes (revoked nodes cannot be managed)", name)
		}
		var rows [][]string
		for _, c := range queued.Items {
			rows = append(rows, commandRow(inv, c.Value))
		}
		return inv.printTable(commandHeader, rows)
	})
	if err != nil {
		return err
	}
	return inv.commandsError(limit, name, backgroundHint(statusCmd), queued.Items)
}

func formatPlacement(p api.Placement) string {
	if p.Node != "" {
		return "node " + p.Node
	}
	if len(p.Labels) == 0 {
		return placeholder
	}
	return "nodes with " + formatPairs(p.Labels, ", ")
}

func formatMemoryLimit(bytes int64) string {
	if bytes == 0 {
		return "none"
	}
	return formatSize(bytes)
}

func formatCPULimit(n float64) string {
	if n == 0 {
		return "none"
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + " cores"
}
