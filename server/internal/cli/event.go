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
		header:   "TIME | EVENT | APP | NODE | DETAIL",
		row: func(inv *invocation, e api.Event) []string {
			return []string{
				inv.relativeTime(&e.At), e.Kind, cmp.Or(e.App, e.AppID), cmp.Or(e.Node, e.NodeID),
				truncate(cmp.Or(e.Message, e.Subject), 100),
			}
		},
		emptyMessage: "no events",
	}
	c := events.command()
	c.Description = `With --after, list the events that follow the cursor instead of the latest ones.
With --follow, JSON output has one event per line.`
	c.Flags = append(c.Flags,
		&urfave.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "Print new events until interrupted"})
	c.Action = apiAction(func(ctx context.Context, inv *invocation) error {
		if inv.Bool("follow") {
			return followEvents(ctx, inv, events)
		}
		if inv.IsSet("after") {
			return events.run(ctx, inv)
		}
		return events.runLatest(ctx, inv)
	})
	return &urfave.Command{
		Name:        "event",
		Usage:       "Inspect fleet events",
		Subcommands: []*urfave.Command{c},
	}
}

func eventsRequest(inv *invocation, pageReq api.PageRequest) api.ListEventsRequest {
	return api.ListEventsRequest{
		PageRequest: pageReq,
		Node:        inv.String("node"),
		App:         inv.String("app"),
		Subject:     inv.String("subject"),
		NewestFirst: !inv.IsSet("after"),
	}
}
