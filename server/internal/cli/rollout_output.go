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
)

func rolloutStatusCmd(appOrID string) string { return "beckon rollout status " + appOrID }

// rolloutRef returns how a user refers to a rollout on the command line.
func rolloutRef(r api.Rollout) string { return cmp.Or(r.App, r.ID) }

// rolloutTitle returns text such as "shop revision 3" or "agent 1.2.3".
func rolloutTitle(r api.Rollout) string {
	if r.Kind == api.RolloutOfAgent {
		return "agent " + r.AgentVersion
	}
	return fmt.Sprintf("%s revision %d", r.App, r.Revision)
}

// rolloutSummary returns text such as "3/20 updated, 2 updating, 1 offline".
func rolloutSummary(r api.Rollout) string {
	text := fmt.Sprintf("%d/%d updated", r.Counts[api.RolloutNodeSucceeded], r.Nodes)
	for _, state := range []api.RolloutNodeState{
		api.RolloutNodeUpdating, api.RolloutNodeFailed, api.RolloutNodeOffline, api.RolloutNodeSkipped,
	} {
		if n := r.Counts[state]; n > 0 {
			text += fmt.Sprintf(", %d %s", n, state)
		}
	}
	return text
}

// describeRollout returns a one-line description of a rollout's state.
func describeRollout(r api.Rollout) string {
	state := strings.ReplaceAll(string(r.State), "_", " ")
	return fmt.Sprintf("rollout of %s %s: %s", rolloutTitle(r), state, rolloutSummary(r))
}

// formatPolicy describes a policy in the terms of the flags that set it.
func formatPolicy(p api.RolloutPolicy) string {
	p = p.WithDefaults()
	minHealthy := time.Duration(*p.MinHealthyS) * time.Second
	return fmt.Sprintf("canary %d, max parallel %s, min healthy %s, %s after %s", *p.Canary, p.MaxParallel,
		cmdline.TrimDuration(minHealthy.String()), p.OnFailure, pluralize(p.MaxFailures, "failure"))
}

func rolloutFields(inv *invocation, r api.Rollout) []field {
	return slices.DeleteFunc([]field{
		{"rollout", r.ID},
		{"app", r.App},
		{"revision", formatNonzero(r.Revision)},
		{"agent version", r.AgentVersion},
		{"state", string(r.State)},
		{"nodes", rolloutSummary(r)},
		{"batches", fmt.Sprint(r.Batches)},
		{"policy", formatPolicy(r.Policy)},
		{"created", inv.timestamp(&r.CreatedAt)},
		{"finished", inv.timestamp(r.EndedAt)},
		{"rolled back by", r.RollbackID},
		{"message", r.Message},
	}, func(f field) bool { return f.value == "" || f.value == placeholder })
}

// reportRollout reports the progress of a running rollout if it has changed.
func (inv *invocation) reportRollout(ctx context.Context, r api.Rollout) {
	if inv.json || r.State != api.RolloutRunning {
		return
	}
	subject, line := "rollout of "+cmp.Or(r.App, "the agent"), rolloutSummary(r)
	if r.Batches > 0 {
		subject = fmt.Sprintf("batch %d", r.Batches)
	}
	if r.Message != "" && r.Counts[api.RolloutNodeUpdating] == 0 {
		line += "; " + r.Message
	}
	if inv.bar == nil {
		inv.reportIfChanged(subject, line, line)
	} else {
		finished := r.Counts[api.RolloutNodeSucceeded] + r.Counts[api.RolloutNodeFailed] +
			r.Counts[api.RolloutNodeSkipped]
		inv.bar.Set(int64(finished), int64(r.Nodes), subject+": "+line)
	}

	if r.Kind == api.RolloutOfAgent && inv.bar == nil {
		inv.reportUpgradingNodes(ctx, r)
	}

	const offlineSubject = "offline nodes"
	offline := r.Counts[api.RolloutNodeOffline]
	if key := fmt.Sprint(offline); offline > 0 && inv.lastProgress[offlineSubject] != key {
		line := inv.rolloutNodeNames(ctx, r, api.RolloutNodeOffline)
		if offline == r.Nodes {
			line += "; waiting for a node to reconnect (press Ctrl-C to stop waiting; the rollout continues)"
		}
		inv.reportIfChanged(offlineSubject, key, line)
	}
}

