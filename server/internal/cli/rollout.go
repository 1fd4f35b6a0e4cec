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

// rollout is [api.DeployAppResponse] with the original JSON of each item
// preserved.
type rollout struct {
	App              string                        `json:"app"`
	Revision         int64                         `json:"revision"`
	RestoredRevision int64                         `json:"restored_revision,omitempty"`
	Items            []withRawJSON[api.Deployment] `json:"items"`
	Warnings         []string                      `json:"warnings,omitempty"`

	failures []string // IDs of the deployments whose failure has been printed
}

// runRollout sends a request that creates a revision, waits for its deployments
// and prints the result.
func runRollout[Req any](
	ctx context.Context, inv *invocation, app string, e api.Endpoint[Req, api.DeployAppResponse], req Req,
) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	statusCmd := "beckon app show " + app
	res, err := call(ctx, inv, api.Endpoint[Req, rollout](e), req)
	if err != nil {
		return withInterruptHint(ctx, err, statusCmd)
	}
	r := res.Value
	r.App = app
	inv.warn(r.Warnings...)
	r.Warnings = inv.warnings
	inv.infof("%s: deploying revision %d", app, r.Revision)
	if limit.timeout > 0 {
		r.printProgress(ctx, inv)
	}
	if limit.timeout > 0 && !r.settled() {
		_, err = inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
			r.awaitCommands(ctx, inv)
			if err := r.refresh(ctx, inv); err != nil {
				return false, err
			}
			r.printProgress(ctx, inv)
			return r.settled(), nil
		})
	}
	if err != nil {
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	if err := inv.print(r, func() error { return r.printResult(inv) }); err != nil {
		return err
	}
	return r.resultError(limit, statusCmd)
}

func (r *rollout) settled() bool {
	return !slices.ContainsFunc(r.Items, func(d withRawJSON[api.Deployment]) bool {
		return !d.Value.State.Settled()
	})
}

// awaitCommands returns as soon as the last deploy command finishes, or when the
// next progress update is due. It leaves errors for refresh to report.
func (r *rollout) awaitCommands(ctx context.Context, inv *invocation) {
	start := time.Now()
	for _, d := range r.Items {
		if d.Value.State.Settled() {
			continue
		}
		req := api.CommandRequest{ID: d.Value.CommandID, Wait: longPollWait(start)}
		if req.Wait == 0 {
			return
		}
		if _, err := call(ctx, inv, api.GetCommand, req); err != nil {
			return
		}
	}
}

// refresh reloads the deployments that are still in progress.
func (r *rollout) refresh(ctx context.Context, inv *invocation) error {
	request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: pageReq, App: r.App}
	}
	page, err := collect(ctx, inv, api.ListDeployments, request, "", len(r.Items))
	if err != nil {
		return err
	}
	latest := map[string]withRawJSON[api.Deployment]{}
	for _, d := range page.Items {
		latest[d.Value.ID] = d
	}
	for i, d := range r.Items {
		if d.Value.State.Settled() {
			continue
		}
		next, ok := latest[d.Value.ID]
		if !ok { // a newer revision pushed it off the page
			next, err = call(ctx, inv, api.GetDeployment, api.DeploymentRequest{ID: d.Value.ID})
			if err != nil {
				return err
			}
		}
		r.Items[i] = next
	}
	return nil
}

// printProgress reports what has changed on each node. With many nodes, it
// reports only counts and the first failures.
func (r *rollout) printProgress(ctx context.Context, inv *invocation) {
	if inv.json {
		return
	}
	detailed := len(r.Items) <= maxDetailedNodes
	states := map[api.DeploymentState]int{}
	for _, d := range values(r.Items) {
		states[d.State]++
		node, status := deploymentNode(d), string(d.State)+reasonSuffix(d.Message)
		switch {
		case d.State.Settled() && !deploySucceeded(d):
			if len(r.failures) < maxDetailedNodes && !slices.Contains(r.failures, d.ID) {
				r.failures = append(r.failures, d.ID)
				inv.infof("%s: %s", node, status)
			}
		case !detailed:
		case d.State.Settled():
			inv.progress(node, status, status)
		default:
			key, note := inv.nodeNote(ctx, d.NodeID)
			if note != "" {
				inv.progress(node, string(d.State)+key, string(d.State)+note)
			} else if ctx.Err() == nil { // a canceled lookup says nothing about the node
				inv.printSteps(d)
			}
		}
	}
	if !detailed {
		inv.progress(pluralize(len(r.Items), "node"), formatCounts(states), formatCounts(states))
	}
}

