package upgrade_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestUpgradeProceedsInBatches(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		t := f.t
		if cursor := f.heartbeat("a").Upgrade; cursor != nil {
			t.Errorf("cursor before any upgrade = %d, want none", *cursor)
		}
		req := upgradeRequest("v2.0.0", "")
		req.Rollout, req.DryRun = api.RolloutPolicy{MaxParallel: "2"}, true
		res, err := f.Upgrades.Upgrade(f.ctx, req)
		if err != nil || res.Upgrading != 3 || f.Count(t, `FROM rollouts`) != 0 {
			t.Fatalf("dry run = %+v, %v; want 3 nodes and no rollout", res, err)
		}
		req.DryRun = false
		res, err = f.Upgrades.Upgrade(f.ctx, req)
		f.check(err)
		id := res.Rollout.ID
		if r := res.Rollout; r.Kind != api.RolloutOfAgent || r.AgentVersion != "2.0.0" || r.App != "" {
			t.Errorf("rollout = %+v, want a rollout of agent 2.0.0", r)
		}
		f.wantNoRequest("b")
		document := f.fetch("a")
		if cursor := f.heartbeat("a").Upgrade; cursor == nil || *cursor != document.Cursor {
			t.Errorf("cursor = %v, want %d", cursor, document.Cursor)
		}
		f.wantContains("binaries", document.Desired.Binaries, "OS:linux Arch:amd64 SHA256:")

		// A heartbeat from the new version does not complete the upgrade, because the
		// version is still in its trial period.
		f.agents["a"].version = "2.0.0"
		f.report("a", document.Desired.ID, api.UpgradeTrial, "first start")
		f.elapse(time.Minute)
		f.wantRollout(id, "running a=updating b=pending c=pending")
		f.wantContains("nodes", f.rolloutNodes(id), "DeploymentID: Message:trial: first start")

		f.completeUpgrade("a", "2.0.0")
		f.wantNoRequest("a")
		f.wantRollout(id, "running a=succeeded b=pending c=pending")
		f.elapse(10 * time.Second)
		f.wantRollout(id, "running a=succeeded b=updating c=updating")
		f.completeUpgrade("b", "2.0.0")
		f.completeUpgrade("c", "2.0.0")
		f.wantRollout(id, "completed a=succeeded b=succeeded c=succeeded")
		f.wantContains("events", f.EventKinds(t, id), "[rollout_started upgrade_requested upgrade_succeeded ")

		res, err = f.Upgrades.Upgrade(f.ctx, req)
		if err != nil || res.UpToDate != 3 || res.Rollout != nil {
			t.Errorf("second upgrade = %+v, %v; want 3 nodes up to date", res, err)
		}
	})
}

func TestFailurePausesAndResumeRetries(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		id := f.upgrade("2.0.0", "")
		first := f.beginUpgrade("a", "2.0.0")
		f.report("a", first, api.UpgradeRolledBack, "exit status 1")
		f.wantRollout(id, "paused a=failed b=pending")
		f.wantContains("nodes", f.rolloutNodes(id), "rolled back: exit status 1")
		f.wantNoRequest("a")
		f.wantNoRequest("b")
		if f.Count(f.t, `FROM audit WHERE target = $1`, id) != 1 {
			f.t.Error("the automatic pause has no audit entry")
		}
		f.elapse(10 * time.Minute) // a server raises no alerts just after it starts
		alerts := func() []api.Alert {
			for range 3 {
				f.check(f.Alerts.Evaluate(f.ctx))
				f.elapse(time.Minute)
			}
			page, err := f.Alerts.List(f.ctx, api.ListAlertsRequest{})
			f.check(err)
			return page.Items
		}
		f.wantContains("alerts", alerts(), "firing Summary:Rollout of agent 2.0.0 is paused: the canary failed")

		f.must(f.Controller.ResumeRollout(f.ctx, resumeRequest(id)))
		if f.beginUpgrade("a", "2.0.0") == first {
			f.t.Fatal("the retry has the ID of the failed request")
		}
		f.report("a", first, api.UpgradeRolledBack, "repeated report")
		f.wantRollout(id, "running a=updating b=pending")
		f.completeUpgrade("a", "2.0.0")
		f.completeUpgrade("b", "2.0.0")
		f.wantRollout(id, "completed a=succeeded b=succeeded")
		f.wantContains("alerts", alerts(), "State:resolved")
	})
}

