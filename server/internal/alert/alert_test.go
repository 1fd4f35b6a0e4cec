package alert_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/alert"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// fixture is a fleet with the nodes a and b, one notification channel and no alert
// delays.
type fixture struct {
	*servertest.Fleet
	t           *testing.T
	a, b        *servertest.Agent
	online      []*servertest.Agent
	diskPercent int64 // percent used on node a; 0 means no measurement
}

func forEachBackend(t *testing.T, fn func(*testing.T, *fixture)) {
	t.Helper()
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t}
		labels := api.Labels{"role": "web"}
		f.a = f.JoinWith(t, api.CreateJoinTokenRequest{Name: "a", Labels: labels}, api.JoinRequest{})
		f.b = f.JoinWith(t, api.CreateJoinTokenRequest{Name: "b", Labels: labels}, api.JoinRequest{})
		f.online = []*servertest.Agent{f.a, f.b}
		f.must(f.Notifier.Put(t.Context(), api.PutAlertChannelRequest{Name: "ops", URL: "ntfy://ntfy.test/x"}))
		for _, kind := range []api.AlertKind{api.AlertNodeOffline, api.AlertAppUnhealthy, api.AlertDiskNearlyFull} {
			f.must(f.Alerts.UpdateRule(t.Context(), api.UpdateAlertRuleRequest{Kind: kind, DelayS: new(0)}))
		}
		f.expectNotifications()
		fn(t, f)
	})
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// tick advances the clock and runs the heartbeats and background jobs.
func (f *fixture) tick() {
	f.t.Helper()
	f.Clock.Advance(2 * alert.Interval)
	for _, a := range f.online {
		req := api.HeartbeatRequest{Hello: &api.Hello{Capabilities: api.Capabilities()}}
		if a == f.a && f.diskPercent > 0 {
			req.Metrics = &api.Metrics{Node: &api.NodeMetrics{DiskUsed: new(f.diskPercent*(512<<30)/100 + 1)}}
		}
		a.Heartbeat(f.t, req)
	}
	f.FlushAndSweep(f.t)
	f.must(nil, f.Controller.Reconcile(f.t.Context()))
	f.must(nil, f.Alerts.Evaluate(f.t.Context()))
}

