package cli

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// placementFlags returns the flags that [invocation.placement] reads.
func placementFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{Name: "node", Usage: "Run the app on `NODE`"},
		labelFlag("Run the app on active nodes that match every given `KEY=VALUE` label"),
		&urfave.IntFlag{Name: "count", Usage: "Run the app on only `N` of the matching nodes"},
		&urfave.StringFlag{
			Name: "spread",
			Usage: "With --count, spread the app across nodes that " +
				"have different values of the label `KEY`, such as a zone",
		},
	}
}

// placement applies the placement flags to p, the placement from a file, which may
// be empty. --node and --label replace p. Without them, --count and --spread modify
// p, or the app's current placement if p is empty. This preserves the label
// selector, so scaling an app does not move it to nodes that lack those labels.
func (inv *invocation) placement(ctx context.Context, app string, p api.Placement) (api.Placement, error) {
	for _, flag := range []string{"label", "count", "spread"} {
		if inv.IsSet("node") && inv.IsSet(flag) {
			return p, cmdline.Usagef("--node cannot be combined with --%s", flag)
		}
	}
	if inv.IsSet("count") && inv.Int("count") < 1 {
		return p, cmdline.Usagef("--count must be positive; to use every matching node, specify only --label")
	}
	labels, err := inv.keyValues("label")
	switch {
	case err != nil || !inv.anySet(placementFlags()):
		return p, err
	case inv.IsSet("node"):
		return api.Placement{Node: inv.String("node")}, nil
	case inv.IsSet("label"):
		p = api.Placement{Labels: labels}
	case p.IsEmpty():
		current, err := call(ctx, inv, api.GetApp, api.AppRequest{App: app})
		if err != nil && !errors.Is(err, api.NotFound) {
			return p, err
		}
		p = current.Value.Placement
	}
	p.Node, p.Count, p.Spread = "", cmp.Or(inv.Int("count"), p.Count), cmp.Or(inv.String("spread"), p.Spread)
	if p.Spread != "" && p.Count == 0 {
		return p, cmdline.Usagef("--spread requires --count")
	}
	return p, nil
}

// rolloutFlags returns the flags that [invocation.rolloutPolicy] reads.
func rolloutFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.IntFlag{
			Name: "canary",
			Usage: "Update `N` nodes as a canary before the other nodes; " +
				"0 disables the canary", DefaultText: "1",
		},
		&urfave.StringFlag{
			Name: "max-parallel", Usage: "Update `N` nodes per batch; N is a number or a percentage, such as 25%",
			DefaultText: "10%",
		},
		&urfave.DurationFlag{
			Name: "min-healthy", Usage: "Start the next batch only after the updated nodes have been " +
				"healthy for `DURATION`", DefaultText: "10s",
		},
		&urfave.IntFlag{Name: "max-failures", Usage: "Stop the rollout once `N` nodes have failed", DefaultText: "1"},
		&urfave.StringFlag{
			Name: "on-failure", Usage: "When failures stop the rollout, take `ACTION`: pause or rollback",
			DefaultText: "pause",
		},
	}
}

// rolloutPolicy returns a policy with only the fields whose flags are set.
func (inv *invocation) rolloutPolicy() (api.RolloutPolicy, error) {
	p := api.RolloutPolicy{
		MaxParallel: inv.String("max-parallel"),
		MaxFailures: inv.Int("max-failures"),
		OnFailure:   api.FailureAction(inv.String("on-failure")),
	}
	if inv.IsSet("max-failures") && p.MaxFailures < 1 {
		return p, cmdline.Usagef("--max-failures must be positive; 1 stops at the first failure")
	}
	if inv.IsSet("canary") {
		p.Canary = new(inv.Int("canary"))
	}
	if d := inv.Duration("min-healthy"); d%time.Second != 0 {
		return p, cmdline.Usagef("--min-healthy: %s is not a whole number of seconds", d)
	} else if inv.IsSet("min-healthy") {
		p.MinHealthyS = new(int(d / time.Second))
	}
	return p, p.Validate()
}

// applyPlacementAndRolloutFlags applies the placement and rollout flags to def.
func (inv *invocation) applyPlacementAndRolloutFlags(ctx context.Context, app string, def *api.AppDefinition) error {
	policy, err := inv.rolloutPolicy()
	if err != nil {
		return err
	}
	def.Rollout = def.Rollout.Merge(policy)
	def.Placement, err = inv.placement(ctx, app, def.Placement)
	return err
}

func formatPlacement(p api.Placement) string {
	text := "nodes"
	switch {
	case p.IsEmpty():
		return placeholder
	case p.Node != "":
		return "node " + p.Node
	case p.Count > 0:
		text = pluralize(p.Count, "node")
	}
	if len(p.Labels) > 0 {
		text += " with " + formatPairs(p.Labels, ", ")
	}
	if p.Spread != "" {
		text += ", spread by " + p.Spread
	}
	return text
}

func placementCommand() *urfave.Command {
	return list[api.ListPlacementRequest, api.NodePlacement]{
		usage:    "Explain why each node does or does not run an app",
		endpoint: api.ListPlacement,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListPlacementRequest {
			return api.ListPlacementRequest{PageRequest: pageReq, App: inv.Args().First()}
		},
		header: "NODE | SELECTED | REVISION | REASON",
		row: func(_ *invocation, p api.NodePlacement) []string {
			selected := "no"
			if p.Selected {
				selected = "yes"
			}
			return []string{cmp.Or(p.Node, p.NodeID), selected, formatNonzero(p.Revision), p.Reason}
		},
		emptyMessage: "no active machines; add one with: beckon token create --name NODE",
	}.appCommand("placement")
}
