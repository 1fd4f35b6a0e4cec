package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func orphanCommand() *urfave.Command {
	orphans := list[api.ListOrphansRequest, api.Orphan]{
		usage: "List orphaned deployments",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
		},
		endpoint: api.ListOrphans,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListOrphansRequest {
			return api.ListOrphansRequest{
				PageRequest: pageReq,
				App:         inv.String("app"),
				Node:        inv.String("node"),
			}
		},
		header: "ORPHAN | APP | REVISION | SOURCE | NODE | STATE | READY | FOUND | MESSAGE",
		row: func(inv *invocation, o api.Orphan) []string {
			source := placeholder
			if o.Spec != nil {
				source = appSource(*o.Spec)
			}
			return []string{
				o.ID, o.App, formatNonzero(o.Revision), source, cmp.Or(o.Node, o.NodeID),
				string(o.State), formatReady(o.Instances), inv.relativeTime(&o.FoundAt), truncate(o.Message, 50),
			}
		},
		emptyMessage: "no orphans",
	}
	return &urfave.Command{
		Name:  "orphan",
		Usage: "Manage app containers and processes that the server has no record of",
		Description: `Orphans appear when the server is restored from a backup, because instances deployed
after the backup keep running. They are unmanaged until you adopt or remove them.`,
		Subcommands: []*urfave.Command{
			orphans.command(),
			{
				Name:  "adopt",
				Usage: "Create a deployment record for an orphan",
				Description: `Its instances are not restarted. The orphan is added to the app of the same name. If
there is none, the app is created from the revision that the node runs.`,
				ArgsUsage: "ORPHAN",
				Action:    apiAction(adoptOrphan),
			},
			{
				Name:      "remove",
				Usage:     "Stop and remove an orphan, keeping its volumes",
				ArgsUsage: "ORPHAN",
				Flags:     waitFlags(lifecycleTimeout),
				Action:    apiAction(removeOrphan),
			},
		},
	}
}

func adoptOrphan(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.AdoptOrphan, api.AdoptOrphanRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printDeployment(res.Value) })
}

func removeOrphan(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	return runAppCommands(ctx, inv, "removal of "+id, "beckon orphan list",
		func(w api.WriteOptions) (withRawJSON[appCommands], error) {
			e := api.Endpoint[api.RemoveOrphanRequest, appCommands](api.RemoveOrphan)
			return call(ctx, inv, e, api.RemoveOrphanRequest{WriteOptions: w, ID: id})
		})
}
