package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func orphanCommand() *urfave.Command {
	orphans := list[api.ListOrphansRequest, api.Orphan]{
		usage: "List orphaned instances",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
		},
		endpoint: api.ListOrphans,
		request: func(op *operator, at api.PageRequest) api.ListOrphansRequest {
			return api.ListOrphansRequest{PageRequest: at, App: op.String("app"), Node: op.String("node")}
		},
		head: "ORPHAN | APP | REVISION | SOURCE | NODE | STATE | STARTED | FOUND | MESSAGE",
		row: func(op *operator, o api.Orphan) []string {
			of, started := nothing, nothing
			if o.Spec != nil {
				of = madeOf(*o.Spec)
			}
			if o.Instance != nil {
				started = op.ago(o.Instance.StartedAt)
			}
			return []string{
				o.ID, o.App, number(o.Revision), of, cmp.Or(o.Node, o.NodeID), string(o.State), started, op.ago(&o.FoundAt), brief(o.Message, 50),
			}
		},
		none: "no orphans",
	}
	return &urfave.Command{
		Name:  "orphan",
		Usage: "Manage instances that have no deployment record",
		Description: `Orphans appear when the server is restored from a backup, because instances deployed
after the backup keep running. They are left alone until you adopt or remove them.`,
		Subcommands: []*urfave.Command{
			orphans.command(),
			{
				Name:  "adopt",
				Usage: "Create a deployment record for an orphan",
				Description: `The instance is not restarted. If its app does not exist, it is created from the
spec that the node reports. Review that spec before you deploy the app again.`,
				ArgsUsage: "ORPHAN",
				Flags:     []urfave.Flag{&urfave.StringFlag{Name: "name", Usage: "Use `NAME` for the app if its original name is taken"}},
				Action:    verb(adoptOrphan),
			},
			{
				Name:      "remove",
				Usage:     "Stop and remove an orphan",
				ArgsUsage: "ORPHAN",
				Flags:     waitFlags(time.Minute),
				Action:    verb(removeOrphan),
			},
		},
	}
}

func adoptOrphan(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.AdoptOrphan, api.AdoptOrphanRequest{WriteOptions: write(0), ID: id, Name: op.String("name")})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.fields(deploymentFields(op, res.Value)...) })
}

func removeOrphan(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	return change(ctx, op, "removal of "+id, "beckon orphan list", func(w api.WriteOptions) (document[appCommands], error) {
		e := api.Endpoint[api.RemoveOrphanRequest, appCommands](api.RemoveOrphan)
		return call(ctx, op, e, api.RemoveOrphanRequest{WriteOptions: w, ID: id})
	})
}
