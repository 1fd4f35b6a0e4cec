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
		Action:    verb(deploy),
	}
}

// rollout is [api.DeployAppResponse] with the original JSON of each item
// preserved.
type rollout struct {
	Revision int64                      `json:"revision"`
	Items    []document[api.Deployment] `json:"items"`
}

func deploy(ctx context.Context, op *operator) error {
	return rollOut(ctx, op, func(w api.WriteOptions, app string) (document[rollout], error) {
		e := api.Endpoint[api.ChangeAppRequest, rollout](api.DeployApp)
		return call(ctx, op, e, api.ChangeAppRequest{WriteOptions: w, App: app})
	})
}

// runRollout calls start to create a revision, waits for its deployments and
// prints the result.
func rollOut(ctx context.Context, op *operator, begin func(w api.WriteOptions, app string) (document[rollout], error)) error {
	app, err := op.subject()
	if err != nil {
		return err
	}
	p, err := op.patience()
	if err != nil {
		return err
	}
	res, err := begin(write(p.first()), app)
	see := "beckon deployment list --app " + app
	if err != nil {
		return cutOff(ctx, err, see)
	}
	r := res.Value
	if p.timeout > 0 && !r.settled() {
		op.tell("%s: revision %d", app, r.Revision)
		r.show(ctx, op)
		_, err = op.await(ctx, p, func(ctx context.Context) (bool, error) { return r.look(ctx, op, app) })
	}
	if err != nil {
		return cmdline.WithHint(err, goesOn(see))
	}
	if err := op.print(r, func() error { return r.table(op) }); err != nil {
		return err
	}
	return r.verdict(op, p, app, goesOn(see))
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
func (r *rollout) look(ctx context.Context, op *operator, app string) (bool, error) {
	request := func(at api.PageRequest) api.ListDeploymentsRequest {
		return api.ListDeploymentsRequest{PageRequest: at, App: app}
	}
	page, err := collect(ctx, op, api.ListDeployments, request, "", len(r.Items))
	if err != nil {
		return false, err
	}
	now := map[string]document[api.Deployment]{}
	for _, d := range page.Items {
		now[d.Value.ID] = d
	}
	for i, d := range r.Items {
		if d.Value.State.Settled() {
			continue
		}
		next, ok := now[d.Value.ID]
		if !ok { // a newer revision pushed it off the page
			if next, err = call(ctx, op, api.GetDeployment, api.DeploymentRequest{ID: d.Value.ID}); err != nil {
				return false, err
			}
		}
		r.Items[i] = next
	}
	r.show(ctx, op)
	return r.settled(), nil
}

// maxPresenceLookups limits the node requests made per progress update.
const mostAsked = 10

// printProgress reports state changes and points out nodes that are not online.
func (r *rollout) show(ctx context.Context, op *operator) {
	asked := 0
	for _, d := range r.Items {
		switch s := d.Value.State; {
		case s == api.DeploymentRunning:
			op.progress(nodeName(d.Value), string(s), strings.TrimSuffix("running at "+address(d.Value), " at "))
		case s.Settled():
			standing(op, d.Value)
		case asked < mostAsked && !op.json:
			asked++
			if key, absence := op.absence(ctx, d.Value.NodeID); ctx.Err() == nil { // skip a canceled lookup
				op.progress(nodeName(d.Value), string(s)+key, string(s)+absence)
			}
		}
	}
}

// reportDeployment reports a deployment's state and message.
func standing(op *operator, d api.Deployment) {
	op.progress(nodeName(d), string(d.State), string(d.State)+because(d.Message))
}

// presenceNote returns a progress key and message suffix for a node that is not
// online. Errors are ignored because the note is only informational.
func (op *operator) absence(ctx context.Context, id string) (key, text string) {
	n, err := call(ctx, op, api.GetNode, api.NodeRequest{Node: id})
	switch presence := n.Value.Presence; {
	case err != nil || presence == api.Online:
		return "", ""
	case presence == api.PresenceUnknown:
		return string(presence), "; node presence is unknown"
	default:
		return string(presence), fmt.Sprintf("; node is %s, last seen %s", presence, op.ago(n.Value.LastSeenAt))
	}
}

func (r *rollout) table(op *operator) error {
	var rows [][]string
	for _, d := range r.Items {
		rows = append(rows, []string{nodeName(d.Value), string(d.Value.State), number(r.Revision), address(d.Value), d.Value.ID})
	}
	return op.table("NODE | STATE | REVISION | ADDRESS | DEPLOYMENT", rows)
}

// resultError returns an error if a deployment failed or the wait timed out. A
// failure takes precedence.
func (r *rollout) verdict(op *operator, p patience, app, hint string) error {
	var bad, open []string
	for _, d := range r.Items {
		switch s := d.Value.State; {
		case !s.Settled():
			open = append(open, fmt.Sprintf("%s (%s)", nodeName(d.Value), s))
		case s != api.DeploymentRunning:
			standing(op, d.Value)
			bad = append(bad, fmt.Sprintf("%s (%s)", nodeName(d.Value), s))
		}
	}
	switch {
	case len(bad) > 0:
		return cmdline.Failedf("revision %d of %s is not running on %s", r.Revision, app, strings.Join(bad, ", "))
	case len(open) > 0 && p.timeout > 0:
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for revision %d of %s on %s",
			cmdline.TrimDuration(p.timeout.String()), r.Revision, app, strings.Join(open, ", ")), hint)
	}
	return nil
}

func nodeName(d api.Deployment) string { return cmp.Or(d.Node, d.NodeID) }