func TestUpgradeToRunningVersionClearsFailure(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		for name, state := range map[string]api.UpgradeState{"a": api.UpgradeRolledBack, "b": api.UpgradeFailed} {
			id := f.upgrade("2.0.0", name)
			f.report(name, f.beginUpgrade(name, "2.0.0"), state, "exit status 1")
			req := upgradeRequest("1.0.0", name)
			req.DryRun = true
			f.must(f.Upgrades.Upgrade(f.ctx, req))
			f.wantUpgrade(name, state, "exit status 1")

			res, err := f.Upgrades.Upgrade(f.ctx, upgradeRequest("1.0.0", name))
			if u := f.Node(f.t, name).Upgrade; err != nil || res.UpToDate != 1 || u != nil {
				f.t.Errorf("Upgrade() = %+v, %v and left %+v; want an up-to-date node without an upgrade", res, err, u)
			}
			f.wantRollout(id, "failed "+name+"=failed")
		}
	})
}

func TestInvalidAndDelayedUpgradeReports(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		id := f.upgrade("2.0.0", "a b")
		requestID := f.beginUpgrade("a", "2.0.0")
		f.report("c", requestID, api.UpgradeFailed, "another node's request")
		f.report("a", requestID, "unknown", "")
		f.wantUpgrade("a", api.UpgradePending, "")

		f.report("a", requestID, api.UpgradeSucceeded, "")
		f.wantUpgrade("a", api.UpgradeFailed, `runs version "1.0.0"`)

		f.must(f.Controller.ResumeRollout(f.ctx, resumeRequest(id)))
		requestID = f.completeUpgrade("a", "2.0.0")
		f.report("a", requestID, api.UpgradeDownloading, "delayed")
		f.report("a", requestID, api.UpgradeFailed, "delayed")
		f.wantUpgrade("a", api.UpgradeSucceeded, "")

		f.report("a", requestID, api.UpgradeRolledBack, "crash loop")
		f.report("a", requestID, api.UpgradeSucceeded, "")
		f.wantUpgrade("a", api.UpgradeRolledBack, "crash loop")
		f.wantRollout(id, "paused a=failed b=updating")
	})
}

func TestIneligibleNodesAreSkipped(t *testing.T) {
	forEachBackend(t, "a container old riscv", func(f *fixture) {
		f.agents["container"].hello.Installation = &api.Installation{UpgradesDisabled: "pull a new image"}
		f.agents["old"].hello.Capabilities = nil
		f.agents["riscv"].hello.Arch = "riscv64"
		f.join("tier2", api.JoinRequest{Tier: new(2)})
		f.tick()
		res, err := f.Upgrades.Upgrade(f.ctx, upgradeRequest("2.0.0", ""))
		f.check(err)
		for _, want := range []string{
			"pull a new image Count:1 Nodes:[container]", "on the machine Count:1 Nodes:[old]",
			"no binary for linux/riscv64 Count:1 Nodes:[riscv]", "require tier 3 Count:1 Nodes:[tier2]",
		} {
			f.wantContains("skipped", res.Skipped, want)
		}
		f.completeUpgrade("a", "2.0.0")
		f.wantRollout(res.Rollout.ID, "completed a=succeeded container=skipped old=skipped riscv=skipped tier2=skipped")
		f.wantContains("nodes", f.rolloutNodes(res.Rollout.ID), "Message:pull a new image")

		noMatch := api.UpgradeAgentsRequest{Version: "2.0.0", NodeSelector: api.NodeSelector{Labels: api.Labels{"x": "y"}}}
		for code, req := range map[api.Code]api.UpgradeAgentsRequest{
			api.NoEligibleNode: upgradeRequest("2.0.0", "old tier2"), api.NotFound: upgradeRequest("9.0.0", ""),
			api.NoNodeMatches: noMatch,
		} {
			_, err := f.Upgrades.Upgrade(f.ctx, req)
			servertest.WantCode(f.t, "Upgrade()", err, code)
		}
	})
}

func TestServerRestartKeepsBatches(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		id := f.upgrade("2.0.0", "")
		requestID := f.beginUpgrade("a", "2.0.0")
		f.Clock.Advance(time.Hour) // downtime, which does not count toward timeouts
		f.restart()
		for _, a := range f.agents {
			a.offline = true
		}
		f.tick()
		f.wantRollout(id, "running a=updating b=pending c=pending")
		f.agents["a"].version, f.agents["a"].offline = "2.0.0", false
		f.report("a", requestID, api.UpgradeSucceeded, "")
		f.wantRollout(id, "running a=succeeded b=pending c=pending")

		f.agents["b"].hello.Installation = &api.Installation{UpgradesDisabled: "disabled"}
		f.reconnect("b")
		f.reconnect("c")
		f.wantRollout(id, "running a=succeeded b=skipped c=updating")
	})
}

