package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// A componentUpdate changes the settings of a component that a node runs, such as
// its reverse proxy. An implementation retains the server's latest response, on which
// status and result are based.
type componentUpdate interface {
	// save stores the new settings.
	save(ctx context.Context, nodeID string) error
	// refresh fetches the current status.
	refresh(ctx context.Context, nodeID string) error
	status() componentStatus
	// result returns the JSON output and the text output.
	result() (any, []field)
	// printHints suggests the next steps after a successful update.
	printHints(ctx context.Context)
}

// componentStatus is the progress of a [componentUpdate].
type componentStatus struct {
	name       string // used in messages, such as "the proxy"
	capability string // capability that the agent must have
	enabled    bool   // the new settings enable the component
	settled    bool   // the node has applied the settings or failed to, and the component is not starting
	failed     bool   // implies settled
	message    string // why it failed
}

// updateComponents saves updates in order, waits for the node and prints the
// outcome. The JSON output is the result of primary, which must be in updates.
// Agent settings are saved first, because they may raise the node's tier to the
// level that a component requires.
func (inv *invocation) updateComponents(
	ctx context.Context, name string, primary componentUpdate, updates ...componentUpdate,
) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	node, err := inv.updateAgentSettings(ctx, name)
	if err != nil {
		return err
	}
	var awaited []componentUpdate
	for i, u := range updates {
		if err := u.save(ctx, node.Value.ID); err != nil {
			if i > 0 {
				inv.warn("only the settings of " + updates[i-1].status().name + " were saved")
			}
			return err
		}
		if s := u.status(); limit.timeout > 0 && (s.enabled || !s.settled || s.failed) {
			awaited = append(awaited, u)
		}
	}
	waitErr := inv.awaitComponents(ctx, limit, node.Value, awaited)
	var fields []field
	for _, u := range updates {
		_, f := u.result()
		fields = append(fields, f...)
	}
	response, _ := primary.result()
	if err := cmp.Or(inv.print(response, func() error { return inv.printFields(fields...) }), waitErr); err != nil {
		return err
	}
	for _, u := range updates {
		u.printHints(ctx)
	}
	return nil
}

// awaitComponents refreshes updates until the node has applied them, and returns
// an error if a component is not ready. If the node is offline or not active yet, or
// changes are paused after a restore, it prints a warning instead of waiting.
func (inv *invocation) awaitComponents(
	ctx context.Context, limit waitLimit, n api.Node, updates []componentUpdate,
) error {
	if len(updates) == 0 {
		return nil
	}
	name := inv.Args().First()
	statusCmd := "beckon node show " + name
	switch fleet, err := call(ctx, inv, api.GetFleet, api.FleetRequest{}); {
	case err != nil:
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	case fleet.Value.Paused:
		inv.warn("the settings are saved, but changes are paused after a restore; allow them with: beckon fleet resume")
		return nil
	case n.Status != api.StatusActive:
		inv.warn("node " + name + " is not active yet; it applies the settings when it becomes active")
		return nil
	case n.Presence == api.Offline:
		inv.warn("node " + name + " is offline; it applies the settings when it reconnects")
		return nil
	}
	var supported []componentUpdate
	for _, u := range updates {
		if s := u.status(); n.Hello == nil || slices.Contains(n.Hello.Capabilities, s.capability) {
			supported = append(supported, u)
		} else if s.enabled {
			return cmdline.Failedf("the settings are saved, but the agent on %s does not support %s; upgrade it",
				name, s.capability)
		}
	}
	if len(supported) == 0 {
		return nil
	}
	inv.infof("waiting for %s to apply the settings", name)
	done, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		for _, u := range supported {
			if err := u.refresh(ctx, n.ID); err != nil {
				return false, err
			}
		}
		return worstStatus(supported).settled, nil
	})
	switch s := worstStatus(supported); {
	case err != nil:
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	case !done:
		return limit.timeoutError(s.name+" on "+name, statusCmd)
	case s.failed:
		problem := "is not ready"
		if !s.enabled {
			problem = "could not be removed"
		}
		return cmdline.WithHint(cmdline.Failedf("%s on %s %s%s", s.name, name, problem, reasonSuffix(s.message)),
			"the settings are saved and the node keeps trying; check with: "+statusCmd)
	}
	return nil
}

// worstStatus returns the status of the first update that failed, or else of one
// that has not settled, or else of the first.
func worstStatus(updates []componentUpdate) componentStatus {
	worst := updates[0].status()
	for _, u := range updates {
		if s := u.status(); s.failed {
			return s
		} else if !s.settled {
			worst = s
		}
	}
	return worst
}
