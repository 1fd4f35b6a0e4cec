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

// deathsOfReconcile is where a program is killed while the two hold what the server
// believes against what the node runs.
var deathsOfReconcile = []death{
	{"server", "active read"},
	{"agent", "instances seen"},
	{"server", "report stored"},
	{"agent", "report sent"},
}

// Whoever is killed while they reconcile: in the end the server says what is so, each
// difference was told once, and nothing was started, stopped or removed for it.
func TestKilledReconcile(t *testing.T) {
	t.Parallel()
	s := &scene{build: newFiles}
	s.begin(t)
	apps := cluster.Must(s.cluster, api.ListApps, api.ListAppsRequest{}).Items
	cluster.Must(s.cluster, api.PutApp, api.PutAppRequest{App: "web", AppSpec: apps[0].Spec, Placement: api.Placement{Node: s.node.ID}})
	deploy := func() string {
		t.Helper()
		d := cluster.Must(s.cluster, api.DeployApp, api.ChangeAppRequest{App: "web"}).Items[0]
		wait.For(t, "the deploy", func() error {
			now := cluster.Must(s.cluster, api.GetDeployment, api.DeploymentRequest{ID: d.ID})
			if now.State != api.DeploymentRunning {
				return fmt.Errorf("it is %s: %s", now.State, now.Message)
			}
			return nil
		})
		return d.ID
	}
	cfg := server.Config{DataDir: s.cluster.DataDir, Log: slog.New(slog.DiscardHandler)}
	known := deploy()
	var backup bytes.Buffer
	if _, err := server.Backup(t.Context(), cfg, &backup, ""); err != nil {
		t.Fatal(err)
	}
	forgotten := deploy()
	before := s.body.counts()
	for _, d := range deathsOfReconcile {
		s.node.Process.Kill()
		s.cluster.Stop()
		if _, err := server.Restore(t.Context(), cfg, bytes.NewReader(backup.Bytes()), server.RestoreOptions{Replace: true}); err != nil {
			t.Fatal(err)
		}
		s.cluster.Start("")
		s.dieReconciling(d)
		s.reconciled(d, known, forgotten)
		if now := s.body.counts(); !maps.Equal(now, before) {
			t.Errorf("%v: what has happened to instances was %v, and is %v", d, before, now)
		}
	}
}

// dieReconciling has a program die of the agent's next hello, and starts it again.
func (s *scene) dieReconciling(d death) {
	s.t.Helper()
	arm, start := s.node.CrashAt, s.node.Start
	if d.program == "server" {
		arm, start = s.cluster.CrashAt, s.cluster.Start
	}
	arm(d.point)
	s.node.StartNoWait()
	dying := map[string]*proc.Process{"server": s.cluster.Process, "agent": s.node.Process}[d.program]
	if code, err := dying.Wait(wait.Timeout); err != nil || code != 137 {
		s.t.Fatalf("the %s was to die at %s: exit code %d, %v", d.program, d.point, code, err)
	}
	start("")
}

// reconciled waits until the server knows that one deployment is gone and another one,
// which it has forgotten, runs. Both were told once.
func (s *scene) reconciled(d death, gone, forgotten string) {
	s.t.Helper()
	wait.For(s.t, fmt.Sprintf("the truth after %v", d), func() error {
		orphans := cluster.Must(s.cluster, api.ListOrphans, api.ListOrphansRequest{}).Items
		was := cluster.Must(s.cluster, api.GetDeployment, api.DeploymentRequest{ID: gone})
		if len(orphans) != 1 || orphans[0].ID != forgotten || orphans[0].State != api.DeploymentRunning || was.State != api.DeploymentRemoved {
			return fmt.Errorf("the deployment is %s, and the orphans are %+v", was.State, orphans)
		}
		return nil
	})
	for id, want := range map[string][]string{
		gone: {"deployment_waiting", "deployment_starting", "deployment_running", "deployment_removed"}, forgotten: {"orphan_found"},
	} {
		var got []string
		for _, e := range cluster.Must(s.cluster, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
			got = append(got, e.Kind)
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("%v: the events of %s are %v, want %v", d, id, got, want)
		}
	}
}
