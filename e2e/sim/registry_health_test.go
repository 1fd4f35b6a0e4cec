package sim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// registryHealth returns the registry health that node web-1 last reported, or nil.
func registryHealth(sc *simcluster.Cluster) *api.RegistryHealth {
	synctest.Wait()
	if h := sc.Node("web-1").Health; h != nil {
		return h.Registry
	}
	return nil
}

func isRegistryDegraded(sc *simcluster.Cluster) bool {
	h := registryHealth(sc)
	return h != nil && h.Configured && !h.Reachable
}

func TestRegistryIsUnreachableAfterTwoFailedChecks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc, cfg := newClusterWithDocker(t)
		cfg, faults := sc.InjectFaults(cfg)
		start := time.Now()
		sc.StartAgent(cfg)
		time.Sleep(3 * time.Minute)
		if c := conditionOf(t, sc.Node("web-1"), api.ConditionRegistry); c.Status != api.ConditionTrue {
			t.Errorf("condition = %+v, want True", c)
		}
		if n := faults.Requests(api.GetRegistry, start); n < 3 || n > 4 {
			t.Errorf("%d checks in three minutes, want 3 or 4", n)
		}

		start = time.Now()
		faults.Inject(api.GetRegistry, faultnet.Respond(403, "text/html", "Blocked by policy"))
		for !isRegistryDegraded(sc) && time.Since(start) < 2*time.Minute {
			time.Sleep(time.Second)
		}
		c := conditionOf(t, sc.Node("web-1"), api.ConditionRegistry)
		if n := faults.Requests(api.GetRegistry, start); n != 2 || !strings.Contains(c.Message, "Blocked by policy") {
			t.Errorf("after %d failed checks, condition = %+v; want 2 checks and the proxy's response", n, c)
		}

		faults.Reset()
		time.Sleep(2 * api.HeartbeatInterval)
		if h := registryHealth(sc); h == nil || !h.Reachable {
			t.Errorf("health after the fault ended = %+v, want reachable", h)
		}

		faults.Inject(api.GetRegistry, faultnet.ForgeError(api.NotFound))
		time.Sleep(90 * time.Second)
		if h := registryHealth(sc); h == nil || h.Configured {
			t.Errorf("health with a server that has no registry = %+v, want not configured", h)
		}
	})
}

func TestServerOutageDoesNotDegradeRegistryHealth(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc, cfg := newClusterWithDocker(t)
		sc.StartAgent(cfg)
		time.Sleep(30 * time.Second)
		sc.StopServer()
		time.Sleep(3 * time.Minute)
		sc.StartServer()
		for range 60 {
			if time.Sleep(time.Second); isRegistryDegraded(sc) {
				t.Fatalf("health after the outage = %+v", registryHealth(sc))
			}
		}
		if h := registryHealth(sc); h == nil || !h.Reachable {
			t.Errorf("health = %+v, want reachable", h)
		}
	})
}

func TestRegistryHealthDependsOnTheEngine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		sc.Docker = fakedocker.Start(t)
		sc.Docker.SetMode(fakedocker.Absent)
		sc.StartServer()
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg, faults := sc.InjectFaults(cfg)
		start := time.Now()
		sc.StartAgent(cfg)
		time.Sleep(30 * time.Second)
		if h, n := registryHealth(sc), faults.Requests(api.GetRegistry, start); h == nil || h.Configured || n > 0 {
			t.Errorf("health without Docker = %+v after %d checks, want not configured and no checks", h, n)
		}

		sc.Docker.Desktop.Store(true)
		sc.Docker.SetMode(fakedocker.Healthy)
		time.Sleep(time.Minute)
		if h := registryHealth(sc); !isRegistryDegraded(sc) ||
			!strings.HasPrefix(h.Error, "Docker Desktop is not supported on a node") {
			t.Errorf("health with Docker Desktop = %+v, want unreachable with the reason", h)
		}
	})
}
