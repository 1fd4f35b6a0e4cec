package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func fleetCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "fleet",
		Usage: "List pending changes to nodes, or resume automatic changes after a restore",
		Description: `The server automatically deploys each app to the nodes selected for it and removes it
from other nodes. "beckon fleet diff" lists the changes that the server has yet to make.

After you restore the server from a backup, its database may be out of date, so it makes
no automatic changes until you run "beckon fleet resume".`,
		Subcommands: []*urfave.Command{
			fleetDiffCommand(),
			{
				Name:        "resume",
				Usage:       "Allow automatic changes again after a restore",
				Description: `The server then carries out the actions that "beckon fleet diff" lists.`,
				Action:      apiAction(resumeFleet),
			},
		},
	}
}

func fleetDiffCommand() *urfave.Command {
	differences := list[api.ListDifferencesRequest, api.Difference]{
		usage:    "List how nodes differ from the desired state, and what the server plans to do",
		endpoint: api.ListDifferences,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListDifferencesRequest {
			return api.ListDifferencesRequest{PageRequest: pageReq}
		},
		header: "APP | NODE | ACTUAL | DESIRED | ACTION | REASON",
		row: func(_ *invocation, d api.Difference) []string {
			return []string{
				d.Name(), cmp.Or(d.Node, d.NodeID),
				cmp.Or(d.ActualAgentVersion, formatNonzero(d.ActualRevision)),
				cmp.Or(d.DesiredAgentVersion, formatNonzero(d.DesiredRevision)),
				string(d.Action), d.Reason,
			}
		},
		emptyMessage: "no differences",
	}
	c := differences.command()
	c.Name = "diff"
	c.Action = apiAction(func(ctx context.Context, inv *invocation) error {
		fleet, err := call(ctx, inv, api.GetFleet, api.FleetRequest{})
		if err != nil {
			return err
		}
		if err := differences.run(ctx, inv); err != nil {
			return err
		}
		if n := fleet.Value.UnreportedNodes; n > 0 {
			inv.warn("the list may be incomplete: no report from " + pluralize(n, "node") + " since the restore")
		}
		if fleet.Value.Paused {
			inv.infof("automatic changes are paused after a restore; allow them with: beckon fleet resume")
		}
		return nil
	})
	return c
}

func resumeFleet(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.ResumeFleet, api.ResumeFleetRequest{WriteOptions: writeOptions(0)})
	if err != nil {
		return err
	}
	if n := res.Value.UnreportedNodes; n > 0 {
		inv.infof("no report from %s since the restore; a node is not changed until it reports", pluralize(n, "node"))
	}
	return inv.print(res, func() error { return inv.printf("automatic changes are enabled") })
}
