package crash

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server"
)

// reconcileCrashPoints is where a program is killed while the two hold what the server
// believes against what the node runs.
var reconcileCrashPoints = []crashPoint{
	{"server", "active read"},
	{"agent", "instances seen"},
	{"server", "report stored"},
	{"agent", "report sent"},
}

// Whoever is killed while they reconcile: in the end the server says what is so, each
// difference was told once, and nothing was started, stopped or removed for it.
func TestReconcileSurvivesCrashes(t *testing.T) {
	t.Parallel()
	f := &fixture{newRuntime: newProcessRuntime}
	f.start(t)
	apps := cluster.Must(f.cluster, api.ListApps, api.ListAppsRequest{}).Items
	cluster.Must(f.cluster, api.PutApp, api.PutAppRequest{App: "web", AppSpec: apps[0].Spec, Placement: api.Placement{Node: f.node.ID}})
	deploy := func() string {
		t.Helper()
		d := cluster.Must(f.cluster, api.DeployApp, api.ChangeAppRequest{App: "web"}).Items[0]
		wait.For(t, "the deploy", func() error {
			got := cluster.Must(f.cluster, api.GetDeployment, api.DeploymentRequest{ID: d.ID})
			if got.State != api.DeploymentRunning {
				return fmt.Errorf("it is %s: %s", got.State, got.Message)
			}
			return nil
		})
		return d.ID
	}
	cfg := server.Config{DataDir: f.cluster.DataDir, Log: slog.New(slog.DiscardHandler)}
	known := deploy()
	var backup bytes.Buffer
	if _, err := server.Backup(t.Context(), cfg, &backup, ""); err != nil {
		t.Fatal(err)
	}
	orphan := deploy()
	before := f.runtime.eventCounts()
	for _, d := range reconcileCrashPoints {
		f.node.Process.Kill()
		f.cluster.Stop()
		if _, err := server.Restore(t.Context(), cfg, bytes.NewReader(backup.Bytes()), server.RestoreOptions{Replace: true}); err != nil {
			t.Fatal(err)
		}
		f.cluster.Start("")
		f.crashDuringReconcile(d)
		f.expectReconciled(d, known, orphan)
		if got := f.runtime.eventCounts(); !maps.Equal(got, before) {
			t.Errorf("%v: what has happened to instances was %v, and is %v", d, before, got)
		}
	}
}

// crashDuringReconcile has a program die of the agent's next hello, and starts it again.
func (f *fixture) crashDuringReconcile(point crashPoint) {
	f.t.Helper()
	crashAt, start := f.node.CrashAt, f.node.Start
	if point.process == "server" {
		crashAt, start = f.cluster.CrashAt, f.cluster.Start
	}
	crashAt(point.name)
	f.node.StartNoWait()
	target := map[string]*proc.Process{"server": f.cluster.Process, "agent": f.node.Process}[point.process]
	if code, err := target.Wait(wait.Timeout); err != nil || code != 137 {
		f.t.Fatalf("the %s was to die at %s: exit code %d, %v", point.process, point.name, code, err)
	}
	start("")
}

// expectReconciled waits until the server knows that one deployment is gone and another one,
// which it has forgotten, runs. Both were told once.
func (f *fixture) expectReconciled(point crashPoint, removed, orphan string) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprintf("the truth after %v", point), func() error {
		orphans := cluster.Must(f.cluster, api.ListOrphans, api.ListOrphansRequest{}).Items
		deployment := cluster.Must(f.cluster, api.GetDeployment, api.DeploymentRequest{ID: removed})
		if len(orphans) != 1 || orphans[0].ID != orphan || orphans[0].State != api.DeploymentRunning || deployment.State != api.DeploymentRemoved {
			return fmt.Errorf("the deployment is %s, and the orphans are %+v", deployment.State, orphans)
		}
		return nil
	})
	for id, want := range map[string][]string{
		removed: {"deployment_waiting", "deployment_starting", "deployment_running", "deployment_removed"}, orphan: {"orphan_found"},
	} {
		var got []string
		for _, e := range cluster.Must(f.cluster, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
			got = append(got, e.Kind)
		}
		if !slices.Equal(got, want) {
			f.t.Errorf("%v: the events of %s are %v, want %v", point, id, got, want)
		}
	}
}
