package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func eventCommand() *urfave.Command {
	events := list[api.ListEventsRequest, api.Event]{
		usage: "List recent events in chronological order",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "subject", Usage: "Filter by command or deployment `ID`"},
		},
		endpoint: api.ListEvents,
		request:  eventsRequest,
		head:     "TIME | EVENT | SUBJECT | MESSAGE",
		row: func(op *operator, e api.Event) []string {
			return []string{op.ago(&e.At), e.Kind, cmp.Or(e.Subject, e.NodeID, e.AppID), brief(e.Message, 100)}
		},
		none: "no events",
	}
	c := events.command()
	c.Description = "With --after, list the events that follow the cursor instead of the latest ones."
	c.Action = verb(func(ctx context.Context, op *operator) error {
		if op.IsSet("after") {
			return events.run(ctx, op)
		}
		return events.newest(ctx, op)
	})
	return &urfave.Command{Name: "event", Usage: "Inspect cluster events", Subcommands: []*urfave.Command{c}}
}

func eventsRequest(op *operator, at api.PageRequest) api.ListEventsRequest {
	return api.ListEventsRequest{
		PageRequest: at, Node: op.String("node"), App: op.String("app"), Subject: op.String("subject"), NewestFirst: !op.IsSet("after"),
	}
}
