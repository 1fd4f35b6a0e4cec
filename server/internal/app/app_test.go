package app_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestStopStartRemove(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.deploySuccessfully()
		f.finish(try(f.Apps.Stop(f.ctx, wholeApp)), failed)
		f.wantState(d.ID, api.DeploymentRunning, "")
		f.finish(try(f.Apps.Stop(f.ctx, wholeApp)), success(stateReport(d.ID, api.DeploymentStopped)))
		f.reportStates(stateReport(d.ID, api.DeploymentStopped)).must(t)
		for _, result := range []api.Result{failed, succeeded, success("malformed")} {
			f.finish(try(f.Apps.Restart(f.ctx, wholeApp)), result)
			f.wantState(d.ID, api.DeploymentStopped, "by an operator")
		}
		equal(t, "state", f.get().must(t).Status.State, api.AppStopped)
		f.finish(try(f.Apps.Start(f.ctx, wholeApp)), success(stateReport(d.ID, api.DeploymentRunning, readyInstance)))

		f.finish(f.remove(false), failed)
		f.wantState(d.ID, api.DeploymentRunning, "")
		equal(t, "state", f.get().must(t).Status.State, api.AppRemoving)
		contains(t, "message", f.get().must(t).Status.Message, "removal did not finish")
		retry := f.remove(false)
		equal(t, "message during the retry", f.get().must(t).Status.Message, "")
		f.finish(retry, succeeded)
		f.get().wantError(t, api.NotFound, "")
		equal(t, "events", f.EventKinds(t, d.AppID), []string{"app_stored", "app_removed"})
		equal(t, "stored specs", f.Count(t, `FROM vault WHERE id LIKE 'spec/%'`), 0)
		req := api.ListDeploymentsRequest{App: "web", State: api.DeploymentRemoved}
		equal(t, "history", len(try(f.Apps.ListDeployments(f.ctx, req)).must(t).Items), 1)
	})
}

func TestStopSelectsServicesAndNodes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployWithResult(fromCompose(`services: {web: {image: web}, db: {image: db}}`), deployed)
		f.join("node-2")
		f.join("idle")
		f.deploy(appWithPlacement(api.Placement{Node: "node-2"})).must(t)
		stop := func(nodeName string, services ...string) outcome[api.AppCommands] {
			return try(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "web", Node: nodeName, Services: services}))
		}
		nodeOf := func(c api.CommandStatus) string { return c.Node }
		commands := stop("", "db").must(t).Items
		equal(t, "nodes with db", pluck(commands, nodeOf), []string{"node-1"})
		contains(t, "payload", commands[0].Payload, `"services":["db"]`)
		equal(t, "nodes", pluck(stop("node-2").must(t).Items, nodeOf), []string{"node-2"})
		stop("", "cache").wantError(t, api.NotFound, "available: db, web")
		stop("idle").wantError(t, api.NotFound, "not deployed on node idle")
	})
}

func TestUndeployedApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.put(appWithPlacement(api.Placement{Node: "nobody"})).wantError(t, api.NotFound, `node "nobody"`)
		res := f.put(appWithImage("web:1")).must(t)
		equal(t, "created", res.Created, true)
		equal(t, "state", res.Status.State, api.AppNotDeployed)
		equal(t, "stop commands", try(f.Apps.Stop(f.ctx, wholeApp)).must(t).Items, []api.CommandStatus{})
		try(f.Apps.Start(f.ctx, wholeApp)).wantError(t, api.NotFound, "not deployed")
		try(f.Apps.Restart(f.ctx, wholeApp)).wantError(t, api.NotFound, "not deployed")
		equal(t, "remove commands", f.remove(false).must(t).Items, []api.CommandStatus{})
		f.remove(false).wantError(t, api.NotFound, "")
		f.deploy(api.AppDefinition{}).wantError(t, api.NotFound, "")
	})
}

func TestPutDuringRemovalKeepsApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d, removal := f.deploySuccessfully(), f.remove(false)
		equal(t, "created", f.put(appWithImage("web:1")).must(t).Created, false)
		f.finish(removal, succeeded)
		f.wantState(d.ID, api.DeploymentRemoved, "")
		equal(t, "app ID", f.get().must(t).ID, d.AppID)
	})
}

func TestRemovalFinishesWhenNoNodeHasTheApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.queueDeploy()
		f.remove(false).must(t)
		f.expireCommands()
		f.get().wantError(t, api.NotFound, "")

		// A failed deploy does not delay the removal, but its node is cleaned up.
		f.deployWithResult(appWithImage("web:1"), failed)
		removal := f.remove(false)
		f.get().wantError(t, api.NotFound, "")
		f.finish(removal, succeeded)

		d := f.deploySuccessfully()
		f.remove(false).must(t)
		f.expireCommands()
		f.wantState(d.ID, api.DeploymentRunning, "")
		equal(t, "commands of a retry", len(f.remove(false).must(t).Items), 1)
		f.revoke()
		f.get().wantError(t, api.NotFound, "")
	})
}

