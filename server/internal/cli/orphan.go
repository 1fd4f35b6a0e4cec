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
		usage: "list what nodes run and no deployment stands for",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "only of `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "only on `NODE`"},
		},
		endpoint: api.ListOrphans,
		request: func(op *operator, at api.PageRequest) api.ListOrphansRequest {
			return api.ListOrphansRequest{PageRequest: at, App: op.String("app"), Node: op.String("node")}
		},
		head: "ORPHAN | APP | REVISION | MADE OF | NODE | STATE | STARTED | FOUND | MESSAGE",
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
		none: "there are no orphans: a deployment stands for all that nodes run",
	}
	return &urfave.Command{
		Name:  "orphan",
		Usage: "orphans: what nodes run although this server does not know of it",
		Description: "There are some after the server was restored from a backup: what was deployed since then runs\n" +
			"on. Nothing happens to it until you adopt it or remove it.",
		Subcommands: []*urfave.Command{
			orphans.command(),
			{
				Name:  "adopt",
				Usage: "make an orphan a deployment of its app",
				Description: "Where its app is not there, it is made, as the node says that it was deployed: look at it before\n" +
					"you deploy it again. Nothing is restarted.",
				ArgsUsage: "ORPHAN",
				Flags:     []urfave.Flag{&urfave.StringFlag{Name: "name", Usage: "call its app `NAME`, where another one has the name that it had"}},
				Action:    verb(adoptOrphan),
			},
			{
				Name:      "remove",
				Usage:     "stop an orphan and remove it from its node",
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
	return change(ctx, op, "remove of "+id, "beckon orphan list", func(w api.WriteOptions) (document[appCommands], error) {
		e := api.Endpoint[api.RemoveOrphanRequest, appCommands](api.RemoveOrphan)
		return call(ctx, op, e, api.RemoveOrphanRequest{WriteOptions: w, ID: id})
	})
}
