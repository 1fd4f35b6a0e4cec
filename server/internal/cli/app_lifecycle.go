package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// appCommands is [api.AppCommands] with the original JSON of each item
// preserved.
type appCommands struct {
	Batch    *withRawJSON[api.Batch]          `json:"batch,omitempty"`
	Items    []withRawJSON[api.CommandStatus] `json:"items"`
	Warnings []string                         `json:"warnings,omitempty"`
}

// lifecycleTimeout is the default wait for services or a database to start,
// stop or be removed.
const lifecycleTimeout = 5 * time.Minute

// lifecycleCommand returns "app start", "app stop" or "app restart".
func lifecycleCommand(name, usage string, e api.Endpoint[api.ChangeAppRequest, api.AppCommands]) *urfave.Command {
	endpoint := api.Endpoint[api.ChangeAppRequest, appCommands](e)
	return &urfave.Command{
		Name:  name,
		Usage: usage,
		Description: `By default, this affects every service on all of the app's nodes, except one-time
jobs that have completed.`,
		ArgsUsage: "APP [SERVICE...]",
		Flags: append(waitFlags(lifecycleTimeout),
			&urfave.StringFlag{Name: "node", Usage: "Affect only the instances on `NODE`"}),
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			app, err := inv.nameArg()
			if err != nil {
				return err
			}
			return runAppCommands(ctx, inv, name+" of "+app, "beckon command list --app "+app,
				func(w api.WriteOptions) (withRawJSON[appCommands], error) {
					return call(ctx, inv, endpoint, api.ChangeAppRequest{
						WriteOptions: w, App: app, Services: inv.Args().Tail(), Node: inv.String("node"),
					})
				})
		}),
	}
}

func removeAppCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "remove",
		Usage:       "Remove an app and its instances",
		Description: "Volumes are kept by default. Deploying an app with the same name uses them again.",
		ArgsUsage:   "APP",
		Flags: append(waitFlags(lifecycleTimeout),
			&urfave.BoolFlag{Name: "volumes", Usage: "Also delete the app's volumes and their data"}),
		Action: apiAction(removeApp),
	}
}

func removeApp(ctx context.Context, inv *invocation) error {
	app, err := inv.fetchAppFromArg(ctx)
	name := app.Value.Name
	if errors.Is(err, api.NotFound) && inv.Bool("volumes") {
		name = inv.Args().First() // a removed app can still have volumes
	} else if err != nil {
		return err
	}
	err = runAppCommands(ctx, inv, "removal of "+name, "beckon command list --app "+name,
		func(w api.WriteOptions) (withRawJSON[appCommands], error) {
			e := api.Endpoint[api.DeleteAppRequest, appCommands](api.DeleteApp)
			return call(ctx, inv, e, api.DeleteAppRequest{WriteOptions: w, App: name, Volumes: inv.Bool("volumes")})
		})
	if err == nil && !inv.Bool("volumes") {
		inv.reportKeptVolumes(ctx, name)
	}
	return err
}

// reportKeptVolumes prints the volumes that remain after an app is removed.
func (inv *invocation) reportKeptVolumes(ctx context.Context, app string) {
	volumes, err := inv.appVolumes(ctx, app, "")
	if err != nil {
		inv.infof("any volumes were kept; see: beckon volume list --app %s", app)
		return
	}
	var keys []string
	for _, v := range volumes {
		keys = append(keys, v.Key)
	}
	slices.Sort(keys)
	if keys = slices.Compact(keys); len(keys) > 0 {
		inv.infof("kept %s: %s", pluralize(len(keys), "volume"), strings.Join(keys, ", "))
		inv.infof("to delete the data, run: beckon volume remove %s VOLUME", app)
	}
}

// runAppCommands calls send, which queues commands, then waits for them and
// prints the results. name describes the operation in messages, as in "restart of
// web". statusCmd is the CLI command that messages suggest for checking progress.
func runAppCommands(
	ctx context.Context, inv *invocation, name, statusCmd string,
	send func(api.WriteOptions) (withRawJSON[appCommands], error),
) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	res, err := send(writeOptions(limit.firstRequestWait()))
	if err != nil {
		return withInterruptHint(ctx, err, statusCmd)
	}
	inv.warn(res.Value.Warnings...)
	return inv.awaitAppCommands(ctx, limit, name, statusCmd, res.Value)
}

// awaitAppCommands waits for the queued commands and prints their results.
func (inv *invocation) awaitAppCommands(
	ctx context.Context, limit waitLimit, name, statusCmd string, queued appCommands,
) error {
	if b := queued.Batch; b != nil && b.Value.Nodes > min(len(queued.Items), maxDetailedNodes) {
		return inv.awaitAppBatch(ctx, limit, name, queued)
	}
	if err := inv.awaitCommands(ctx, limit, queued.Items); err != nil {
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	if queued.Batch != nil && inv.json { // reload the batch so that its counts match the items
		if err := inv.awaitBatch(ctx, limit, queued.Batch, func(api.Batch) {}); err != nil {
			return err
		}
	}
	err := inv.print(queued, func() error {
		if len(queued.Items) == 0 {
			return inv.printf("%s: nothing to do: no instances on active nodes (revoked nodes cannot be managed)", name)
		}
		if len(queued.Items) > maxDetailedNodes {
			return inv.printf("%s: %s", name, formatCommandCounts(queued.Items))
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

// awaitAppBatch follows the batch of an operation that has too many
// commands to list. It prints counts, and the problems grouped by cause.
func (inv *invocation) awaitAppBatch(
	ctx context.Context, limit waitLimit, name string, queued appCommands,
) (err error) {
	if err := inv.awaitBatch(ctx, limit, queued.Batch, inv.reportBatch); err != nil {
		return err
	}
	b := queued.Batch.Value
	problems := map[string][]string{} // node names by cause
	if limit.timeout > 0 {
		if queued.Items, err = inv.unsuccessfulCommands(ctx, b); err != nil {
			return cmdline.WithHint(err, "for the result, run: beckon batch show "+b.ID)
		}
		for _, c := range values(queued.Items) {
			cause := commandState(c)
			if c.State.Terminal() {
				cause += reasonSuffix(truncate(commandDetail(c), 200))
			}
			problems[cause] = append(problems[cause], commandNode(c))
		}
	}
	heading := "Did not succeed"
	if len(queued.Items) == maxResultItems {
		heading += " (sample of " + pluralize(maxResultItems, "node") + ")"
	}
	err = inv.print(queued, func() error {
		return inv.printf("%s: %s%s", name, batchSummary(b), formatList(heading, formatNodeGroups(problems)))
	})
	if err != nil {
		return err
	}
	if b.Commands[api.Succeeded] < b.Nodes {
		inv.infof("for each node's result, run: beckon command list --batch %s", b.ID)
	}
	return batchError(b, name, limit)
}
