package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// fixture is a server with agent versions 1.0.0, 2.0.0 and 3.0.0 for linux/amd64, and
// nodes that run 1.0.0. Its methods take lists of nodes as space-separated names.
type fixture struct {
	*servertest.Fleet
	t      *testing.T
	ctx    context.Context
	agents map[string]*agent
}

// agent simulates a node's agent.
type agent struct {
	*servertest.Agent
	version  string
	protocol int
	hello    api.Hello // system information, sent with each heartbeat
	offline  bool
}

var oneByOne = api.RolloutPolicy{MaxParallel: "1", MinHealthyS: new(0)}

func forEachBackend(t *testing.T, nodes string, test func(*fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { test(newFixture(t, fleet, nodes)) })
}

func newFixture(t *testing.T, fleet *servertest.Fleet, nodes string) *fixture {
	f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t), agents: map[string]*agent{}}
	// Long intervals let tests advance the clock by hours in a few steps.
	f.Reconfigure(func(c *wiring.Config) { c.HeartbeatInterval = 2 * time.Minute })
	for _, version := range []string{"1.0.0", "2.0.0", "3.0.0"} {
		f.AddRelease(t, version, "amd64")
	}
	for name := range strings.FieldsSeq(nodes) {
		f.join(name, api.JoinRequest{})
	}
	f.tick()
	return f
}

func (f *fixture) join(name string, req api.JoinRequest) *agent {
	token := api.CreateJoinTokenRequest{Name: name, Labels: api.Labels{"name": name}}
	f.agents[name] = &agent{
		Agent: f.JoinWith(f.t, token, req), version: "1.0.0", protocol: api.Protocol,
		hello: api.Hello{OS: "linux", Arch: "amd64", Capabilities: api.Capabilities()},
	}
	return f.agents[name]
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

func (f *fixture) caller(name string) context.Context {
	a := f.agents[name]
	return auth.WithCaller(f.t.Context(),
		auth.Caller{Node: a.ID, Protocol: a.protocol, Version: a.version, Session: a.Session})
}

// heartbeat sends a node's heartbeat and returns its cursors: counters that change
// when the agent has something new to fetch.
func (f *fixture) heartbeat(name string) api.Cursors {
	f.t.Helper()
	res, err := f.Heartbeats.Heartbeat(f.caller(name), api.HeartbeatRequest{Hello: new(f.agents[name].hello)})
	f.check(err)
	return res.Cursors
}

// tick sends heartbeats from the online nodes and runs the background jobs.
func (f *fixture) tick() {
	f.t.Helper()
	for name, a := range f.agents {
		if !a.offline {
			f.heartbeat(name)
		}
	}
	f.FlushAndSweep(f.t)
	f.check(errors.Join(f.Upgrades.Sweep(f.ctx), f.Controller.Reconcile(f.ctx), f.Upgrades.Sweep(f.ctx)))
}

// elapse advances the clock by d, calling tick often enough that nodes stay online.
func (f *fixture) elapse(d time.Duration) {
	f.t.Helper()
	for step := f.Presence.OfflineAfter() - time.Second; d > 0; d -= step {
		f.Clock.Advance(min(d, step))
		f.tick()
	}
}

// disconnect stops the heartbeats of nodes and waits until they are offline.
func (f *fixture) disconnect(nodes string) {
	for name := range strings.FieldsSeq(nodes) {
		f.agents[name].offline = true
	}
	f.elapse(f.Presence.OfflineAfter())
}

func (f *fixture) reconnect(name string) {
	f.agents[name].offline = false
	f.tick()
}

func (f *fixture) restart() { f.Reconfigure(func(*wiring.Config) {}) }

// restore marks the current database as restored from a backup.
func (f *fixture) restore() {
	f.Clock.Advance(time.Second)
	f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error {
		return errors.Join(fleetpause.Set(tx), controller.PauseAfterRestore(tx))
	}))
	f.restart()
}

