package crash

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server"
)

// reconcileCrashPoints are reached while the server's deployments are compared
// with the node's instances.
var reconcileCrashPoints = []crashPoint{
	{"server", "deployments read"},
	{"agent", "report built"},
	{"server", "report stored"},
	{"agent", "report sent"},
}

// After a crash during reconciliation, the server still converges on the node's
// actual state. It records each difference once and modifies no instance.
func TestReconcileSurvivesCrashes(t *testing.T) {
	t.Parallel()
	f := &fixture{newRuntime: newProcessRuntime}
	f.start(t)
	deploy := func() string {
		t.Helper()
		d := testfleet.Must(f.fleet, api.DeployApp, api.DeployAppRequest{
			App: "web", AppDefinition: api.AppDefinition{SingleService: f.spec},
		}).Items[0]
		wait.For(t, "the deploy", func() error {
			got := testfleet.Must(f.fleet, api.GetDeployment, api.DeploymentRequest{ID: d.ID})
			if got.State != api.DeploymentRunning {
				return fmt.Errorf("deployment is %s: %s", got.State, got.Message)
			}
			return nil
		})
		return d.ID
	}
	cfg := server.Config{DataDir: f.fleet.DataDir, Log: slog.New(slog.DiscardHandler)}
	backedUp := deploy()
	var backup bytes.Buffer
	if _, err := server.Backup(t.Context(), cfg, &backup, ""); err != nil {
		t.Fatal(err)
	}
	orphan := deploy()
	before := f.runtime.eventCounts()
	for _, point := range reconcileCrashPoints {
		f.node.Process.Kill()
		f.fleet.Stop()
		_, err := server.Restore(t.Context(), cfg, bytes.NewReader(backup.Bytes()),
			server.RestoreOptions{Replace: true})
		if err != nil {
			t.Fatal(err)
		}
		f.fleet.Start("")
		f.crashDuringReconcile(point)
		f.expectReconciled(point, backedUp, orphan)
		if got := f.runtime.eventCounts(); !maps.Equal(got, before) {
			t.Errorf("%v: instance event counts changed from %v to %v", point, before, got)
		}
	}
}

// crashDuringReconcile starts the agent, whose first heartbeat triggers the
// crash, and then restarts the crashed process.
func (f *fixture) crashDuringReconcile(point crashPoint) {
	f.t.Helper()
	crashAt, start := f.node.CrashAt, f.node.Start
	if point.process == "server" {
		crashAt, start = f.fleet.CrashAt, f.fleet.Start
	}
	crashAt(point.name)
	f.node.StartNoWait()
	target := map[string]*proc.Process{"server": f.fleet.ServerProcess, "agent": f.node.Process}[point.process]
	if code, err := target.Wait(wait.Timeout); err != nil || code != 137 {
		f.t.Fatalf("%s did not crash at %s: exit code %d (error: %v)", point.process, point.name, code, err)
	}
	start("")
}

// expectReconciled waits until the server reports one deployment as removed and
// the other as a running orphan (a deployment that the node has but the server
// has no record of). Each change must be recorded in exactly one event.
func (f *fixture) expectReconciled(point crashPoint, removed, orphan string) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprintf("reconciliation after a crash at %v", point), func() error {
		orphans := testfleet.Must(f.fleet, api.ListOrphans, api.ListOrphansRequest{}).Items
		deployment := testfleet.Must(f.fleet, api.GetDeployment, api.DeploymentRequest{ID: removed})
		if len(orphans) != 1 || orphans[0].ID != orphan ||
			orphans[0].State != api.DeploymentRunning || deployment.State != api.DeploymentRemoved {
			return fmt.Errorf("deployment state = %s, orphans = %+v", deployment.State, orphans)
		}
		return nil
	})
	for id, want := range map[string][]string{
		removed: {"deployment_waiting", "deployment_starting", "deployment_running", "deployment_removed"},
		orphan:  {"orphan_found"},
	} {
		var got []string
		for _, e := range testfleet.Must(f.fleet, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
			got = append(got, e.Kind)
		}
		if !slices.Equal(got, want) {
			f.t.Errorf("%v: events of %s = %v, want %v", point, id, got, want)
		}
	}
}
