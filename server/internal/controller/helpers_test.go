package controller_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// fixture is a server whose nodes have the label site=a. Its methods act on the app
// "web", and take lists of node names as space-separated strings.
type fixture struct {
	*servertest.Fleet
	t       *testing.T
	ctx     context.Context
	agents  map[string]*servertest.Agent
	offline string      // nodes that send no heartbeats
	service api.Service // the app's only service
}

const rescheduleAfter = 2 * time.Minute

var (
	siteA          = api.Placement{Labels: api.Labels{"site": "a"}}
	oneNodeAtSiteA = api.Placement{Labels: siteA.Labels, Count: 1}
	atOnce         = api.RolloutPolicy{Canary: new(0), MaxParallel: "100%", MinHealthyS: new(0)}
	oneByOne       = api.RolloutPolicy{Canary: new(1), MaxParallel: "1", MinHealthyS: new(0)}
	latestRollout  = api.ChangeRolloutRequest{Rollout: "web"}
	instances      = []api.Instance{
		{Service: "web", Replica: 1, ID: "c1", Runtime: "docker", State: api.InstanceRunning},
	}
)

func newFixture(t *testing.T, fleet *servertest.Fleet, nodes string) *fixture {
	f := &fixture{
		Fleet: fleet, t: t, ctx: servertest.Admin(t), agents: map[string]*servertest.Agent{},
		service: api.Service{Image: "web"},
	}
	f.restart()
	f.join(nodes)
	return f
}

func forEachBackend(t *testing.T, nodes string, test func(*fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { test(newFixture(t, fleet, nodes)) })
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	f.check(err)
}

func (f *fixture) wantContains(name string, got any, want string) {
	f.t.Helper()
	if text := fmt.Sprintf("%+v", got); !strings.Contains(text, want) {
		f.t.Errorf("%s = %s, want it to contain %q", name, text, want)
	}
}

// restart discards the server's in-memory state.
func (f *fixture) restart() {
	f.Reconfigure(func(c *wiring.Config) { c.RescheduleAfter = rescheduleAfter })
}

// restore marks the current database as restored from a backup.
func (f *fixture) restore() {
	f.Clock.Advance(time.Second)
	f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error {
		return errors.Join(fleetpause.Set(tx), controller.PauseAfterRestore(tx))
	}))
}

func (f *fixture) join(nodes string) {
	for name := range strings.FieldsSeq(nodes) {
		token := api.CreateJoinTokenRequest{Name: name, Labels: siteA.Labels}
		f.agents[name] = f.JoinWith(f.t, token, api.JoinRequest{})
	}
	f.heartbeat()
}

func (f *fixture) heartbeat() {
	for name, a := range f.agents {
		if !strings.Contains(f.offline, name) {
			a.Heartbeat(f.t, api.HeartbeatRequest{})
		}
	}
	f.FlushAndSweep(f.t)
}

// elapse lets time pass while the server runs and online nodes send heartbeats.
func (f *fixture) elapse(d time.Duration) {
	for step := servertest.OfflineAfter - time.Second; d > 0; d -= step {
		f.Clock.Advance(min(d, step))
		f.heartbeat()
	}
}

// setOffline takes exactly the given nodes offline.
func (f *fixture) setOffline(nodes string) {
	f.offline = nodes
	f.elapse(servertest.OfflineAfter)
}

func (f *fixture) setNode(name, column string, value any) {
	f.Exec(f.t, `UPDATE nodes SET `+column+` = $2 WHERE name = $1`, name, value)
}

func (f *fixture) definition(p api.Placement, policy api.RolloutPolicy) api.AppDefinition {
	spec := api.AppSpec{Services: map[string]api.Service{"web": f.service}}
	return api.AppDefinition{Spec: &spec, Placement: p, Rollout: policy}
}

func (f *fixture) deploy(p api.Placement, policy api.RolloutPolicy) api.DeployAppResponse {
	f.t.Helper()
	res, err := f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "web", AppDefinition: f.definition(p, policy)})
	f.check(err)
	return res
}

// deployAndSucceed deploys the app and lets the rollout succeed on every node.
func (f *fixture) deployAndSucceed(p api.Placement) {
	f.t.Helper()
	for _, d := range f.deploy(p, atOnce).Items {
		f.succeed(d.Node)
	}
	f.wantRollout(api.RolloutCompleted, "")
}

type unfinishedCommand struct {
	id, node, kind, raw string
	payload             api.DeployPayload
}

