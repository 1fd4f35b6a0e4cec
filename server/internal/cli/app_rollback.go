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
the first. The app's placement does not change.`,
		ArgsUsage: "APP",
		Flags:     append(waitFlags(2*time.Minute), &urfave.Int64Flag{Name: "revision", Usage: "Roll back to revision `N` (see \"beckon app history\")"}),
		Action:    verb(rollback),
	}
}

func rollback(ctx context.Context, op *operator) error {
	revision := op.Int64("revision")
	if op.IsSet("revision") && revision < 1 {
		return cmdline.Usagef("--revision must be positive, got %d", revision)
	}
	return rollOut(ctx, op, func(w api.WriteOptions, app string) (document[rollout], error) {
		e := api.Endpoint[api.RollbackAppRequest, rollout](api.RollbackApp)
		return call(ctx, op, e, api.RollbackAppRequest{WriteOptions: w, App: app, Revision: revision})
	})
}

func historyCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "history",
		Usage:     "List an app's revisions, newest first",
		ArgsUsage: "APP",
		Flags:     []urfave.Flag{&urfave.IntFlag{Name: "limit", Value: 100, Usage: "Include only the latest `N` deployments"}},
		Action:    verb(history),
	}
}

// revision summarizes the deployments of one app revision.
type revision struct {
	api.Deployment
	states map[api.DeploymentState]int
}

func history(ctx context.Context, op *operator) error {
	app, err := op.subject()
	if err != nil {
		return err
	}
	limit, err := op.limit()
	if err != nil {
		return err
	}
	if _, err := call(ctx, op, api.GetApp, api.AppRequest{App: app}); err != nil {
		return err
	}
	request := func(at api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: at, App: app}
	}
	page, err := collect(ctx, op, api.ListDeployments, request, "", limit)
	if err != nil {
		return err
	}
	return op.print(page, func() error {
		var rows [][]string
		for _, r := range revisions(page.Items) {
			rows = append(rows, []string{number(r.Revision), madeOf(r.Spec), counts(r.states), op.ago(&r.CreatedAt)})
		}
		if len(rows) == 0 {
			op.tell("%s has never been deployed; deploy it with: beckon deploy %[1]s", app)
			return nil
		}
		return op.table("REVISION | SOURCE | DEPLOYMENTS | DEPLOYED", rows)
	})
}

// groupByRevision groups deployments by revision, preserving their order.
func revisions(deployments []document[api.Deployment]) (all []revision) {
	for _, d := range deployments {
		i := slices.IndexFunc(all, func(r revision) bool { return r.Revision == d.Value.Revision && r.AppID == d.Value.AppID })
		if i < 0 {
			i, all = len(all), append(all, revision{d.Value, map[api.DeploymentState]int{}})
		}
		all[i].states[d.Value.State]++
	}
	return all
}