func TestOfflineNodesCatchUp(t *testing.T) {
	forEachBackend(t, "a b c d e", func(f *fixture) {
		f.disconnect("a b c d e")
		id := f.upgrade("2.0.0", "")
		f.tick()
		f.wantRollout(id, "running a=offline b=offline c=offline d=offline e=offline")
		f.reconnect("a")
		f.completeUpgrade("a", "2.0.0")
		f.wantRollout(id, "completed a=succeeded b=offline c=offline d=offline e=offline")
		f.wantUpgrade("b", api.UpgradePending, "")

		f.Clock.Advance(100 * 24 * time.Hour)
		f.check(f.Upgrades.Prune(f.ctx, store.Retention{Age: time.Hour, Rows: 1}))
		_, err := f.Releases.Delete(f.ctx, api.DeleteAgentReleaseRequest{Version: "2.0.0"})
		servertest.WantCode(f.t, "deleting the release", err, api.InvalidState)
		f.elapse(20 * time.Minute)

		f.reconnect("b")
		f.completeUpgrade("b", "2.0.0")
		f.agents["c"].version = "3.0.0" // upgraded by hand; it fetches before its first heartbeat
		f.wantNoRequest("c")
		f.agents["d"].hello.Capabilities = nil
		f.reconnect("d")
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "e"}))
		f.tick()
		f.wantRollout(id, "completed a=succeeded b=succeeded c=skipped d=skipped e=skipped")
		f.must(f.Releases.Delete(f.ctx, api.DeleteAgentReleaseRequest{Version: "2.0.0"}))
	})
}

func TestCatchUpIsLimitedAndRaisesAlerts(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.disconnect("b c")
		id := f.upgrade("2.0.0", "")
		f.completeUpgrade("a", "2.0.0")
		f.wantRollout(id, "completed a=succeeded b=offline c=offline")
		f.elapse(10 * time.Minute) // a server raises no alerts just after it starts
		f.reconnect("b")
		f.reconnect("c")
		requestID := f.beginUpgrade("b", "2.0.0")
		f.beginUpgrade("b", "2.0.0") // b can fetch again, because it already counts toward max_parallel
		f.wantNoRequest("c")

		waiting := *f.heartbeat("c").Upgrade
		f.report("b", requestID, api.UpgradeFailed, "no space left on device")
		if *f.heartbeat("c").Upgrade == waiting {
			f.t.Error("the cursor of the waiting node did not change when a slot became free")
		}
		f.completeUpgrade("c", "2.0.0")

		wantAlert := func(want string) {
			for range 3 {
				f.check(f.Alerts.Evaluate(f.ctx))
				f.elapse(time.Minute)
			}
			page, err := f.Alerts.List(f.ctx, api.ListAlertsRequest{})
			f.check(err)
			f.wantContains("alerts", page.Items, want)
		}
		wantAlert("firing Summary:Rollout of agent 2.0.0 completed, but has since failed")
		f.upgrade("2.0.0", "b")
		f.completeUpgrade("b", "2.0.0")
		wantAlert("State:resolved")
	})
}

func TestRollbacksStopUpgradesOfReconnectingNodes(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.disconnect("b c")
		id := f.upgrade("2.0.0", "")
		canary := f.completeUpgrade("a", "2.0.0")
		f.reconnect("b")
		f.report("b", f.beginUpgrade("b", "2.0.0"), api.UpgradeRolledBack, "network failure")
		f.wantRollout(id, "completed a=succeeded b=failed c=offline")

		f.agents["a"].version = "1.0.0"
		f.report("a", canary, api.UpgradeRolledBack, "crash loop")
		f.reconnect("c")
		f.wantNoRequest("c")
		f.wantRollout(id, "completed a=succeeded b=failed c=skipped")
		f.wantContains("nodes", f.rolloutNodes(id), "have since rolled back")
	})
}

func TestCanaryLosesContact(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		id := f.upgrade("2.0.0", "")
		f.disconnect("a") // before it fetched the request, so the new version is not the cause
		f.wantRollout(id, "running a=offline b=updating c=pending")
		f.wantNoRequest("a")

		requestID := f.beginUpgrade("b", "2.0.0")
		f.disconnect("b")
		f.wantRollout(id, "running a=offline b=updating c=pending")
		f.elapse(10 * time.Minute)
		f.wantRollout(id, "paused a=offline b=failed c=pending")
		f.wantUpgrade("b", api.UpgradeFailed, "no contact")

		f.agents["b"].version = "2.0.0"
		f.report("b", requestID, api.UpgradeSucceeded, "")
		f.wantUpgrade("b", api.UpgradeSucceeded, "")
		f.wantRollout(id, "paused a=offline b=failed c=pending")
	})
}

