package sim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// What instances use comes with the heartbeats. One that cannot be measured
// hides no other, and an engine that runs none is not asked.
func TestHeartbeatReportsInstanceMetrics(t *testing.T) {
	t.Parallel()
	for name, containers := range map[string][]string{"none": nil, "some": {"bad1", "web", "bad2"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sc := simcluster.New(t)
				sc.Docker = fakedocker.Start(t)
				sc.StartServer()
				cfg, joined := sc.Join("web-1", agent.Config{})
				var all []fakedocker.Container
				for _, id := range containers {
					all = append(all, fakedocker.RunningContainer(id, map[string]string{
						"beckon.node": joined.NodeID, "beckon.app": "app_1", "beckon.deployment": "dep_" + id, "beckon.revision": "1",
					}, time.Now()))
				}
				sc.Docker.SetContainers(all)
				sc.StartAgent(cfg)
				time.Sleep(3 * time.Minute)
				m := sc.Node("web-1").Metrics
				if containers == nil {
					if n := sc.Docker.StatsRequests.Load(); n != 0 || m == nil || m.Instances == nil || len(m.Instances) != 0 {
						t.Errorf("the engine was asked %d times, and the sample is %+v", n, m)
					}
					return
				}
				if m == nil || !m.Current || len(m.Instances) != 1 || m.Omitted != 2 {
					t.Fatalf("the sample is %+v", m)
				}
				i := m.Instances[0]
				if i.DeploymentID != "dep_web" || i.CPUCores == nil || *i.CPUCores != 0.5 || *i.MemBytes != 4000 || *i.MemLimit != 256<<20 || *i.Restarts != 0 {
					t.Errorf("the instance is %+v", i)
				}
			})
		})
	}
}

// Whatever becomes of Docker, the server knows it within a minute, why, and
// without a restart of anything; and no heartbeat waits for it.
func TestDockerConditionTracksDaemonState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		sc.Docker = fakedocker.Start(t)
		sc.StartServer()
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		for _, step := range []struct{ mode, reason, message string }{
			{"well", "Available", ""},
			{"hanging", "Unresponsive", "does not answer"},
			{"well", "Available", ""},
			{"absent", "Absent", "install Docker"},
			{"forbidden", "PermissionDenied", "run it as root"},
			{"breaking off", "Unresponsive", "look at its log"},
			{"stopped", "Absent", "start it"},
			{"too old", "TooOld", "upgrade it to 20.10"},
			{"hanging", "Unresponsive", "does not answer"},
			{"well", "Available", ""},
		} {
			sc.Docker.Mode.Store(step.mode)
			for range 30 {
				time.Sleep(2 * time.Second)
				if age := time.Since(*sc.Node("web-1").LastSeenAt); age > api.HeartbeatInterval+time.Second {
					t.Fatalf("%s: no heartbeat for %v", step.mode, age)
				}
			}
			n := sc.Node("web-1")
			c := conditionOf(t, n, api.ConditionDocker)
			if c.Reason != step.reason || !strings.Contains(c.Message, step.message) || time.Since(*c.Since) > time.Minute {
				t.Errorf("%s: it is %+v", step.mode, c)
			}
			if n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node.DiskUsed == nil {
				t.Errorf("%s: the sample is %+v", step.mode, n.Metrics)
			}
			status, err := agent.ReadStatus(cfg)
			if err != nil || status.Runtimes["docker"].Available != (c.Status == api.ConditionTrue) {
				t.Errorf("%s: on the node it is %+v, %v", step.mode, status.Runtimes, err)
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
	t.Fatalf("%s is not among %+v", kind, n.Conditions)
	return api.Condition{}
}