func TestRemovalFinishesAfterConcurrentResults(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		agents := map[string]*servertest.Agent{"node-1": f.agent, "node-2": f.join("node-2")}
		f.markOnline()
		for _, d := range f.deploy(appWithPlacement(everywhere)).must(t).Items {
			agents[d.Node].Run(t, d.CommandID, deployed)
		}
		var wg sync.WaitGroup
		for _, c := range f.remove(false).must(t).Items {
			wg.Go(func() { equal(t, "Result()", try(agents[c.Node].Result(t, c.ID, succeeded)).err, nil) })
		}
		wg.Wait()
		f.get().wantError(t, api.NotFound, "")
	})
}

func TestPlacement(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		equal(t, "default node", f.put(appWithPlacement(api.Placement{})).must(t).Placement.Node, "node-1")
		f.remove(false).must(t)
		ssd, limited := api.Labels{"site": "a", "disk": "ssd"}, api.Labels{"tier": "limited"}
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "ssd", Labels: ssd}, api.JoinRequest{})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "high"}, api.JoinRequest{})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "low", Labels: limited}, api.JoinRequest{Tier: new(1)})
		f.onNode(f.join("revoked")).revoke()
		f.markOnline()
		f.Token(t, api.CreateJoinTokenRequest{Name: "pending", Labels: ssd})
		for _, tt := range []struct {
			placement api.Placement
			want      []string
			code      api.Code
		}{
			{code: api.Invalid},
			{placement: api.Placement{Node: "high"}, want: []string{"high"}},
			{placement: everywhere, want: []string{"node-1", "ssd"}},
			{placement: api.Placement{Labels: ssd}, want: []string{"ssd"}},
			{placement: api.Placement{Labels: api.Labels{"site": ""}}, code: api.NoNodeMatches},
			{placement: api.Placement{Node: "revoked"}, code: api.NodeInactive},
			{placement: api.Placement{Node: "pending"}, code: api.NodeInactive},
			{placement: api.Placement{Node: "low"}, code: api.TierTooLow},
			{placement: api.Placement{Labels: limited}, code: api.NoEligibleNode},
			{want: []string{"ssd"}}, // the last placement that was accepted
		} {
			def := appWithPlacement(tt.placement)
			if tt.code != "" {
				f.plan(def).wantError(t, tt.code, "")
				f.deploy(def).wantError(t, tt.code, "")
				continue
			}
			equal(t, "planned nodes", f.plan(def).must(t).Nodes, tt.want)
			items := f.deploy(def).must(t).Items
			equal(t, "nodes", pluck(items, func(d api.Deployment) string { return d.Node }), tt.want)
		}
		equal(t, "revision", f.get().must(t).Revision, 4)
		equal(t, "commands", f.Count(t, `FROM commands`), 5)
		contains(t, "warnings", f.deploy(api.AppDefinition{}).must(t).Warnings, "no longer selects: high, node-1")
	})
}

func TestListAppsAndDeployments(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.join("idle")
		var ids []string // newest first
		for _, name := range []string{"zoo", "api", "web"} {
			req := api.DeployAppRequest{App: name, AppDefinition: appWithImage("x")}
			ids = slices.Insert(ids, 0, try(f.Apps.Deploy(f.ctx, req)).must(t).Items[0].ID)
		}
		nameOf := func(a api.App) string { return a.Name }
		page := try(f.Apps.List(f.ctx, api.ListAppsRequest{PageRequest: api.PageRequest{Limit: 2}})).must(t)
		equal(t, "first page", pluck(page.Items, nameOf), []string{"api", "web"})
		rest := try(f.Apps.List(f.ctx, api.ListAppsRequest{PageRequest: api.PageRequest{After: page.Next}})).must(t)
		equal(t, "second page", pluck(rest.Items, nameOf), []string{"zoo"})
		for req, want := range map[api.ListDeploymentsRequest][]string{
			{}:                      ids,
			{App: "api"}:            ids[1:2],
			{App: page.Items[0].ID}: ids[1:2],
			{Node: "idle"}:          nil,
			{Node: "node-1", State: api.DeploymentWaiting}:          ids,
			{State: api.DeploymentFailed}:                           nil,
			{PageRequest: api.PageRequest{Limit: 1, After: ids[0]}}: ids[1:2],
		} {
			items := try(f.Apps.ListDeployments(f.ctx, req)).must(t).Items
			equal(t, fmt.Sprint(req), pluck(items, func(d api.Deployment) string { return d.ID }), want)
		}
		try(f.Apps.ListDeployments(f.ctx, api.ListDeploymentsRequest{App: "typo"})).wantError(t, api.NotFound, "app")
		try(f.Apps.ListVolumes(f.ctx, api.ListVolumesRequest{Node: "typo"})).wantError(t, api.NotFound, "node")
		try(f.Apps.ListOrphans(f.ctx, api.ListOrphansRequest{App: "typo"})).wantError(t, api.NotFound, "app")
		try(f.Apps.GetDeployment(f.ctx, api.DeploymentRequest{ID: "dep_0"})).wantError(t, api.NotFound, "")
	})
}

