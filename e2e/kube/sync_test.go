package kube

import (
	"io"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// loseResponse forwards the agent's next request for an endpoint to the server and drops
// the response. The returned function waits for that request, runs its callback while
// the agent is still waiting for the response, and then closes the connection.
func (f *fixture) loseResponse(endpoint api.AnyEndpoint) func(meanwhile func()) {
	var used atomic.Bool
	delivered, release := make(chan int, 1), make(chan struct{})
	f.interceptor.Faults.Inject(endpoint, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		if used.Swap(true) {
			faultnet.BufferResponse(w, r, next)
			return
		}
		status := 0
		if res, err := next.RoundTrip(r); err == nil {
			io.Copy(io.Discard, res.Body)
			res.Body.Close()
			status = res.StatusCode
		}
		delivered <- status
		select {
		case <-release:
		case <-r.Context().Done():
		}
		faultnet.Abort(w, r, next)
	})
	return func(meanwhile func()) {
		f.t.Helper()
		defer close(release)
		select {
		case status := <-delivered:
			if status/100 != 2 {
				f.t.Fatalf("%s: status = %d, want success", endpoint.Describe().Path, status)
			}
		case <-time.After(wait.Timeout):
			f.t.Fatalf("the agent sent no request to %s", endpoint.Describe().Path)
		}
		meanwhile()
	}
}

// prepareSnapshot stops the agent and changes the cluster, so that the next pod sends a
// different snapshot in several chunks. It returns the old and the new inventory.
func (f *fixture) prepareSnapshot() (before, after inventory) {
	f.t.Helper()
	f.joinAndSync()
	f.release.Pod.Kill()
	f.kube.API.Delete(kubetest.Service(f.shop, "web"))
	f.kube.Label(kubetest.Deployment(f.shop, "web"), "changed", "true")
	f.kube.API.AddPods(f.shop, 2*api.MaxInventoryBatch)
	return f.reportedInventory(), f.actualInventory(fullScope)
}

func TestInterruptedSnapshotIsNeverVisible(t *testing.T) {
	t.Parallel()
	for database, options := range map[string][]func(*fixture){
		"sqlite":   {skipOnRealCluster, withInterception},
		"postgres": {skipOnRealCluster, withTwoServers(testfleet.HAConfig{}), withInterception},
	} {
		t.Run(database+"/agent killed", func(t *testing.T) {
			f := newFixture(t, options...)
			before, _ := f.prepareSnapshot()
			firstChunk := f.loseResponse(api.PutSnapshotChunk)
			f.release.StartPod(t)
			firstChunk(f.release.Pod.Kill)
			f.expectInventory("after the agent was killed", before)
			if got := f.cluster().Inventory; got.State != api.InventoryStale || got.Counts[api.KubeKindPod] != 1 {
				t.Errorf("inventory = %+v, want it stale with one pod", got)
			}

			// Nothing from the abandoned chunk appears in the next snapshot.
			f.kube.API.Delete(kubetest.Pod(f.shop, "pod-00000"), kubetest.CronJob(f.shop, "web"))
			f.release.StartPod(t)
			f.waitForSync(fullScope)
		})

		t.Run(database+"/server killed", func(t *testing.T) {
			f := newFixture(t, options...)
			before, _ := f.prepareSnapshot()
			firstChunk := f.loseResponse(api.PutSnapshotChunk)
			f.release.StartPod(t)
			firstChunk(func() {
				f.server.ServerProcess.Kill()
				f.server.Start("")
				f.expectInventory("after the server restarted", before)
			})
			f.expectDeltas(fullScope)
		})

		t.Run(database+"/responses lost", func(t *testing.T) {
			f := newFixture(t, options...)
			before, after := f.prepareSnapshot()
			begin, chunk := f.loseResponse(api.BeginSnapshot), f.loseResponse(api.PutSnapshotChunk)
			commit, delta := f.loseResponse(api.CommitSnapshot), f.loseResponse(api.PostInventoryDelta)
			f.release.StartPod(t)
			begin(func() { f.expectInventory("after the snapshot began", before) })
			chunk(func() { f.expectInventory("after the first chunk", before) })
			commit(func() { f.expectInventory("after the commit", after) })
			f.waitForSync(fullScope)

			// The response to the delta that adds this pod is lost. The agent must still
			// report the pod's deletion.
			pod := kubetest.Pod(f.shop, "short-lived")
			f.kube.Apply(pod)
			delta(func() { f.kube.Delete(pod) })
			f.expectDeltas(fullScope)
		})
	}
}

