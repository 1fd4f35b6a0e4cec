package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/buildlog"
)

// deployResult is [api.DeployAppResponse] with the original JSON of its parts
// preserved.
type deployResult struct {
	App              string                        `json:"app"`
	Build            *api.Build                    `json:"build,omitempty"`
	Revision         int64                         `json:"revision,omitempty"`
	RestoredRevision int64                         `json:"restored_revision,omitempty"`
	Rollout          withRawJSON[api.Rollout]      `json:"rollout,omitzero"`
	Items            []withRawJSON[api.Deployment] `json:"items"`
	Warnings         []string                      `json:"warnings,omitempty"`
}

// runRollout sends a request that creates a revision, follows its build and rollout,
// and prints the result.
func runRollout[Req any](
	ctx context.Context, inv *invocation, app string, e api.Endpoint[Req, api.DeployAppResponse], req Req,
) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	statusCmd := "beckon app show " + app
	res, err := call(ctx, inv, api.Endpoint[Req, deployResult](e), req)
	if err != nil {
		return withInterruptHint(ctx, err, statusCmd)
	}
	r := res.Value
	r.App = app
	inv.warn(r.Warnings...)
	if r.Build != nil {
		if deployed, err := r.awaitBuild(ctx, inv, &limit); err != nil || !deployed {
			return err
		}
	}
	r.Warnings = inv.warnings
	inv.infof("%s: deploying revision %d", app, r.Revision)
	if limit.timeout > 0 {
		r.printProgress(ctx, inv)
	}
	if !r.singleNode() {
		statusCmd = rolloutStatusCmd(app)
	}
	if limit.timeout > 0 && r.running() {
		_, err = inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
			if err := r.refresh(ctx, inv); err != nil {
				return false, err
			}
			r.printProgress(ctx, inv)
			return !r.running(), nil
		})
	}
	if err != nil {
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	if err := inv.print(r, func() error { return r.printResult(ctx, inv) }); err != nil {
		return err
	}
	return r.resultError(limit, statusCmd)
}

// awaitBuild follows the deploy's build and loads the rollout that it starts. If
// there is no rollout to follow, it prints the result and returns false.
func (r *deployResult) awaitBuild(ctx context.Context, inv *invocation, limit *waitLimit) (deployed bool, err error) {
	opts := buildlog.Options{Waiting: func(message string) { inv.infof("%s", message) }}
	if !inv.json && !inv.Bool("quiet") {
		opts.Line = func(_ api.BuildLogLine, text string) error { inv.infof("%s", text); return nil }
	}
	follower := buildlog.New(inv.client, *r.Build, opts)
	inv.infof("%s: started build %s", r.App, r.Build.ID)
	switch {
	case limit.timeout == 0:
		inv.infof("%s", buildHint(r.Build.ID))
	case inv.IsSet("timeout"):
		err = inv.followBuild(ctx, follower, *limit)
	default: // Builds have their own time limits, so the default --timeout covers only the rollout.
		err = inv.followBuild(ctx, follower, waitLimit{})
		limit.deadline = time.Now().Add(limit.timeout)
	}
	*r.Build = follower.Build()
	inv.warn(r.Build.Warnings...)
	r.Warnings = inv.warnings
	if err != nil || limit.timeout == 0 || r.Build.State != api.BuildSucceeded {
		for _, line := range follower.FailureLines() {
			inv.infof("%s", line)
		}
		return false, cmp.Or(inv.print(r, func() error { return nil }), err, inv.buildError(ctx, *r.Build))
	}
	r.Revision = r.Build.Revision
	deployed, err = inv.poll(ctx, *limit, func(ctx context.Context) (_ bool, err error) {
		if r.Rollout, err = call(ctx, inv, api.GetRollout, api.RolloutRequest{Rollout: r.Build.RolloutID}); err != nil {
			return false, err
		}
		return true, r.loadDeployments(ctx, inv)
	})
	statusCmd := rolloutStatusCmd(r.App)
	if err == nil && !deployed {
		err = limit.timeoutError(fmt.Sprintf("revision %d of %s", r.Revision, r.App), statusCmd)
	}
	return deployed, cmdline.WithHint(err, backgroundHint(statusCmd))
}

func (r *deployResult) running() bool { return r.Rollout.Value.State == api.RolloutRunning }

// showEachNode reports whether there are few enough nodes to show each of them.
func (r *deployResult) showEachNode() bool { return r.Rollout.Value.Nodes <= maxDetailedNodes }

// singleNode reports whether the rollout amounts to one deployment, in which
// case the output does not mention rollouts or batches.
func (r *deployResult) singleNode() bool {
	rollout := r.Rollout.Value
	return rollout.Nodes == 1 && len(r.Items) == 1 && rollout.Counts[api.RolloutNodeOffline] == 0 &&
		rollout.State != api.RolloutPaused && rollout.State != api.RolloutRolledBack
}

// refresh waits until the rollout stops running or the next progress update is due,
// and reloads it. With many nodes, it loads the deployments only once the rollout
// has stopped.
func (r *deployResult) refresh(ctx context.Context, inv *invocation) error {
	rollout, err := inv.pollRollout(ctx, r.Rollout.Value.ID)
	if err != nil {
		return err
	}
	if !r.showEachNode() {
		r.Items = r.Items[:0]
	}
	if r.showEachNode() || rollout.Value.State != api.RolloutRunning {
		if err := r.loadDeployments(ctx, inv); err != nil {
			return err
		}
	}
	r.Rollout = rollout
	return nil
}

