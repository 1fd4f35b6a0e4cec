package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// upgradeTimeout is the default --timeout of "node upgrade". It allows for a canary and
// ten batches, each of which waits for the new agents to prove that they work.
const upgradeTimeout = time.Hour

func upgradeNodesCommand() *urfave.Command {
	// Nodes roll themselves back, so an upgrade always pauses on failure.
	policyFlags := slices.DeleteFunc(rolloutFlags(), func(f urfave.Flag) bool {
		return f.Names()[0] == "on-failure"
	})
	return &urfave.Command{
		Name:  "upgrade",
		Usage: "Upgrade the agent on nodes, in batches",
		Description: `Upgrades the named nodes and those that match --label, or all nodes by default.
The version must be in "beckon release list", and may be older than the current one.

If the new version fails on a node, that node rolls back its agent and the rollout
pauses. An offline node upgrades when it reconnects. The exit code is nonzero if the
rollout pauses or a node fails.`,
		ArgsUsage: "[NODE...]",
		Flags: slices.Concat([]urfave.Flag{
			&urfave.StringFlag{Name: "to", Required: true, Usage: "Agent `VERSION` to install"},
			labelFlag("Upgrade the active nodes that match every given `KEY=VALUE` label"),
			&urfave.BoolFlag{Name: "dry-run", Usage: "Show what would happen without upgrading"},
		}, policyFlags, waitFlags(upgradeTimeout)),
		Action: apiAction(upgradeNodes),
	}
}

func (inv *invocation) upgradeRequest() (req api.UpgradeAgentsRequest, err error) {
	req = api.UpgradeAgentsRequest{
		WriteOptions: writeOptions(0), Version: inv.String("to"), DryRun: inv.Bool("dry-run"),
		NodeSelector: api.NodeSelector{Nodes: inv.Args().Slice(), AllNodes: inv.NArg() == 0 && !inv.IsSet("label")},
	}
	if req.Labels, err = inv.keyValues("label"); err != nil {
		return req, err
	}
	if req.Rollout, err = inv.rolloutPolicy(); err != nil {
		return req, err
	}
	return req, req.Validate()
}

func upgradeNodes(ctx context.Context, inv *invocation) error {
	req, err := inv.upgradeRequest()
	if err != nil {
		return err
	}
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.UpgradeAgents, req)
	if err != nil {
		return withInterruptHint(ctx, err, "beckon rollout list --kind agent")
	}
	plan := describeUpgradePlan(res.Value, req.DryRun)
	if res.Value.Rollout == nil {
		return inv.print(res, func() error { return inv.printf("%s", plan) })
	}
	id := res.Value.Rollout.ID
	if limit.timeout == 0 {
		defer inv.infof("%s", rolloutHint(*res.Value.Rollout))
		return inv.print(res, func() error { return inv.printf("%s\nrollout %s started", plan, id) })
	}
	inv.infof("%s\nrollout %s started", plan, id)
	latest, err := inv.followRollout(ctx, limit, withRawJSON[api.Rollout]{Value: *res.Value.Rollout})
	if err != nil {
		return cmdline.WithHint(err, backgroundHint(rolloutStatusCmd(id)))
	}
	r := latest.Value
	res.Value.Rollout = &r
	failure := rolloutError(r, limit)
	err = inv.print(res.Value, func() error {
		if failure == nil {
			if err := inv.printf("%s", describeRollout(r)); err != nil {
				return err
			}
		}
		return inv.printRolloutProblems(ctx, r)
	})
	return cmp.Or(err, failure)
}

func describeUpgradePlan(p api.UpgradeAgentsResponse, dryRun bool) string {
	text := fmt.Sprintf("upgrading %s to agent %s", pluralize(p.Upgrading, "node"), p.Version)
	switch {
	case p.Upgrading == 0:
		text = "no nodes to upgrade to agent " + p.Version
	case dryRun:
		text = fmt.Sprintf("would upgrade %s to agent %s", pluralize(p.Upgrading, "node"), p.Version)
	}
	if p.Offline > 0 {
		text += fmt.Sprintf(" (%d offline)", p.Offline)
	}
	if p.UpToDate > 0 {
		text += fmt.Sprintf("; %s already up to date", pluralize(p.UpToDate, "node"))
	}
	var skipped []string
	for _, g := range p.Skipped {
		skipped = append(skipped, formatNodes(g.Nodes, g.Count)+reasonSuffix(g.Cause))
	}
	return text + formatList("Skipped", skipped)
}

// reportUpgradingNodes reports the progress of each node that is being upgraded, unless
// there are more than maxDetailedNodes.
func (inv *invocation) reportUpgradingNodes(ctx context.Context, r api.Rollout) {
	if n := r.Counts[api.RolloutNodeUpdating]; n == 0 || n > maxDetailedNodes {
		return
	}
	page, err := call(ctx, inv, api.ListRolloutNodes,
		api.ListRolloutNodesRequest{Rollout: r.ID, State: api.RolloutNodeUpdating})
	if err != nil {
		return // the next poll of the rollout reports any lasting error
	}
	for _, n := range page.Value.Items {
		inv.reportIfChanged(n.Node, n.Message, n.Message)
	}
}

// upgradeHint returns a hint that is specific to an agent rollout, or "" if the
// general hint of [rolloutHint] applies.
func upgradeHint(r api.Rollout) string {
	switch {
	case r.Kind != api.RolloutOfAgent || r.NeedsFleetResume:
	case r.State == api.RolloutPaused && r.Counts[api.RolloutNodeFailed] > 0:
		return fmt.Sprintf(`retry with "beckon rollout resume %s", add --skip-failed to continue `+
			`without the failed nodes, or stop with "beckon rollout cancel %[1]s"`, r.ID)
	case r.State == api.RolloutSuperseded:
		return "find the newer upgrade with: beckon rollout list --kind agent"
	case r.State == api.RolloutCanceled:
		return "upgraded nodes keep this version; to go back, run: beckon node upgrade --to VERSION"
	}
	return ""
}

// formatAgentVersion returns a node's agent version, followed by its upgrade if that
// is unfinished or did not succeed.
func formatAgentVersion(n api.Node) string {
	u := n.Upgrade
	switch {
	case u == nil || u.State == api.UpgradeSucceeded || n.Status != api.StatusActive:
		return n.AgentVersion
	case !u.State.Terminal():
		return fmt.Sprintf("%s (upgrading to %s)", cmp.Or(n.AgentVersion, placeholder), u.DesiredVersion)
	}
	return fmt.Sprintf("%s (%s %s)", cmp.Or(n.AgentVersion, placeholder), u.DesiredVersion, formatUpgradeState(u.State))
}

func formatUpgradeState(s api.UpgradeState) string { return strings.ReplaceAll(string(s), "_", " ") }

func upgradeFields(inv *invocation, n api.Node) (fields []field) {
	if u := n.Upgrade; u != nil {
		fields = append(fields,
			field{"upgrade", u.DesiredVersion + " " + formatUpgradeState(u.State) + reasonSuffix(u.Message)},
			field{"upgrade updated", inv.timestamp(&u.UpdatedAt)},
			field{"upgrade rollout", u.RolloutID})
	}
	if h := n.Hello; h != nil && h.Installation != nil && h.Installation.UpgradesDisabled != "" {
		fields = append(fields, field{"remote upgrades", "disabled: " + h.Installation.UpgradesDisabled})
	}
	return fields
}
