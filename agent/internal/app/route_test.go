package app

// These tests write a container as SERVICE.REPLICA@REVISION: web.1@2 is
// replica 1 of service web at revision 2.

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// fakeIngress is a fake reverse proxy. It appends these entries to engine.changes:
//
//	serve CONTAINER          requests now go to the container
//	wait                     requests are held until a container is ready
//	reject                   requests fail, because no container is available
//	drain CONTAINER TIMEOUT  the agent waited for the container's requests to finish
type fakeIngress struct {
	enabled atomic.Bool
	engine  *fakeRuntime // its lock guards the fields below
	err     error
	target  string
	pools   map[upstream.Backend]upstream.Pool
}

func (i *fakeIngress) Enabled() bool {
	return i.enabled.Load()
}

func (*fakeIngress) CheckRoutes(context.Context, []api.AppRoute) error     { return nil }
func (*fakeIngress) SetRoutes(string, []api.AppRoute, ...upstream.Backend) {}
func (*fakeIngress) Apply(context.Context, string) []string                { return nil }

func (i *fakeIngress) SetPools(
	_ context.Context, _ string, pools map[upstream.Backend]upstream.Pool, _ []string,
) (err error) {
	i.engine.withLock(func() {
		err, i.pools = i.err, pools
		for _, pool := range pools {
			target := map[bool]string{true: "wait", false: "reject"}[pool.Starting]
			for _, e := range pool.Endpoints {
				target = "serve " + i.engine.instances[e.InstanceID].label()
			}
			if err == nil && target != i.target {
				i.target, i.engine.changes = target, append(i.engine.changes, target)
			}
		}
	})
	return err
}

func (i *fakeIngress) Drain(_ context.Context, _, id string, timeout time.Duration) int {
	i.engine.withLock(func() {
		i.engine.changes = append(i.engine.changes, fmt.Sprint("drain ", i.engine.instances[id].label(), " ", timeout))
	})
	return 0
}

// routedService returns a service that has a route and sets the environment variable
// named env. Changing env forces a new container, and "CLOSED" makes the fake container
// refuse connections.
func routedService(env string) api.Service {
	return api.Service{Image: "web", Env: map[string]string{env: "1"}, Routes: []api.Route{{Host: "a.test", Port: 80}}}
}

func withRoutedApp(t *testing.T, test func(*fixture)) {
	withFixture(t, func(f *fixture) {
		f.ingress.enabled.Store(true)
		f.must(f.deploy(1, webOnlySpec(routedService("A"))))
		f.wantChanges("start web.1@1, serve web.1@1")
		test(f)
	})
}

func TestStartFirstSwitchesTrafficBeforeStoppingOldInstance(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		f.must(f.deploy(2, webOnlySpec(routedService("B"))))
		f.wantChanges("start web.1@2, serve web.1@2, drain web.1@1 30s, stop web.1@1")
		f.restartAgent()
		f.wantState(api.DeploymentRunning)
		f.wantChanges("")
		f.must(f.Stop(f.command("stop"), servicesPayload()))
		f.wantChanges("reject, drain web.1@2 5s, stop web.1@2")
	})
}

func TestOldBackendPointsToRenamedService(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		f.must(f.deploy(2, api.AppSpec{Services: map[string]api.Service{"front": routedService("A")}}))
		f.restartAgent()
		f.wantState(api.DeploymentRunning)
		f.engine.withLock(func() {
			endpoints := f.ingress.pools[upstream.Backend{App: "shop", Service: "web", Port: 80}].Endpoints
			if len(endpoints) != 1 || f.engine.instances[endpoints[0].InstanceID].label() != "front.1@2" {
				t.Errorf("endpoints of web = %v, want front.1@2", endpoints)
			}
		})
	})
}

func TestStopFirstMakesRequestsWait(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		service := routedService("B")
		service.UpdateOrder, service.DrainTimeoutS = api.StopFirst, new(7)
		f.must(f.deploy(2, webOnlySpec(service)))
		f.wantChanges("wait, drain web.1@1 7s, stop web.1@1, start web.1@2, serve web.1@2")
	})
}

func TestUnreachableRevisionGetsNoTraffic(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		service := routedService("CLOSED")
		service.Readiness = &api.Readiness{Disable: true}
		_, err := f.deploy(2, webOnlySpec(service))
		f.wantText(err, "routed port 80 is unreachable", "revision 1 is still running")
		f.wantChanges("start web.1@2, drain web.1@2 5s, stop web.1@2")
	})
}

func TestUnhealthyInstanceStaysOutOfRotationDuringDeploy(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		service := routedService("A")
		service.Readiness = &api.Readiness{}
		f.must(f.deploy(2, webOnlySpec(service)))
		f.engine.forEachInstance("web", func(i *fakeInstance) { i.config.Env = map[string]string{"CLOSED": "1"} })
		time.Sleep(time.Minute)
		f.wantChanges("reject")
		f.must(f.deploy(3, webOnlySpec(routedService("B"))))
		f.wantChanges("wait, start web.1@3, serve web.1@3, drain web.1@1 30s, stop web.1@1")
	})
}

func TestImageVolumeForcesStopFirst(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		f.worker("shop").commitBestEffort(func(state *desired.App) { state.Current.Volumes = []string{"web.1:/data"} })
		res, err := f.deploy(2, webOnlySpec(routedService("B")))
		f.must(nil, err)
		f.wantText(res.Warnings, "stop-first because its image declares a volume")
		f.wantChanges("wait, drain web.1@1 5s, stop web.1@1, start web.1@2, serve web.1@2")
	})
}

func TestOldInstanceRunsUntilTrafficHasSwitched(t *testing.T) {
	withRoutedApp(t, func(f *fixture) {
		f.engine.withLock(func() { f.ingress.err = errors.New("disk full") })
		res, err := f.deploy(2, webOnlySpec(routedService("B")))
		f.must(nil, err)
		f.wantText(res.Warnings, "switch traffic: disk full")
		f.wantChanges("start web.1@2")
		f.wantEvents("app_routing_failed", 1)
		f.engine.withLock(func() { f.ingress.err = nil })
		time.Sleep(time.Minute)
		f.wantChanges("serve web.1@2, drain web.1@1 30s, stop web.1@1")
	})
}

func TestFailureIncludesLogsFromSlowEngine(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.engine.tailDelay = 2 * bestEffortTimeout
		env := map[string]string{"EXIT": "3", "LOG": "oh no"}
		_, err := f.deploy(1, webOnlySpec(api.Service{Image: "web", Env: env}))
		f.wantText(err, "oh no")
	})
}
