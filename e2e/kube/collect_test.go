package kube

import (
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// The benchmark in e2e/bench measures the memory for 20,000 pods.
func TestManyPodsAreListedInPages(t *testing.T) {
	f := newFixture(t, skipOnRealCluster, withInterception)
	f.kube.API.AddPods(f.shop, 1100)
	f.kube.API.SetStreamingLists(false)
	// The first list cannot be completed, because its continue token expires.
	compact := sync.OnceFunc(f.kube.API.Compact)
	f.kube.API.Intercept(func(r kubetest.Request) int {
		if isPodRequest(r) && r.Query.Has("continue") {
			compact()
		}
		return 0
	})
	f.joinAndSync()

	expired := false
	for _, r := range f.agentRequests() {
		expired = expired || r.Status == http.StatusGone
		limit, _ := strconv.Atoi(r.Query.Get("limit"))
		if r.Verb == "list" && (limit < 1 || limit > 500 || r.Query.Get("resourceVersion") == "0") {
			t.Errorf("the response to this request is not paged: %+v", r)
		}
	}
	if chunks := f.interceptor.Faults.Requests(api.PutSnapshotChunk, time.Time{}); !expired || chunks < 3 {
		t.Errorf("continue token expired: %t; chunks: %d; want true and at least 3", expired, chunks)
	}

	start := time.Now()
	f.kube.Label(kubetest.Pod(f.shop, "pod-00500"), "changed", "true")
	f.waitForSync(fullScope)
	deltas := f.interceptor.Faults.Requests(api.PostInventoryDelta, start)
	if snapshots := f.interceptor.Faults.Requests(api.BeginSnapshot, start); deltas != 1 || snapshots != 0 {
		t.Errorf("one changed pod caused %d deltas and %d snapshots, want 1 and 0", deltas, snapshots)
	}
}

func (f *fixture) countPodRequests(verb string) (n int) {
	for _, r := range f.agentRequests() {
		if isPodRequest(r) && r.Verb == verb {
			n++
		}
	}
	return n
}

func TestWatchResumesAndExpires(t *testing.T) {
	f := newFixture(t, skipOnRealCluster)
	f.joinAndSync()
	f.expectDeltas(fullScope)
	snapshotAt, lists := *f.cluster().Inventory.SnapshotAt, f.countPodRequests("list")

	f.kube.Apply(kubetest.Pod(f.shop, "before-timeout"))
	f.kube.API.SendBookmarks()
	f.waitForSync(fullScope)
	f.kube.API.CloseWatches()
	f.kube.Apply(kubetest.Pod(f.shop, "after-timeout"))
	f.waitForSync(fullScope)
	if got := f.countPodRequests("list"); got != lists {
		t.Errorf("the agent listed pods %d more times after a watch timed out, want 0", got-lists)
	}

	// The API server compacts these changes out of its history before the agent can
	// watch them.
	compacted := make(chan struct{})
	f.kube.API.Intercept(func(r kubetest.Request) int {
		if r.Verb == "watch" {
			<-compacted
		}
		return 0
	})
	f.kube.API.CloseWatches()
	f.kube.API.Delete(kubetest.Pod(f.shop, "web"))
	f.kube.API.Apply(kubetest.Pod(f.shop, "after-expiry"))
	f.kube.API.Compact()
	close(compacted)
	if got := *f.waitForSync(fullScope).Inventory.SnapshotAt; !got.Equal(snapshotAt) {
		t.Errorf("snapshot time = %v, want %v: the changes should have been a delta", got, snapshotAt)
	}
	if f.countPodRequests("list") == lists {
		t.Error("the agent did not list pods after its resource version expired")
	}
}

// waitForFailure waits until the inventory is stale because the pod collector fails,
// and returns the collector's error.
func (f *fixture) waitForFailure() (message string) {
	f.t.Helper()
	f.waitFor("the pod collector to fail", func(c api.Cluster) bool {
		for _, collector := range c.Inventory.Collectors {
			if collector.Name == api.CollectorPods && collector.State == api.CollectorFailing {
				message = collector.Error
				return c.Inventory.State == api.InventoryStale
			}
		}
		return false
	})
	return message
}

func TestForbiddenCollectorRecovers(t *testing.T) {
	f := newFixture(t, skipOnRealCluster)
	f.install()
	name := "beckon:" + f.release.KubeNamespace + ":" + f.release.Name
	role := f.kube.API.Get("ClusterRole", "", name)
	withoutPods := role.Clone().Set("rules", slices.DeleteFunc(kubetest.ReadRules(2), func(r kubetest.Rule) bool {
		return slices.Contains(r.Resources, "pods")
	}))

	// A forbidden pod collector does not block the other collectors.
	f.kube.API.Apply(withoutPods)
	f.release.StartPod(t)
	f.release.Approve(t, f.server)
	f.expectContains("the collector's error", f.waitForFailure(), "403")
	f.expectInventory("while pods are forbidden",
		f.actualInventory(api.InventoryScope{Tier: 2, PausedCollectors: []api.Collector{api.CollectorPods}}))
	f.kube.API.Apply(role)
	f.waitForSync(fullScope)

	// When a collector loses its permission, its resources stay in the inventory.
	before := f.reportedInventory()
	f.kube.API.Apply(withoutPods)
	f.kube.API.CloseWatches()
	f.waitForFailure()
	f.kube.Delete(kubetest.Pod(f.shop, "web"))
	f.expectInventory("after pods were forbidden", before)
	f.kube.API.Apply(role)
	f.waitForSync(fullScope)
}

func TestServiceAccountTokenRotation(t *testing.T) {
	f := newFixture(t, skipOnRealCluster)
	f.joinAndSync()
	before := f.reportedInventory()

	f.kube.API.ExpireTokens()
	f.kube.API.CloseWatches()
	f.expectContains("the collector's error", f.waitForFailure(), "401")
	f.kube.Apply(kubetest.Pod(f.shop, "while-expired"))
	f.expectInventory("while the token is expired", before)
	f.expectContains("cluster list", f.beckon("cluster", "list"), "stale")

	f.release.RotateToken(t)
	f.waitForSync(fullScope)
}

func TestAPIServerOutage(t *testing.T) {
	f := newFixture(t, skipOnRealCluster)
	f.joinAndSync()
	before := f.reportedInventory()

	f.kube.API.SetUnavailable(true)
	f.waitForFailure()
	f.kube.API.Delete(kubetest.Pod(f.shop, "web"))
	f.expectInventory("during the outage", before)

	// A restarted agent that cannot list pods must not replace the inventory with a
	// partial one.
	f.kube.API.Intercept(func(r kubetest.Request) int {
		if isPodRequest(r) {
			return http.StatusServiceUnavailable
		}
		return 0
	})
	f.release.Pod.Kill()
	f.kube.API.SetUnavailable(false)
	lists := f.countPodRequests("list")
	f.release.StartPod(t)
	f.waitFor("the new pod to retry", func(api.Cluster) bool { return f.countPodRequests("list") >= lists+3 })
	f.waitForFailure()
	f.expectInventory("while the new pod cannot list", before)

	f.kube.API.Intercept(nil)
	f.waitForSync(fullScope)
}