func upgradeRequest(version, nodes string) api.UpgradeAgentsRequest {
	return api.UpgradeAgentsRequest{
		Version: version, Rollout: oneByOne,
		NodeSelector: api.NodeSelector{Nodes: strings.Fields(nodes), AllNodes: nodes == ""},
	}
}

// upgrade starts an upgrade of the given nodes, or of all, and returns its ID.
func (f *fixture) upgrade(version, nodes string) string {
	f.t.Helper()
	res, err := f.Upgrades.Upgrade(f.ctx, upgradeRequest(version, nodes))
	f.check(err)
	if res.Rollout == nil {
		f.t.Fatalf("Upgrade() = %+v, want a rollout", res)
	}
	return res.Rollout.ID
}

func (f *fixture) fetch(name string) (document api.UpgradeDocument) {
	f.t.Helper()
	e, err := f.Upgrades.Fetch(f.caller(name), api.DocumentRequest{})
	f.check(err)
	f.agents[name].OpenEnvelope(f.t, seal.TagUpgrade, e, &document)
	return document
}

// beginUpgrade fetches a node's upgrade request, checks that it is for version, and
// returns the request's ID.
func (f *fixture) beginUpgrade(name, version string) string {
	f.t.Helper()
	desired := f.fetch(name).Desired
	if desired == nil || desired.Version != version {
		f.t.Fatalf("desired version of %s = %+v, want %s", name, desired, version)
	}
	return desired.ID
}

func (f *fixture) wantNoRequest(name string) {
	f.t.Helper()
	if desired := f.fetch(name).Desired; desired != nil {
		f.t.Fatalf("desired version of %s = %+v, want none", name, desired)
	}
}

func (f *fixture) report(name, id string, state api.UpgradeState, message string) {
	f.t.Helper()
	f.must(f.Upgrades.Report(f.caller(name),
		api.UpgradeReport{ID: id, State: state, RunningVersion: f.agents[name].version, Message: message}))
	f.tick()
}

// completeUpgrade is like beginUpgrade, but also switches the node to version and
// reports success.
func (f *fixture) completeUpgrade(name, version string) (id string) {
	f.t.Helper()
	id = f.beginUpgrade(name, version)
	f.agents[name].version = version
	f.report(name, id, api.UpgradeSucceeded, "")
	return id
}

func (f *fixture) rolloutNodes(id string) []api.RolloutNode {
	f.t.Helper()
	page, err := f.Controller.ListRolloutNodes(f.ctx, api.ListRolloutNodesRequest{Rollout: id})
	f.check(err)
	slices.SortFunc(page.Items, func(a, b api.RolloutNode) int { return strings.Compare(a.Node, b.Node) })
	return page.Items
}

// wantRollout checks the state of a rollout and its nodes. want has the form
// "STATE NODE=STATE...", such as "running a=updating b=pending".
func (f *fixture) wantRollout(id, want string) {
	f.t.Helper()
	r, err := f.Controller.GetRollout(f.ctx, api.RolloutRequest{Rollout: id})
	f.check(err)
	got := string(r.State)
	for _, n := range f.rolloutNodes(id) {
		got += fmt.Sprintf(" %s=%s", n.Node, n.State)
	}
	if got != want {
		f.t.Fatalf("rollout = %q (%s), want %q", got, r.Message, want)
	}
}

func (f *fixture) wantUpgrade(name string, state api.UpgradeState, message string) {
	f.t.Helper()
	if u := f.Node(f.t, name).Upgrade; u == nil || u.State != state || !strings.Contains(u.Message, message) {
		f.t.Fatalf("upgrade of %s = %+v, want %s with %q", name, u, state, message)
	}
}

func resumeRequest(id string) api.ResumeRolloutRequest {
	return api.ResumeRolloutRequest{ChangeRolloutRequest: api.ChangeRolloutRequest{Rollout: id}}
}