func TestConnectedNodeTimesOut(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		id := f.upgrade("2.0.0", "")
		f.elapse(15 * time.Minute)
		f.wantRollout(id, "failed a=failed")
		f.wantUpgrade("a", api.UpgradeFailed, "did not fetch")

		id = f.upgrade("2.0.0", "")
		f.report("a", f.beginUpgrade("a", "2.0.0"), api.UpgradeWaiting, "")
		f.elapse(3*time.Hour - time.Second)
		f.wantRollout(id, "running a=updating")
		f.elapse(time.Second)
		f.wantUpgrade("a", api.UpgradeFailed, "no progress for 3 hours (last state: waiting)")
	})
}

// An outdated agent uses a protocol version that the server no longer supports.
func TestOutdatedAgentCanBeTheCanary(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.disconnect("a b")
		id := f.upgrade("2.0.0", "")
		f.agents["a"].protocol = api.SupportedProtocols.Min - 1
		f.wantNoRequest("a")
		f.elapse(5 * time.Minute)
		f.wantRollout(id, "running a=updating b=offline")
		f.beginUpgrade("a", "2.0.0")
		f.agents["a"].protocol, f.agents["a"].offline = api.Protocol, false
		f.completeUpgrade("a", "2.0.0")
		f.wantRollout(id, "completed a=succeeded b=offline")
	})
}

func TestOutdatedAgentContactsAnotherServer(t *testing.T) {
	a, b := servertest.Pair(t)
	f := newFixture(t, a, "a")
	f.disconnect("a")
	id := f.upgrade("2.0.0", "")
	f.agents["a"].protocol = api.SupportedProtocols.Min - 1
	other := *f
	other.Fleet = b
	other.wantNoRequest("a")
	f.check(b.Store.Bus().Sync(f.ctx))
	f.check(a.Store.Bus().Sync(f.ctx))
	f.elapse(5 * time.Minute)
	f.wantRollout(id, "running a=updating")
}

func TestCancelWithdrawsRequestsThatHaveNotBegun(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		req := upgradeRequest("2.0.0", "")
		req.Rollout = api.RolloutPolicy{Canary: new(0), MaxParallel: "2"}
		res, err := f.Upgrades.Upgrade(f.ctx, req)
		f.check(err)
		f.beginUpgrade("a", "2.0.0")
		before := *f.heartbeat("b").Upgrade
		f.must(f.Controller.CancelRollout(f.ctx, api.ChangeRolloutRequest{Rollout: res.Rollout.ID}))
		if *f.heartbeat("b").Upgrade == before {
			f.t.Error("the cursor of a withdrawn request did not change")
		}
		f.completeUpgrade("a", "2.0.0")
		f.wantNoRequest("b")
		f.wantNoRequest("c")
		f.wantRollout(res.Rollout.ID, "canceled a=succeeded b=skipped c=pending")
	})
}

func TestNodeBelongsToNewestUpgrade(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		older := f.upgrade("2.0.0", "")
		begun := f.beginUpgrade("a", "2.0.0")
		newer := f.upgrade("3.0.0", "b")
		f.wantRollout(older, "running a=updating b=skipped c=pending")
		f.wantRollout(newer, "running b=updating")

		// Node a finishes its upgrade and is then downgraded. Node c already runs 1.0.0.
		back := f.upgrade("1.0.0", "a c")
		f.wantRollout(older, "superseded a=skipped b=skipped c=skipped")
		f.wantRollout(back, "running a=pending")
		if f.completeUpgrade("a", "2.0.0") != begun {
			f.t.Error("a request that had begun was replaced")
		}
		f.completeUpgrade("a", "1.0.0")
		f.wantRollout(back, "completed a=succeeded")
		f.wantNoRequest("c")
		f.completeUpgrade("b", "3.0.0")
	})
}

