package cli

import (
	"context"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func rollbackCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "rollback",
		Usage: "Roll an app back to an earlier revision",
		Description: `Deploy an earlier spec as a new revision and wait as "beckon deploy" does. The
default is the most recent earlier revision that ran, so a second rollback undoes
the first. The app stays on its currently selected nodes.`,
		ArgsUsage: "APP",
		Flags: append(waitFlags(2*time.Minute), &urfave.Int64Flag{
			Name:  "revision",
			Usage: "Roll back to revision `N` (see \"beckon app history\")",
		}),
		Action: apiAction(rollback),
	}
}

func rollback(ctx context.Context, inv *invocation) error {
	revision := inv.Int64("revision")
	if inv.IsSet("revision") && revision < 1 {
		return cmdline.Usagef("--revision must be positive, got %d", revision)
	}
	return runRollout(ctx, inv, func(w api.WriteOptions, app string) (withRawJSON[rollout], error) {
		e := api.Endpoint[api.RollbackAppRequest, rollout](api.RollbackApp)
		return call(ctx, inv, e, api.RollbackAppRequest{WriteOptions: w, App: app, Revision: revision})
	})
}

func historyCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "history",
		Usage:     "List an app's revisions, newest first",
		ArgsUsage: "APP",
		Flags: []urfave.Flag{&urfave.IntFlag{
			Name:  "limit",
			Value: 100,
			Usage: "Show revisions from the last `N` deployments; a revision on 3 nodes counts as 3",
		}},
		Action: apiAction(history),
	}
}

// revision summarizes the deployments of one app revision.
type revision struct {
	api.Deployment
	states map[api.DeploymentState]int
}

func history(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	limit, err := inv.limit()
	if err != nil {
		return err
	}
	if _, err := call(ctx, inv, api.GetApp, api.AppRequest{App: app}); err != nil {
		return err
	}
	request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: pageReq, App: app}
	}
	page, err := collect(ctx, inv, api.ListDeployments, request, "", limit)
	if err != nil {
		return err
	}
	return inv.print(page, func() error {
		var rows [][]string
		for _, r := range groupByRevision(page.Items) {
			rows = append(rows, []string{
				formatNonzero(r.Revision), appSource(r.Spec), formatCounts(r.states), inv.relativeTime(&r.CreatedAt),
			})
		}
		if len(rows) == 0 {
			inv.infof("%s has never been deployed; deploy it with: beckon deploy %[1]s", app)
			return nil
		}
		return inv.printTable("REVISION | SOURCE | DEPLOYMENTS | DEPLOYED", rows)
	})
}

// groupByRevision groups deployments by revision, preserving their order.
func groupByRevision(deployments []withRawJSON[api.Deployment]) (groups []revision) {
	for _, d := range deployments {
		i := slices.IndexFunc(groups, func(r revision) bool {
			return r.Revision == d.Value.Revision && r.AppID == d.Value.AppID
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, revision{d.Value, map[api.DeploymentState]int{}})
		}
		groups[i].states[d.Value.State]++
	}
	return groups
}