// printSteps reports the progress of an unfinished deployment. The agent's
// message lists a step for each service, of which only the new ones are printed.
func (inv *invocation) printSteps(d api.Deployment) {
	const separator = "; "
	node, message := deploymentNode(d), string(d.State)
	if d.State == api.DeploymentStarting && d.Message != "" {
		message = d.Message
	}
	previous := strings.Split(inv.lastProgress[node], separator)
	inv.lastProgress[node] = message
	for step := range strings.SplitSeq(message, separator) {
		if !slices.Contains(previous, step) {
			inv.infof("%s: %s", node, step)
		}
	}
}

// nodeNote returns a progress key and message suffix for a node that is not
// online or cannot write its state. Errors are ignored because the note is only
// informational.
func (inv *invocation) nodeNote(ctx context.Context, id string) (key, text string) {
	n, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: id})
	switch presence := n.Value.Presence; {
	case err != nil:
		return "", ""
	case presence == api.Online:
		for _, c := range n.Value.Conditions {
			if c.Type == api.ConditionStateWritable && c.Status == api.ConditionFalse {
				return c.Reason, "; " + c.Message
			}
		}
		return "", ""
	case presence == api.PresenceUnknown:
		return string(presence), "; node presence is unknown"
	default:
		lastSeen := inv.relativeTime(n.Value.LastSeenAt)
		return string(presence), fmt.Sprintf("; node is %s, last seen %s", presence, lastSeen)
	}
}

// printResult prints the instances and, if every node succeeded, a summary.
func (r *rollout) printResult(inv *invocation) error {
	inv.infof("")
	deployments := values(r.Items)
	if err := inv.printDeployments(deployments); err != nil {
		return err
	}
	var nodes []string
	for _, d := range deployments {
		if !deploySucceeded(d) {
			return nil
		}
		nodes = append(nodes, deploymentNode(d))
	}
	restored := ""
	if r.RestoredRevision > 0 {
		restored = fmt.Sprintf(" (restored from revision %d)", r.RestoredRevision)
	}
	inv.infof("revision %d of %s%s is %s on %s",
		r.Revision, r.App, restored, describeOutcome(deployments), formatNodes(nodes, len(nodes)))
	return nil
}

// resultError returns an error if a deployment failed or the wait timed out. A
// failure takes precedence.
func (r *rollout) resultError(limit waitLimit, statusCmd string) error {
	var failed, pending []string
	for _, d := range values(r.Items) {
		switch node := fmt.Sprintf("%s (%s)", deploymentNode(d), d.State); {
		case !d.State.Settled():
			pending = append(pending, node)
		case d.State == api.DeploymentReplaced && d.Message != "":
			failed = append(failed, fmt.Sprintf("%s (%s)", deploymentNode(d), d.Message))
		case !deploySucceeded(d):
			failed = append(failed, node)
		}
	}
	switch {
	case len(failed) > 0:
		return cmdline.Failedf("revision %d of %s is not running on %s",
			r.Revision, r.App, formatNodes(failed, len(failed)))
	case len(pending) > 0 && limit.timeout > 0:
		err := cmdline.TimedOutf("timed out after %s waiting for revision %d of %s on %s",
			cmdline.TrimDuration(limit.timeout.String()), r.Revision, r.App, formatNodes(pending, len(pending)))
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	return nil
}

func deploymentNode(d api.Deployment) string { return cmp.Or(d.Node, d.NodeID) }