// rolloutNodeNames returns the names of the first few nodes of r that are in the given
// state. If the lookup fails, it returns a count, such as "3 nodes".
func (inv *invocation) rolloutNodeNames(ctx context.Context, r api.Rollout, state api.RolloutNodeState) string {
	page, err := call(ctx, inv, api.ListRolloutNodes, api.ListRolloutNodesRequest{
		PageRequest: api.PageRequest{Limit: maxDetailedNodes}, Rollout: r.ID, State: state,
	})
	if err != nil || len(page.Value.Items) == 0 {
		return pluralize(r.Counts[state], "node")
	}
	var names []string
	for _, n := range page.Value.Items {
		names = append(names, cmp.Or(n.Node, n.NodeID))
	}
	return formatNodes(names, r.Counts[state])
}

// printRolloutProblems prints the failures, grouped by cause, and the nodes that
// were not updated because they were offline or skipped.
func (inv *invocation) printRolloutProblems(ctx context.Context, r api.Rollout) error {
	var failures, leftOut []string
	for _, g := range r.Failures {
		failures = append(failures, formatNodes(g.Nodes, g.Count)+reasonSuffix(g.Cause))
	}
	if r.Counts[api.RolloutNodeOffline] > 0 {
		line := inv.rolloutNodeNames(ctx, r, api.RolloutNodeOffline) + ": offline"
		if r.State == api.RolloutRunning || r.State == api.RolloutCompleted {
			line += "; will catch up after reconnecting"
		}
		leftOut = append(leftOut, line)
	}
	if r.Counts[api.RolloutNodeSkipped] > 0 {
		details := "beckon app placement " + r.App
		if r.Kind == api.RolloutOfAgent {
			details = rolloutStatusCmd(r.ID) + " --nodes"
		}
		leftOut = append(leftOut, inv.rolloutNodeNames(ctx, r, api.RolloutNodeSkipped)+": skipped; see: "+details)
	}
	if len(failures)+len(leftOut) == 0 {
		return nil
	}
	return inv.printf("%s%s", formatList("Failures", failures), formatList("Not updated", leftOut))
}

// rolloutError returns an error unless the rollout completed without failures,
// or is still running and the command was not supposed to wait.
func rolloutError(r api.Rollout, limit waitLimit) error {
	switch {
	case r.State == api.RolloutRunning:
		operation := fmt.Sprintf("revision %d of %s: %s", r.Revision, r.App, rolloutSummary(r))
		if r.Kind == api.RolloutOfAgent {
			operation = rolloutTitle(r) + ": " + rolloutSummary(r)
		}
		return limit.timeoutError(operation, rolloutStatusCmd(rolloutRef(r)))
	case r.State == api.RolloutCompleted && r.Counts[api.RolloutNodeFailed] == 0:
		return nil
	}
	text := describeRollout(r)
	if r.Message != "" && len(r.Failures) == 0 {
		text += "; " + r.Message
	}
	return cmdline.WithHint(cmdline.Failedf("%s", text), rolloutHint(r))
}

// rolloutHint suggests what to do next.
func rolloutHint(r api.Rollout) string {
	if hint := upgradeHint(r); hint != "" {
		return hint
	}
	switch r.State {
	case api.RolloutRunning:
		return "follow it with: " + rolloutStatusCmd(rolloutRef(r)) + " --watch"
	case api.RolloutPaused:
		if r.NeedsFleetResume {
			return `the fleet is paused after a restore; review "beckon fleet diff", then run: beckon fleet resume`
		}
		if r.Counts[api.RolloutNodeFailed] == 0 {
			return "continue with: beckon rollout resume " + rolloutRef(r)
		}
		hint := fmt.Sprintf(`deploy a fix, or retry with "beckon rollout resume %s"`, r.App)
		if r.Revision > 1 {
			hint += fmt.Sprintf(`, or undo with "beckon app rollback %s"`, r.App)
		}
		return hint
	case api.RolloutRolledBack:
		return "follow the rollback with: " + rolloutStatusCmd(cmp.Or(r.RollbackID, r.App)) + " --watch"
	case api.RolloutSuperseded:
		return "follow the newer rollout with: " + rolloutStatusCmd(r.App) + " --watch"
	case api.RolloutCanceled:
		return "updated nodes keep this revision until the next deploy or rollback; see: beckon app show " + r.App
	}
	return "for each node's result, run: " + rolloutStatusCmd(rolloutRef(r)) + " --nodes"
}
