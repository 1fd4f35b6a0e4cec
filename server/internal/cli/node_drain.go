package cli

import (
	"context"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func drainNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "drain",
		Usage: "Cordon a node and move its apps away",
		Description: `The command waits until the node has no apps. An app is removed from the node only once
it is healthy on another node. Volumes are not moved. If an app cannot be moved, the
command prints the reason and exits with code 1. The node keeps draining until you run
"beckon node uncordon".`,
		ArgsUsage: "NODE",
		Flags:     append(waitFlags(deployTimeout), nodeDryRunFlag()),
		Action:    apiAction(drainNode),
	}
}

func drainNode(ctx context.Context, inv *invocation) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	name, dryRun := inv.Args().First(), inv.Bool("dry-run")
	statusCmd := "beckon node drain " + name + " --dry-run"
	res, err := inv.updateNode(ctx, api.UpdateNodeRequest{Availability: api.Draining, DryRun: dryRun})
	if err != nil {
		return withInterruptHint(ctx, err, "beckon node show "+name)
	}
	update := res.Value
	if !dryRun && limit.timeout > 0 {
		if err := inv.awaitDrain(ctx, limit, &update); err != nil {
			return cmdline.WithHint(err, backgroundHint(statusCmd))
		}
		if drainInterrupted(update.Node) {
			return drainInterruptedError(name, update.Node)
		}
	}
	state, hint := "is draining", "the node is still draining; to undo that, run: beckon node uncordon "+name
	if dryRun {
		state, hint = "has "+pluralize(len(update.Apps), "app")+" to drain", ""
		defer inv.infof("dry run: nothing was changed")
	} else if len(update.Apps) == 0 {
		state = "is drained"
	}
	err = inv.print(update, func() error {
		return inv.printf("node %s %s%s", name, state, formatAppEffects(update.Apps))
	})
	switch blocked := appsWithAction(update.Apps, api.PlacementBlocked); {
	case err != nil:
		return err
	case len(blocked) > 0:
		return cmdline.WithHint(cmdline.Failedf("%s cannot leave node %s", strings.Join(blocked, ", "), name), hint)
	case len(update.Apps) > 0 && !dryRun:
		return limit.timeoutError("node "+name+" to drain", statusCmd)
	}
	return nil
}

// awaitDrain refreshes update until only apps that cannot be moved remain on the
// node or the wait times out.
func (inv *invocation) awaitDrain(ctx context.Context, limit waitLimit, update *api.NodeUpdate) error {
	id, subject := update.Node.ID, "node "+inv.Args().First()
	_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		apps, err := collectAll(ctx, inv, api.ListNodeApps, func(pageReq api.PageRequest) api.ListNodeAppsRequest {
			return api.ListNodeAppsRequest{PageRequest: pageReq, Node: id}
		})
		if err != nil {
			return false, err
		}
		node, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: id})
		if err != nil {
			return false, err
		}
		update.Node, update.Apps = node.Value, apps
		if drainInterrupted(update.Node) || len(appsWithAction(apps, api.PlacementBlocked)) == len(apps) {
			return true, nil
		}
		for _, a := range apps {
			line := string(a.Action) + reasonSuffix(a.Reason)
			inv.reportIfChanged(a.Name(), line, line)
		}
		if update.Node.Presence == api.Offline {
			inv.reportIfChanged(subject, "offline", "offline; its apps cannot be removed until it reconnects")
		}
		return false, nil
	})
	return err
}

// drainInterrupted reports whether a draining node was uncordoned or revoked.
func drainInterrupted(n api.Node) bool {
	return n.Availability != api.Draining || n.Status != api.StatusActive
}

// drainInterruptedError explains which change to the node interrupted its drain.
func drainInterruptedError(name string, n api.Node) error {
	if n.Status == api.StatusActive && n.Availability != api.Cordoned {
		return cmdline.Failedf("the drain stopped because node %s was uncordoned", name)
	}
	return cmdline.Failedf("the drain stopped because node %s is %s", name, statusWithAvailability(n))
}