// expectNotifications advances the clock by two minutes, then checks and removes
// the queued notifications.
func (f *fixture) expectNotifications(titles ...string) {
	f.t.Helper()
	for range 4 {
		f.tick()
	}
	var got []string
	f.must(nil, f.Store.View(f.t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT message FROM notifications ORDER BY seq`)
		if err != nil {
			return err
		}
		got, err = store.Collect(rows, func(row store.Scanner) (string, error) {
			var m notify.Message
			err := row.Scan(store.JSON(&m))
			return m.Title, err
		})
		return err
	}))
	if !slices.Equal(got, titles) {
		f.t.Fatalf("notifications = %q, want %q", got, titles)
	}
	f.Exec(f.t, `DELETE FROM notifications`)
}

func (f *fixture) list(state api.AlertState) []api.Alert {
	f.t.Helper()
	page, err := f.Alerts.List(f.t.Context(), api.ListAlertsRequest{State: state})
	f.must(nil, err)
	return page.Items
}

func (f *fixture) restart() { f.Reconfigure(func(*wiring.Config) {}) }

func (f *fixture) simulateRestore() {
	f.must(nil, f.Store.Update(f.t.Context(), func(tx *store.Tx) error {
		return errors.Join(fleetpause.Set(tx), controller.PauseAfterRestore(tx))
	}))
	f.restart()
}

// deploy deploys the app "shop" and has node a report the given outcome for the
// deploy command.
func (f *fixture) deploy(def api.AppDefinition, outcome api.Outcome) (deploymentID string) {
	f.t.Helper()
	res, err := f.Apps.Deploy(servertest.Admin(f.t), api.DeployAppRequest{App: "shop", AppDefinition: def})
	f.must(nil, err)
	f.a.Run(f.t, res.Items[0].CommandID, api.Result{Status: outcome, Output: json.RawMessage(
		`{"instances": [{"service": "shop", "replica": 1, "id": "c1", "runtime": "docker", "state": "running"}]}`)})
	return res.Items[0].ID
}

func onNodeA(image string) api.AppDefinition {
	return servertest.Definition(image, api.Placement{Node: "a"})
}

func TestClusterOffline(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.JoinCluster(t, "prod", 2).Heartbeat(t, api.HeartbeatRequest{})
		f.expectNotifications("Node prod is offline")
		if got := f.list(api.AlertFiring); len(got) != 1 || !strings.Contains(got[0].Remedy, "pod") {
			t.Errorf("firing alerts = %+v, want one that refers to the agent's pod", got)
		}
	})
}

func TestNodeOffline(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.online = nil
		f.expectNotifications("2 nodes are offline")
		f.restart()
		f.online = []*servertest.Agent{f.a}
		f.expectNotifications()
		if got := f.list(api.AlertFiring); len(got) != 1 || got[0].Summary != "Node b is offline" {
			t.Fatalf("firing alerts = %+v, want one for b", got)
		}
		before := f.Store.Stats().Updates
		f.must(nil, f.Alerts.Evaluate(t.Context()))
		if n := f.Store.Stats().Updates - before; n != 0 {
			t.Errorf("an evaluation without changes made %d writes", n)
		}
		f.must(f.Enroll.Revoke(servertest.Admin(t), api.RevokeNodeRequest{Node: "b"}))
		f.online = nil
		f.expectNotifications("Closed: 2 nodes are offline", "Node a is offline")
		if got := f.list(api.AlertResolved); len(got) != 1 || got[0].Resolution == "" {
			t.Fatalf("resolved alerts = %+v, want one with a resolution", got)
		}
		f.must(nil, f.Alerts.Prune(t.Context(), store.Retention{Age: time.Second, Rows: 10}))
		if got := f.list(""); len(got) != 1 || got[0].State != api.AlertFiring {
			t.Fatalf("alerts after pruning = %+v, want only the firing one", got)
		}
		f.must(f.Alerts.UpdateRule(t.Context(),
			api.UpdateAlertRuleRequest{Kind: api.AlertNodeOffline, Enabled: new(false)}))
		f.expectNotifications("Closed: Node a is offline")
	})
}

func TestStaleStateDoesNotFireAfterDowntime(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, restart := range []bool{true, false} { // false: the machine was suspended
			f.Exec(t, `UPDATE nodes SET online = FALSE WHERE name = 'a'`)
			f.Clock.Advance(time.Hour)
			if restart {
				f.restart()
			}
			f.online = nil
			f.tick()
			f.online = []*servertest.Agent{f.a, f.b}
			f.expectNotifications()
		}
	})
}

func TestDiskNearlyFull(t *testing.T) {
	forEachBackend(t, func(_ *testing.T, f *fixture) {
		f.diskPercent = 89
		f.expectNotifications()
		f.diskPercent = 90
		f.expectNotifications("Disk is nearly full on a (90% used)")
		f.diskPercent = 85
		f.expectNotifications()
		f.diskPercent = 0
		f.restart()
		f.expectNotifications()
		f.diskPercent = 84
		f.expectNotifications("Resolved: Disk is nearly full on a")
	})
}

func TestMissingDiskSamplesDoNotResetAlertDelay(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.Alerts.UpdateRule(t.Context(),
			api.UpdateAlertRuleRequest{Kind: api.AlertDiskNearlyFull, DelayS: new(90)}))
		for _, f.diskPercent = range []int64{95, 0, 0, 95, 0} {
			f.tick()
		}
		f.expectNotifications("Disk is nearly full on a (95% used)")
	})
}

func TestAppUnhealthy(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.deploy(onNodeA("shop:1"), api.OutcomeSucceeded)
		f.expectNotifications()
		report := func(state api.DeploymentState) {
			f.must(f.Apps.Report(f.a.Context(t.Context()), api.Report{
				AsOf: new(f.Clock.Now()),
				Deployments: []api.DeploymentReport{{
					DeploymentID: id, State: state, Message: "text from the node",
					Instances: []api.Instance{
						{Service: "invented", Replica: 1, State: api.InstanceFailed},
						{Service: "shop", Replica: 1, State: api.InstanceFailed},
					},
				}},
			}))
		}
		report(api.DeploymentDegraded)
		f.simulateRestore()
		f.expectNotifications()
		report(api.DeploymentDegraded)
		f.expectNotifications("App shop is unhealthy on a (service shop)")
		report(api.DeploymentUnknown)
		f.expectNotifications()
		report(api.DeploymentRunning)
		f.online = f.online[1:]
		f.expectNotifications("Node a is offline")
		f.online = append(f.online, f.a)
		f.expectNotifications("Resolved: App shop is unhealthy on a", "Resolved: Node a is offline")

		report(api.DeploymentUnknown) // Docker is down
		f.expectNotifications("App shop is unhealthy on a (state unknown)")
		report(api.DeploymentRunning)
		f.expectNotifications("Resolved: App shop is unhealthy on a")
	})
}

func TestRolloutFailed(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const (
			failed     = "Rollout of shop revision 1 failed: the update failed on every node"
			rolledBack = "Rollout of shop revision 3 failed and triggered a rollback to revision 2"
			paused     = "Rollout of shop revision 4 is paused: the canary failed"
		)
		f.deploy(onNodeA("shop:1"), api.OutcomeFailed)
		f.expectNotifications(failed)
		f.deploy(onNodeA("shop:2"), api.OutcomeSucceeded)
		f.expectNotifications("Resolved: " + failed)

		def := servertest.Definition("shop:3", api.Placement{Labels: api.Labels{"role": "web"}})
		def.Rollout.OnFailure = api.OnFailureRollback
		f.deploy(def, api.OutcomeFailed)
		f.expectNotifications(rolledBack)

		def.Image, def.Rollout.OnFailure = "shop:4", api.OnFailurePause
		f.deploy(def, api.OutcomeFailed)
		f.expectNotifications("Closed: "+rolledBack, paused)
		f.must(f.Controller.CancelRollout(servertest.Admin(t), api.ChangeRolloutRequest{Rollout: "shop"}))
		f.expectNotifications("Closed: " + paused)

		def.Image = "shop:5"
		f.deploy(def, api.OutcomeSucceeded)
		f.must(f.Controller.PauseRollout(servertest.Admin(t), api.ChangeRolloutRequest{Rollout: "shop"}))
		f.expectNotifications()
	})
}

func TestRolloutAlertAfterRestoreWaitsForFleetResume(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploy(onNodeA("shop:1"), api.OutcomeFailed)
		f.must(nil, f.Controller.Reconcile(t.Context()))
		f.simulateRestore()
		f.expectNotifications()
		f.must(f.Controller.ResumeFleet(servertest.Admin(t), api.ResumeFleetRequest{}))
		f.expectNotifications("Rollout of shop revision 1 failed: the update failed on every node")
	})
}