// loadDeployments updates r.Items from the app's newest deployments, keeping
// the latest attempt on each node.
func (r *deployResult) loadDeployments(ctx context.Context, inv *invocation) error {
	request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: pageReq, App: r.App}
	}
	// A retry or a rollback gives a node a second deployment.
	page, err := collect(ctx, inv, api.ListDeployments, request, "", min(2*r.Rollout.Value.Nodes, maxResultItems))
	if err != nil {
		return err
	}
	latest := map[string]withRawJSON[api.Deployment]{}
	for _, d := range slices.Backward(page.Items) {
		// Check the time too: a removed app of the same name may have used this revision number.
		if d.Value.Revision == r.Revision && !d.Value.CreatedAt.Before(r.Rollout.Value.CreatedAt) {
			latest[d.Value.NodeID] = d
		}
	}
	for _, d := range r.Items {
		if _, ok := latest[d.Value.NodeID]; ok {
			continue
		}
		if !d.Value.State.Settled() { // not on the page of newest deployments, so fetch it by ID
			if d, err = call(ctx, inv, api.GetDeployment, api.DeploymentRequest{ID: d.Value.ID}); err != nil {
				return err
			}
		}
		latest[d.Value.NodeID] = d
	}
	r.Items = slices.AppendSeq(r.Items[:0], maps.Values(latest))
	slices.SortFunc(r.Items, func(a, b withRawJSON[api.Deployment]) int {
		return cmp.Compare(deploymentNode(a.Value), deploymentNode(b.Value))
	})
	return nil
}

// printProgress reports what has changed on each node and in the rollout. With
// many nodes, it reports only the rollout.
func (r *deployResult) printProgress(ctx context.Context, inv *invocation) {
	if inv.json {
		return
	}
	if r.showEachNode() {
		for _, d := range values(r.Items) {
			inv.reportDeployment(ctx, d)
		}
	}
	if !r.singleNode() {
		inv.reportRollout(ctx, r.Rollout.Value)
	}
}

// reportDeployment reports a deployment's progress if it has changed.
func (inv *invocation) reportDeployment(ctx context.Context, d api.Deployment) {
	node, state := deploymentNode(d), string(d.State)
	if d.State.Settled() {
		inv.reportIfChanged(node, state, state+reasonSuffix(d.Message))
	} else if key, note := inv.describeNodeProblem(ctx, d.NodeID); note != "" {
		inv.reportIfChanged(node, state+key, state+note)
	} else if ctx.Err() == nil { // if the lookup was canceled, the node may still have a problem
		inv.printSteps(d)
	}
}

// printSteps reports the progress of a deployment that is waiting or starting. The
// agent's message lists a step for each service, of which only the new ones are
// printed.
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

// describeNodeProblem returns a deduplication key (see [invocation.reportIfChanged]) and
// a message suffix for a node that is not online, or whose agent cannot write its state
// to disk. Errors are ignored because the note is only informational.
func (inv *invocation) describeNodeProblem(ctx context.Context, id string) (key, text string) {
	n, err := call(withoutRetries(ctx), inv, api.GetNode, api.NodeRequest{Node: id})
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

// printResult prints the instances, or the rollout if there are many nodes. If
// the deploy succeeded, it adds the routes and a summary.
func (r *deployResult) printResult(ctx context.Context, inv *invocation) (err error) {
	inv.infof("")
	rollout, deployments := r.Rollout.Value, values(r.Items)
	if r.showEachNode() && len(deployments) > 0 {
		err = inv.printDeployments(deployments)
	} else {
		err = inv.printFields(rolloutFields(inv, rollout)...)
		inv.warn(slices.Concat(nodeWarnings(deployments), imageDifferences(deployments))...)
	}
	if err == nil && !r.singleNode() {
		err = inv.printRolloutProblems(ctx, rollout)
	}
	if err != nil || r.running() || r.resultError(waitLimit{}, "") != nil {
		return err
	}
	if err := inv.printRouteURLs(ctx, r.App); err != nil {
		return err
	}
	var names []string
	for _, d := range deployments {
		if deploySucceeded(d) {
			names = append(names, deploymentNode(d))
		}
	}
	nodes := fmt.Sprintf("%d of %s", rollout.Counts[api.RolloutNodeSucceeded], pluralize(rollout.Nodes, "node"))
	if r.showEachNode() && len(names) == rollout.Nodes {
		nodes = formatNodes(names, len(names))
	}
	restored := ""
	if r.RestoredRevision > 0 {
		restored = fmt.Sprintf(" (restored from revision %d)", r.RestoredRevision)
	}
	inv.infof("revision %d of %s%s is %s on %s", r.Revision, r.App, restored, describeOutcome(deployments), nodes)
	return nil
}

// resultError returns an error if the deploy failed or the wait timed out.
func (r *deployResult) resultError(limit waitLimit, statusCmd string) error {
	if r.singleNode() {
		d := r.Items[0].Value
		status := string(d.State)
		if d.State == api.DeploymentReplaced {
			status = cmp.Or(d.Message, status)
		}
		switch node := fmt.Sprintf("%s (%s)", deploymentNode(d), status); {
		case d.State.Settled() && !deploySucceeded(d):
			return cmdline.Failedf("revision %d of %s is not running on %s", r.Revision, r.App, node)
		case r.running():
			return limit.timeoutError(fmt.Sprintf("revision %d of %s on %s", r.Revision, r.App, node), statusCmd)
		}
	}
	return rolloutError(r.Rollout.Value, limit)
}

func deploymentNode(d api.Deployment) string { return cmp.Or(d.Node, d.NodeID) }
