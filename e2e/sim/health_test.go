package sim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// If one container's stats request hangs, the other containers' metrics are still
// reported. A node without containers requests no stats.
func TestHeartbeatReportsInstanceMetrics(t *testing.T) {
	t.Parallel()
	for name, containers := range map[string][]string{
		"no containers":            nil,
		"some stats requests hang": {"nostats", "web", "x-nostats"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sim, cfg := newFleetWithDocker(t)
				sim.StartAgent(cfg)
				deployments := map[string]string{}
				for _, app := range containers {
					service := api.SingleService{Image: app + ":1", Resources: api.Resources{MemBytes: 256 << 20}}
					deployments[app] = sim.DeployDefinition(app, api.AppDefinition{SingleService: service}).ID
				}
				time.Sleep(3 * time.Minute)
				m := sim.Node("web-1").Metrics
				if containers == nil {
					n := sim.Docker.StatsRequests.Load()
					if n != 0 || m == nil || m.Instances == nil || len(m.Instances) != 0 {
						t.Errorf("got %d stats requests and metrics %+v, want 0 and an empty instance list", n, m)
					}
					return
				}
				if m == nil || !m.Current || len(m.Instances) != 1 || m.Omitted != 2 {
					t.Fatalf("metrics = %+v, want a current sample with 1 instance and 2 omitted", m)
				}
				i := m.Instances[0]
				if i.DeploymentID != deployments["web"] || i.Service != "web" || i.Replica != 1 ||
					i.CPUCores == nil || *i.CPUCores != 0.5 ||
					*i.MemBytes != 4000 || *i.MemLimit != 256<<20 || *i.Restarts != 0 {
					t.Errorf("instance metrics = %+v, want the fake daemon's values for web", i)
				}
			})
		})
	}
}

// The agent reports each change in Docker's availability, and its cause,
// within a minute. No restart is needed and heartbeats are never delayed.
func TestDockerConditionTracksDaemonState(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		sim.StartAgent(cfg)
		for _, step := range []struct {
			mode            fakedocker.Mode
			reason, message string
		}{
			{fakedocker.Healthy, "Available", ""},
			{fakedocker.Hanging, "Unresponsive", "is not responding"},
			{fakedocker.Healthy, "Available", ""},
			{fakedocker.Absent, "Absent", "install Docker"},
			{fakedocker.Forbidden, "PermissionDenied", "run the agent as root"},
			{fakedocker.Aborting, "Unresponsive", "check its logs"},
			{fakedocker.Stopped, "Absent", "start it"},
			{fakedocker.TooOld, "TooOld", "upgrade it to 20.10"},
			{fakedocker.Hanging, "Unresponsive", "is not responding"},
			{fakedocker.Healthy, "Available", ""},
		} {
			sim.Docker.SetMode(step.mode)
			for range 30 {
				time.Sleep(2 * time.Second)
				if age := time.Since(*sim.Node("web-1").LastSeenAt); age > api.HeartbeatInterval+time.Second {
					t.Fatalf("%s: no heartbeat for %v", step.mode, age)
				}
			}
			synctest.Wait() // a heartbeat may be due at this very instant
			n := sim.Node("web-1")
			c := conditionOf(t, n, api.ConditionDocker)
			if c.Reason != step.reason || !strings.Contains(c.Message, step.message) ||
				time.Since(*c.Since) > time.Minute {
				t.Errorf("%s: condition = %+v, want a recent %s with %q", step.mode, c, step.reason, step.message)
			}
			if n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node.DiskUsed == nil {
				t.Errorf("%s: metrics = %+v, want a current sample", step.mode, n.Metrics)
			}
			status, err := agent.ReadStatus(cfg)
			if err != nil || status.Runtimes["docker"].Available != (c.Status == api.ConditionTrue) {
				t.Errorf("%s: local runtime status = %+v (error: %v), want it to match the condition",
					step.mode, status.Runtimes, err)
			}
		}
	})
}

func conditionOf(t *testing.T, n api.Node, kind api.ConditionType) api.Condition {
	t.Helper()
	for _, c := range n.Conditions {
		if c.Type == kind {
			return c
		}
	}
	t.Fatalf("condition %s not found in %+v", kind, n.Conditions)
	return api.Condition{}
}
