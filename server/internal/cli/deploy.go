package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func deployCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "deploy",
		Usage: "Deploy an app's current spec as a new revision",
		Description: `By default, wait and exit with 0 only when the new revision is running on all of the
app's nodes. A node where it fails keeps the previous revision. After a timeout
(exit code 8), the deployment continues in the background.`,
		ArgsUsage: "APP",
		Flags:     waitFlags(2 * time.Minute),
		Action:    apiAction(deploy),
	}
}

// rollout is [api.DeployAppResponse] with the original JSON of each item
// preserved.
type rollout struct {
	Revision int64                         `json:"revision"`
	Items    []withRawJSON[api.Deployment] `json:"items"`
}

func deploy(ctx context.Context, inv *invocation) error {
	return runRollout(ctx, inv, func(w api.WriteOptions, app string) (withRawJSON[rollout], error) {
		e := api.Endpoint[api.ChangeAppRequest, rollout](api.DeployApp)
		return call(ctx, inv, e, api.ChangeAppRequest{WriteOptions: w, App: app})
	})
}

// runRollout calls start to create a revision, waits for its deployments and
// prints the result.
func runRollout(
	ctx context.Context, inv *invocation, start func(w api.WriteOptions, app string) (withRawJSON[rollout], error),
) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	res, err := start(writeOptions(limit.initial()), app)
	statusCmd := "beckon deployment list --app " + app
	if err != nil {
		return withInterruptHint(ctx, err, statusCmd)
	}
	r := res.Value
	if limit.timeout > 0 && !r.settled() {
		inv.infof("%s: revision %d", app, r.Revision)
		r.printProgress(ctx, inv)
		_, err = inv.poll(ctx, limit, func(ctx context.Context) (bool, error) { return r.refresh(ctx, inv, app) })
	}
	if err != nil {
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	}
	if err := inv.print(r, func() error { return r.printTable(inv) }); err != nil {
		return err
	}
	return r.resultError(inv, limit, app, backgroundHint(statusCmd))
}

func (r *rollout) settled() bool {
	for _, d := range r.Items {
		if !d.Value.State.Settled() {
			return false
		}
	}
	return true
}

// refresh reloads the unsettled deployments and reports whether all have
// settled.
func (r *rollout) refresh(ctx context.Context, inv *invocation, app string) (bool, error) {
	request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: pageReq, App: app}
	}
	page, err := collect(ctx, inv, api.ListDeployments, request, "", len(r.Items))
	if err != nil {
		return false, err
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
			if next, err = call(ctx, inv, api.GetDeployment, api.DeploymentRequest{ID: d.Value.ID}); err != nil {
				return false, err
			}
		}
		r.Items[i] = next
	}
	r.printProgress(ctx, inv)
	return r.settled(), nil
}

// maxPresenceLookups limits the node requests made per progress update.
const maxPresenceLookups = 10

// printProgress reports state changes and points out nodes that cannot proceed.
func (r *rollout) printProgress(ctx context.Context, inv *invocation) {
	lookups := 0
	for _, d := range r.Items {
		switch s := d.Value.State; {
		case s == api.DeploymentRunning:
			inv.progress(deploymentNode(d.Value), string(s),
				strings.TrimSuffix("running at "+publishedAddress(d.Value), " at "))
		case s.Settled():
			reportDeployment(inv, d.Value)
		case lookups < maxPresenceLookups && !inv.json:
			lookups++
			if key, suffix := inv.nodeNote(ctx, d.Value.NodeID); ctx.Err() == nil { // skip a canceled lookup
				inv.progress(deploymentNode(d.Value), string(s)+key, string(s)+suffix)
			}
		}
	}
}

// reportDeployment reports a deployment's state and message.
func reportDeployment(inv *invocation, d api.Deployment) {
	inv.progress(deploymentNode(d), string(d.State), string(d.State)+reasonSuffix(d.Message))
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

func (r *rollout) printTable(inv *invocation) error {
	var rows [][]string
	for _, d := range r.Items {
		rows = append(rows, []string{
			deploymentNode(d.Value), string(d.Value.State), formatNonzero(r.Revision),
			publishedAddress(d.Value), d.Value.ID,
		})
	}
	return inv.printTable("NODE | STATE | REVISION | ADDRESS | DEPLOYMENT", rows)
}

// resultError returns an error if a deployment failed or the wait timed out. A
// failure takes precedence.
func (r *rollout) resultError(inv *invocation, limit waitLimit, app, hint string) error {
	var failed, pending []string
	for _, d := range r.Items {
		switch s := d.Value.State; {
		case !s.Settled():
			pending = append(pending, fmt.Sprintf("%s (%s)", deploymentNode(d.Value), s))
		case s != api.DeploymentRunning:
			reportDeployment(inv, d.Value)
			failed = append(failed, fmt.Sprintf("%s (%s)", deploymentNode(d.Value), s))
		}
	}
	switch {
	case len(failed) > 0:
		return cmdline.Failedf("revision %d of %s is not running on %s", r.Revision, app, strings.Join(failed, ", "))
	case len(pending) > 0 && limit.timeout > 0:
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for revision %d of %s on %s",
			cmdline.TrimDuration(limit.timeout.String()), r.Revision, app, strings.Join(pending, ", ")), hint)
	}
	return nil
}

func deploymentNode(d api.Deployment) string { return cmp.Or(d.Node, d.NodeID) }