func TestRestorePausesUpgradesAndNeverDowngrades(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		t := f.t
		id, other := f.upgrade("2.0.0", "a b"), f.upgrade("2.0.0", "c")
		f.report("a", f.beginUpgrade("a", "2.0.0"), api.UpgradeTrial, "")
		f.restore()
		f.agents["a"].version = "3.0.0" // upgraded after the backup
		f.elapse(20 * time.Minute)
		f.wantNoRequest("c")
		f.wantRollout(id, "paused a=updating b=pending")
		_, err := f.Controller.ResumeRollout(f.ctx, resumeRequest(id))
		servertest.WantCode(t, "resuming a restored rollout", err, api.Invalid)

		diff, err := f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})
		f.check(err)
		var got []string
		for _, d := range diff.Items {
			got = append(got, d.Node+" "+d.ActualAgentVersion+" "+d.DesiredAgentVersion+" "+string(d.Action))
		}
		if want := []string{"a 3.0.0 2.0.0 blocked", "b 1.0.0 2.0.0 update", "c 1.0.0 2.0.0 update"}; !slices.Equal(got, want) {
			t.Errorf("differences = %q, want %q", got, want)
		}
		future := f.Clock.Now().Add(time.Hour).UnixMilli()
		if e, err := f.Upgrades.Fetch(f.caller("b"), api.DocumentRequest{After: future}); err != nil || e.Seq <= future {
			t.Errorf("Fetch() = seq %d, %v; want more than %d", e.Seq, err, future)
		}

		held := *f.heartbeat("c").Upgrade
		f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		if *f.heartbeat("c").Upgrade == held {
			t.Error("the cursor of a paused request did not change when the fleet resumed")
		}
		f.wantNoRequest("a")
		f.tick()
		f.completeUpgrade("b", "2.0.0")
		f.completeUpgrade("c", "2.0.0")
		f.wantRollout(id, "completed a=skipped b=succeeded")
		f.wantRollout(other, "completed c=succeeded")
	})
}

func TestRemovedNodesAndPruning(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		kept := f.upgrade("2.0.0", "a")
		f.completeUpgrade("a", "2.0.0")
		id := f.upgrade("2.0.0", "b")
		f.beginUpgrade("b", "2.0.0")
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "b"}))
		f.agents["b"].offline = true
		f.tick()
		f.wantRollout(id, "failed b=skipped")

		prune := func() {
			f.Clock.Advance(api.TombstoneTTL)
			retention := store.Retention{Age: time.Hour, Rows: 100}
			f.check(f.Enroll.Purge(f.ctx))
			f.check(f.Apps.Prune(f.ctx, retention))
			f.check(f.Upgrades.Prune(f.ctx, retention))
		}
		prune()
		f.wantRollout(kept, "completed a=succeeded")
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "a"}))
		prune()
		if n := f.Count(f.t, `FROM rollouts`) + f.Count(f.t, `FROM nodes`); n != 0 {
			f.t.Errorf("%d rollouts and nodes remain, want none", n)
		}
	})
}

func TestRolloutPermissions(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		t := f.t
		id := f.upgrade("2.0.0", "")
		change := api.ChangeRolloutRequest{Rollout: id}
		limited := auth.WithOperator(t.Context(), auth.Operator{Scope: api.ScopeDeploy, Apps: []string{"web", id}})
		_, get := f.Controller.GetRollout(limited, api.RolloutRequest{Rollout: id})
		_, nodes := f.Controller.ListRolloutNodes(limited, api.ListRolloutNodesRequest{Rollout: id})
		_, pause := f.Controller.PauseRollout(limited, change)
		_, cancel := f.Controller.CancelRollout(limited, change)
		for name, err := range map[string]error{"get": get, "nodes": nodes, "pause": pause, "cancel": cancel} {
			servertest.WantCode(t, name+" with a token limited to apps", err, api.InsufficientScope)
		}
		if page, err := f.Controller.ListRollouts(limited, api.ListRolloutsRequest{}); err != nil || len(page.Items) > 0 {
			t.Errorf("ListRollouts() with a token limited to apps = %+v, %v; want none", page.Items, err)
		}
		if page, err := f.Events.List(limited, api.ListEventsRequest{Subject: id}); err != nil || len(page.Items) > 0 {
			t.Errorf("ListEvents() with a token limited to apps = %+v, %v; want none", page.Items, err)
		}
		counts := map[api.RolloutKind]int{}
		for _, kind := range []api.RolloutKind{api.RolloutOfApp, api.RolloutOfAgent} {
			page, err := f.Controller.ListRollouts(f.ctx, api.ListRolloutsRequest{Kind: kind})
			f.check(err)
			counts[kind] = len(page.Items)
		}
		if want := (map[api.RolloutKind]int{"app": 0, "agent": 1}); !reflect.DeepEqual(counts, want) {
			t.Errorf("rollouts by kind = %v, want %v", counts, want)
		}

		deployer := auth.WithOperator(t.Context(), auth.Operator{Scope: api.ScopeDeploy})
		f.must(f.Controller.PauseRollout(deployer, change))
		_, err := f.Controller.ResumeRollout(deployer, resumeRequest(id))
		servertest.WantCode(t, "resume without the admin scope", err, api.InsufficientScope)
	})
}