// commands returns the unfinished commands of a node, or of all nodes.
func (f *fixture) commands(node string) (open []unfinishedCommand) {
	f.check(f.Store.View(f.ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT c.id, n.name, c.kind, c.payload, c.payload FROM commands c JOIN nodes n ON n.id = c.node_id
			WHERE c.ended_at = 0 AND $1 IN ('', n.name) ORDER BY n.name, c.seq`, node)
		if err == nil {
			open, err = store.Collect(rows, func(row store.Scanner) (c unfinishedCommand, err error) {
				err = row.Scan(&c.id, &c.node, &c.kind, &c.raw, store.JSON(&c.payload))
				return c, err
			})
		}
		return err
	}))
	return open
}

func (f *fixture) reconcile() {
	f.t.Helper()
	f.check(errors.Join(f.Controller.Reconcile(f.t.Context()), f.Controller.Reconcile(f.t.Context())))
}

// wantCommands reconciles, and checks the unfinished commands. They are written as
// NODE:REVISION for a deploy and as NODE:KIND otherwise.
func (f *fixture) wantCommands(want string) {
	f.t.Helper()
	f.reconcile()
	var got []string
	for _, c := range f.commands("") {
		if c.kind == "deploy" {
			c.kind = fmt.Sprint(c.payload.Revision)
		}
		got = append(got, c.node+":"+c.kind)
	}
	if strings.Join(got, " ") != want {
		f.t.Fatalf("unfinished commands = %v, want [%s]", got, want)
	}
}

// completeCommands checks the unfinished commands as wantCommands does, and then
// reports success for each of them.
func (f *fixture) completeCommands(want string) {
	f.t.Helper()
	f.wantCommands(want)
	for _, c := range f.commands("") {
		f.succeed(c.node)
	}
}

func (f *fixture) ack(node string) api.CommandSecrets {
	return f.agents[node].AckSecrets(f.t, f.commands(node)[0].id)
}

// succeed reports success for a node's oldest unfinished command. The result has a
// different image ID for each revision.
func (f *fixture) succeed(node string) {
	c := f.commands(node)[0]
	output, err := json.Marshal(api.DeployResult{
		Instances: instances, Images: map[string]api.NodeImage{"web": {ID: imageID(c.payload.Revision)}},
	})
	f.check(err)
	f.agents[node].Run(f.t, c.id, api.Result{Status: api.OutcomeSucceeded, Output: output})
}

func imageID(revision int64) string { return fmt.Sprintf("sha256:%064d", revision) }

func (f *fixture) fail(node string) {
	f.agents[node].Run(f.t, f.commands(node)[0].id, api.Result{Status: api.OutcomeFailed, Error: "no such image"})
}

func (f *fixture) report(node string, r api.Report) {
	f.t.Helper()
	f.must(f.Apps.Report(f.agents[node].Context(f.t.Context()), r))
}

// reportState reports the state of a node's newest deployment.
func (f *fixture) reportState(node string, state api.DeploymentState) {
	page, err := f.Apps.ListDeployments(f.ctx, api.ListDeploymentsRequest{Node: node})
	f.check(err)
	f.report(node, api.Report{Deployments: []api.DeploymentReport{{DeploymentID: page.Items[0].ID, State: state}}})
}

func (f *fixture) wantRollout(state api.RolloutState, text string) api.Rollout {
	f.t.Helper()
	f.reconcile()
	r, err := f.Controller.GetRollout(f.ctx, api.RolloutRequest{Rollout: "web"})
	if err != nil || r.State != state {
		f.t.Fatalf("GetRollout() = %+v, %v; want %s", r, err, state)
	}
	f.wantContains("rollout", r, text)
	return r
}

func (f *fixture) resume(skipFailed bool) (api.Rollout, error) {
	return f.Controller.ResumeRollout(f.ctx,
		api.ResumeRolloutRequest{ChangeRolloutRequest: latestRollout, SkipFailed: skipFailed})
}

func (f *fixture) wantStatus(text string) {
	f.t.Helper()
	a, err := f.Apps.Get(f.ctx, api.AppRequest{App: "web"})
	f.check(err)
	f.wantContains("status", a.Status, text)
}

func (f *fixture) wantNodeApps(node, text string) {
	f.t.Helper()
	page, err := f.Controller.ListNodeApps(f.ctx, api.ListNodeAppsRequest{Node: node})
	f.check(err)
	f.wantContains("apps on "+node, page.Items, text)
}