func TestScopeNarrowsDuringSnapshot(t *testing.T) {
	f := newFixture(t, skipOnRealCluster, withInterception)
	f.prepareSnapshot()
	firstChunk := f.loseResponse(api.PutSnapshotChunk)
	f.release.StartPod(t)
	firstChunk(func() { f.beckon("cluster", "update", clusterName, "--pause", "pods") })
	f.waitFor("the next snapshot", func(c api.Cluster) bool {
		if pods := c.Inventory.Counts[api.KubeKindPod]; pods > 0 {
			t.Fatalf("the inventory has %d pods after their collector was paused", pods)
		}
		return c.Inventory.State == api.InventoryCurrent
	})
	f.waitForSync(api.InventoryScope{Tier: 2, PausedCollectors: []api.Collector{api.CollectorPods}})
}

func TestChangesDuringServerOutage(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	f.server.Stop()
	f.kube.Apply(kubetest.Pod(f.shop, "during-outage"))
	f.kube.Delete(kubetest.Service(f.shop, "web"))
	f.server.Start("")
	f.expectHello(f.waitForSync(fullScope))
}

func TestServerRestore(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	backup := filepath.Join(t.TempDir(), "server.bak")
	f.beckon("backup", backup, "--data", f.server.DataDir)
	f.kube.Delete(kubetest.Service(f.shop, "web"))
	f.kube.Apply(kubetest.Pod(f.shop, "after-backup"))
	id := f.waitForSync(fullScope).ID

	// The cluster does not change again, so no delta reveals what the server has lost.
	f.server.Stop()
	f.beckon("restore", backup, "--replace", "--data", f.server.DataDir)
	f.server.Start("")
	if got := f.cluster().Inventory; got.State == api.InventoryCurrent {
		t.Errorf("inventory after the restore = %+v, want it stale", got)
	}
	testfleet.Must(f.server, api.ResumeFleet, api.ResumeFleetRequest{})
	f.expectDeltas(fullScope)
	f.expectOnlyCluster(id)
}

func TestTwoServers(t *testing.T) {
	t.Parallel()
	for _, mode := range []haproxy.Mode{haproxy.Passthrough, haproxy.Termination} {
		t.Run(string(mode), func(t *testing.T) {
			f := newFixture(t, withTwoServers(testfleet.HAConfig{LoadBalancer: mode}))
			if f.server.ProxyCA != "" {
				f.helmFlags += " --set-file proxy.ca=" + f.server.ProxyCA
			}
			f.joinAndSync()
			f.expectDeltas(fullScope)
			scope := api.InventoryScope{Tier: 2, PausedCollectors: []api.Collector{api.CollectorPods}}
			f.beckon("cluster", "update", clusterName, "--pause", "pods")

			// Kill each server in turn, so that the other handles all requests.
			loadBalanced := f.server
			for i, s := range loadBalanced.Servers {
				s.Process.Kill()
				f.server = loadBalanced.Via(loadBalanced.Servers[1-i])
				f.expectDeltas(scope)
				loadBalanced.StartServer(s)
			}
		})
	}
}

func TestProxyWithPassword(t *testing.T) {
	t.Parallel()
	const password = "proxy-password"
	const credentials = "beckon:@/" + password // not valid in a URL
	for name, option := range map[string]func(*fixture){"forwarding": withProxy, "intercepting": withInterception} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, option)
			f.proxy.SetRules(connectproxy.Rules{Credentials: credentials, Intercept: f.interceptor != nil})
			f.helmFlags += " --set-string proxy.credentials=" + credentials
			f.joinAndSync()
			f.proxy.CloseTunnels()
			f.expectDeltas(fullScope)
			f.replacePod()

			node := testfleet.Must(f.server, api.GetNode, api.NodeRequest{Node: clusterName})
			if signed := node.Proxy != nil; signed != (f.interceptor != nil) {
				t.Errorf("signed mode = %t, want %t", signed, !signed)
			}
			f.expectOmits("the pod's log", f.release.Pod.Stderr(), password)
			f.expectOmits("the Secret", f.identitySecret(), password)
			f.expectOmits("the server's data", f.serverData(), password)
		})
	}
}
