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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// registryHealth returns the registry health that node web-1 last reported, or nil.
func registryHealth(sim *simfleet.Fleet) *api.RegistryHealth {
	synctest.Wait()
	if h := sim.Node("web-1").Health; h != nil {
		return h.Registry
	}
	return nil
}

func isRegistryDegraded(sim *simfleet.Fleet) bool {
	h := registryHealth(sim)
	return h != nil && h.Configured && !h.Reachable
}

func TestRegistryIsUnreachableAfterTwoFailedChecks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		cfg, faults := sim.InjectFaults(cfg)
		start := time.Now()
		sim.StartAgent(cfg)
		time.Sleep(3 * time.Minute)
		if c := conditionOf(t, sim.Node("web-1"), api.ConditionRegistry); c.Status != api.ConditionTrue {
			t.Errorf("condition = %+v, want True", c)
		}
		if n := faults.Requests(api.GetRegistry, start); n < 3 || n > 4 {
			t.Errorf("%d checks in three minutes, want 3 or 4", n)
		}

		start = time.Now()
		faults.Inject(api.GetRegistry, faultnet.Respond(403, "text/html", "Blocked by policy"))
		for !isRegistryDegraded(sim) && time.Since(start) < 2*time.Minute {
			time.Sleep(time.Second)
		}
		c := conditionOf(t, sim.Node("web-1"), api.ConditionRegistry)
		if n := faults.Requests(api.GetRegistry, start); n != 2 || !strings.Contains(c.Message, "Blocked by policy") {
			t.Errorf("after %d failed checks, condition = %+v; want 2 checks and the proxy's response", n, c)
		}

		faults.Reset()
		time.Sleep(2 * api.HeartbeatInterval)
		if h := registryHealth(sim); h == nil || !h.Reachable {
			t.Errorf("health after the fault ended = %+v, want reachable", h)
		}

		faults.Inject(api.GetRegistry, faultnet.ForgeError(api.NotFound))
		time.Sleep(90 * time.Second)
		if h := registryHealth(sim); h == nil || h.Configured {
			t.Errorf("health with a server that has no registry = %+v, want not configured", h)
		}
	})
}

func TestServerOutageDoesNotDegradeRegistryHealth(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		sim.StartAgent(cfg)
		time.Sleep(30 * time.Second)
		sim.StopServer()
		time.Sleep(3 * time.Minute)
		sim.StartServer()
		for range 60 {
			if time.Sleep(time.Second); isRegistryDegraded(sim) {
				t.Fatalf("health after the outage = %+v", registryHealth(sim))
			}
		}
		if h := registryHealth(sim); h == nil || !h.Reachable {
			t.Errorf("health = %+v, want reachable", h)
		}
	})
}

func TestRegistryHealthDependsOnTheEngine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := simfleet.New(t)
		sim.Docker = fakedocker.Start(t)
		sim.Docker.SetMode(fakedocker.Absent)
		sim.StartServer()
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		start := time.Now()
		sim.StartAgent(cfg)
		time.Sleep(30 * time.Second)
		if h, n := registryHealth(sim), faults.Requests(api.GetRegistry, start); h == nil || h.Configured || n > 0 {
			t.Errorf("health without Docker = %+v after %d checks, want not configured and no checks", h, n)
		}

		sim.Docker.Desktop.Store(true)
		sim.Docker.SetMode(fakedocker.Healthy)
		time.Sleep(time.Minute)
		if h := registryHealth(sim); !isRegistryDegraded(sim) ||
			!strings.HasPrefix(h.Error, "Docker Desktop is not supported on a node") {
			t.Errorf("health with Docker Desktop = %+v, want unreachable with the reason", h)
		}
	})
}