func TestAppStatus(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		want := func(summary string) {
			t.Helper()
			s := f.get().must(t).Status
			got := fmt.Sprintf("%s %d/%d on %d %s", s.State, s.Ready, s.Desired, s.Nodes, s.Message)
			equal(t, "status", strings.TrimSpace(got), summary)
		}
		f.deployWithResult(appWithImage("web:1"), failed)
		want("failed 0/1 on 1 revision 1 failed on node-1: no such image")
		second := f.onNode(f.join("node-2"))
		f.markOnline()
		items := f.deploy(appWithPlacement(everywhere)).must(t).Items
		f.agent.Run(t, items[0].CommandID, deployed)
		want("deploying 1/2 on 2")
		second.agent.Run(t, items[1].CommandID, deployed)
		job, unhealthy := readyInstance, readyInstance
		job.Service, job.State, unhealthy.Health = "migrate", api.InstanceCompleted, api.Unhealthy
		f.reportStates(stateReport(items[0].ID, api.DeploymentDegraded, job, unhealthy)).must(t)
		want("degraded 1/2 on 2 node-1: service web: unhealthy")
		f.reportStates(stateReport(items[0].ID, api.DeploymentRunning, job, readyInstance)).must(t)
		want("running 2/2 on 2")
		events := try(f.Events.List(f.ctx, api.ListEventsRequest{Subject: items[0].ID})).must(t).Items[3:]
		equal(t, "events", pluck(events, func(e api.Event) string { return e.Kind + " " + e.Message }), []string{
			"deployment_degraded service web: unhealthy", "deployment_running recovered: 1 of 1 instances ready",
		})
		f.deployWithResult(appWithImage("web:2"), failed)
		want("running 2/2 on 2 revision 3 failed on node-1: no such image")

		second.heartbeatActiveIDs()
		for range 3 {
			f.heartbeatActiveIDs()
			f.FlushAndSweep(t)
			f.Clock.Advance(servertest.OfflineAfter / 2)
		}
		want("degraded 1/2 on 2 node node-2 is offline")
		f.revoke()
		want("unknown 0/1 on 1 node node-2 is offline")
	})
}

func TestVolumes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploySuccessfully()
		data := api.VolumeStatus{App: "web", Key: "data", Location: "v1", SizeBytes: new(int64(7)), InUse: true}
		unused := api.VolumeStatus{App: "web", Key: "old", Location: "v2"}
		inventory := api.Report{AsOf: new(f.Clock.Now()), Volumes: []api.VolumeStatus{data, unused}}
		f.report(inventory).must(t)
		listed := f.volumes()
		inventory.Volumes[0].SizeBytes = nil
		f.report(inventory).must(t)
		f.report(api.Report{}).must(t)
		equal(t, "volumes after partial reports", f.volumes(), listed)

		f.Clock.Advance(time.Second)
		try(f.Apps.DeleteVolume(f.ctx, api.DeleteVolumeRequest{ID: listed[0].ID})).wantError(t, api.VolumeInUse, "")
		f.finish(try(f.Apps.DeleteVolume(f.ctx, api.DeleteVolumeRequest{ID: listed[1].ID})), succeeded)
		f.report(inventory).must(t)
		equal(t, "volumes after a stale report", f.volumes(), listed[:1])

		holder := f.onNode(f.join("holder"))
		holder.report(api.Report{Volumes: []api.VolumeStatus{unused}}).must(t)
		f.finish(f.remove(false), succeeded)
		equal(t, "in use", pluck(f.volumes(), func(v api.Volume) bool { return v.InUse }), []bool{false, false})
		commands := f.remove(true).must(t).Items
		equal(t, "commands", len(commands), 2)
		contains(t, "payload", commands[0].Payload, `"volumes":true`)
		f.agent.Run(t, commands[0].ID, succeeded)
		equal(t, "nodes", pluck(f.volumes(), func(v api.Volume) string { return v.Node }), []string{"holder"})
		holder.report(api.Report{Volumes: []api.VolumeStatus{}}).must(t)
		f.remove(true).wantError(t, api.NotFound, "")
	})
}

func TestMalformedImageIsRejectedBeforeRollout(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		def := appWithImage("example/shop:")
		const want = `image: invalid image reference "example/shop:"`
		f.put(def).wantError(t, api.Invalid, want)
		f.plan(def).wantError(t, api.Invalid, want)
		f.deploy(def).wantError(t, api.Invalid, want)
	})
}
