package inventory_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestSnapshotIsVisibleOnlyAfterCommit(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		first := f.UploadSnapshot(t, resources("Pod/shop/old")...)
		f.wantVisible()
		f.wantState(api.InventoryPending, "first snapshot")
		f.must(f.commit(first, 1))
		f.wantVisible("Pod/shop/old")
		f.wantState(api.InventoryCurrent, "")

		interrupted := f.UploadSnapshot(t, resources("Pod/shop/lost")...)
		f.wantVisible("Pod/shop/old")
		f.wantState(api.InventoryStale, "new snapshot")

		id := f.UploadSnapshot(t, resources("Pod/shop/a")...)
		for desc, err := range map[string]error{
			"chunk of a discarded snapshot":  f.chunk(interrupted, 2, "Node/x"),
			"commit of a discarded snapshot": f.commit(interrupted, 1),
			"chunk of the visible snapshot":  f.chunk(first, 1, "Node/x"),
			"chunk after a gap":              f.chunk(id, 3, "Node/x"),
			"commit with a missing chunk":    f.commit(id, 2),
			"delta before the commit":        f.delta(id, 2, "Node/x"),
		} {
			servertest.WantCode(t, desc, err, api.SnapshotRequired)
		}
		servertest.WantCode(t, "repeated resource", f.chunk(id, 2, "Node/x", "Pod/shop/a"), api.Invalid)
		f.must(errors.Join(f.chunk(id, 2, "Node/n"), f.chunk(id, 2, "Node/n")))
		f.wantVisible("Pod/shop/old")
		f.must(errors.Join(f.commit(id, 2), f.commit(id, 2)))
		f.wantVisible("Node/n", "Pod/shop/a")

		f.wantEvents("inventory_synced", 1)
		f.Clock.Advance(time.Hour)
		f.SyncInventory(t)
		f.wantVisible()
		f.wantEvents("inventory_synced", 2)
	})
}

func TestDeltas(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		id := f.SyncInventory(t, resources("Node/n", "Pod/shop/a", "Pod/shop/a-1", "Pod/shop/b")...)
		changed := resources("Pod/shop/b")
		changed[0].Status, changed[0].Labels = "CrashLoopBackOff", map[string]string{"app": "b"}
		_, err := f.Inventories.PostDelta(f.Context(t.Context()),
			api.InventoryDelta{SnapshotID: id, Seq: 1, Updated: changed})
		f.must(err)
		for range 2 {
			f.must(f.delta(id, 2, "-Node/n", "-Pod/shop/a", "-Pod/shop/missing", "Service/shop/s"))
		}
		servertest.WantCode(t, "after a gap", f.delta(id, 4, "Node/x"), api.SnapshotRequired)
		servertest.WantCode(t, "old delta", f.delta(id, 1, "Node/x"), api.SnapshotRequired)
		servertest.WantCode(t, "repeated resource", f.delta(id, 3, "-Pod/shop/b", "Node/x", "Node/x"), api.Invalid)
		other := fixture{f.JoinCluster(t, "other", 2), t}
		servertest.WantCode(t, "another cluster's snapshot", other.delta(id, 3, "Node/x"), api.SnapshotRequired)
		other.wantVisible()

		f.wantVisible("Pod/shop/a-1", "Pod/shop/b", "Service/shop/s")
		if got := f.list(api.ListClusterResourcesRequest{Search: "b"}); !reflect.DeepEqual(got, changed) {
			t.Errorf("changed pod = %+v, want %+v", got, changed)
		}
		if got := f.Cluster(t, f.ID).Inventory.Deltas; got != 2 {
			t.Errorf("Deltas = %d, want 2", got)
		}

		for _, c := range []struct {
			seq      int64
			required bool
		}{{2, false}, {1, false}, {3, true}, {2, true}} {
			if got := f.report(api.InventoryStatus{SnapshotID: id, Seq: c.seq}); got != c.required {
				t.Errorf("SnapshotRequired after reporting seq %d = %v, want %v", c.seq, got, c.required)
			}
		}
		servertest.WantCode(t, "after a mismatch", f.delta(id, 3, "Node/x"), api.SnapshotRequired)
	})
}

func TestStorageIsBounded(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		var id string
		for range 4 {
			f.UploadSnapshot(t, pods("a", 3)...)
			id = f.SyncInventory(t, pods("a", 2)...)
		}
		f.wantStored(2, 4)

		for _, full := range []string{
			fmt.Sprintf(`counts = '{"Pod": %d}'`, api.MaxInventoryResources),
			fmt.Sprintf(`size_bytes = %d`, api.MaxInventoryBytes),
		} {
			f.Exec(t, `UPDATE inventory_snapshots SET `+full+` WHERE id = $1`, id)
			servertest.WantCode(t, "delta with "+full, f.delta(id, 1, "Node/x"), api.TooLarge)
			f.must(f.delta(id, 1, "-Pod/a/pod-0", "Pod/a/pod-2"))

			id = f.UploadSnapshot(t)
			f.Exec(t, `UPDATE inventory_snapshots SET `+full+` WHERE id = $1`, id)
			servertest.WantCode(t, "chunk with "+full, f.chunk(id, 1, "Node/x"), api.TooLarge)
			id = f.SyncInventory(t, pods("a", 2)...)
		}
	})
}

func TestUnusualResourcesAreSanitized(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		sent := resources("Pod/a/large", "Pod/a/odd")
		sent[0].Status, sent[0].Labels = "Running", map[string]string{}
		for i := range 100 {
			sent[0].Labels[fmt.Sprint(i)] = strings.Repeat("x", 500)
		}
		sent[1].Status, sent[1].Labels = "Run\x00ning", map[string]string{"a\x07": "\x1b[2Jb"}
		sent[1].Pod = &api.KubePod{Containers: []api.KubeContainer{{Name: "c", Image: "x\r\ny\u202e\xff"}}}
		want := resources("Pod/a/large", "Pod/a/odd")
		want[0].Status, want[0].Truncated = "Running", true
		want[1].Status, want[1].Labels = "Running", map[string]string{"a": "b"}
		want[1].Pod = &api.KubePod{Containers: []api.KubeContainer{{Name: "c", Image: "x y\ufffd"}}}
		id := f.SyncInventory(t, sent...)
		if got := f.list(api.ListClusterResourcesRequest{}); !reflect.DeepEqual(got, want) {
			t.Errorf("resources = %+v, want %+v", got, want)
		}

		for _, key := range []string{
			"Secret/a/s", "Pod/no-namespace", "Node/a/n", "Pod/A/p", "Pod/a/", "Pod/a/x y", "Pod/a/x\x00",
			"Pod/a/\x1b[2Jx", "Node/" + strings.Repeat("n", 254),
		} {
			servertest.WantCode(t, fmt.Sprintf("key %q", key), f.delta(id, 1, key), api.Invalid)
		}
		f.must(f.delta(id, 1, "Node/"+strings.Repeat("n", 253)))
	})
}

func TestListByCollectorNameReturnsAllItsKinds(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		want := []string{"CronJob/a/report", "Deployment/a/web", "StatefulSet/a/db"}
		f.SyncInventory(t, resources(append([]string{"Pod/a/web"}, want...)...)...)
		req := api.ListClusterResourcesRequest{Kind: "workloads", PageRequest: api.PageRequest{Limit: 1}}
		if got := keysOf(f.list(req)); !slices.Equal(got, want) {
			t.Errorf("List(workloads) = %v, want %v", got, want)
		}
	})
}

func TestListFiltersAndOrder(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		// A linguistic collation would ignore the punctuation.
		all := []string{
			"Ingress/a/web", "IngressClass/nginx", "Namespace/a", "Pod/a/web-2", "Pod/a/web1", "Pod/a/z",
			"Pod/a-b/web", "Pod/ab/a",
		}
		reversed := resources(all...)
		slices.Reverse(reversed)
		f.SyncInventory(t, reversed...)
		for req, want := range map[api.ListClusterResourcesRequest][]string{
			{}:                             all,
			{Kind: "ing"}:                  all[:1],
			{Kind: "services"}:             nil,
			{Namespace: "a"}:               {"Ingress/a/web", "Pod/a/web-2", "Pod/a/web1", "Pod/a/z"},
			{Kind: "pods", Search: "WEB"}:  {"Pod/a/web-2", "Pod/a/web1", "Pod/a-b/web"},
			{Kind: "Pod", Namespace: "ab"}: {"Pod/ab/a"},
			{Search: "%"}:                  nil,
			{Search: `_\`}:                 nil,
		} {
			for _, req.Limit = range []int{1, 3, 50} {
				if got := keysOf(f.list(req)); !slices.Equal(got, want) {
					t.Errorf("List(%+v) = %v, want %v", req, got, want)
				}
			}
		}
	})
}

func TestCollectorFailuresMakeInventoryStale(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		id := f.SyncInventory(t)
		reportNodes := func(state api.CollectorState, message string) {
			t.Helper()
			collectors := append(servertest.RunningCollectors(), api.CollectorStatus{Name: "future", State: state})
			collectors[0].State, collectors[0].Error = state, message
			f.report(api.InventoryStatus{SnapshotID: id, Collectors: collectors})
		}
		for _, state := range []api.CollectorState{api.CollectorFailing, api.CollectorStarting, api.CollectorFailing} {
			reportNodes(state, "\x1b[31m401\nUnauthorized")
			f.wantState(api.InventoryStale, "the nodes collector is failing: 401 Unauthorized")
		}
		reportNodes(api.CollectorRunning, "")
		f.wantState(api.InventoryCurrent, "")
		f.wantEvents("collector_failed", 1)
		f.wantEvents("collector_recovered", 1)
	})
}

func TestNarrowingTheScopeDeletesResources(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		all := resources("Job/a/j", "Namespace/a", "Namespace/a-b", "Node/a", "Pod/a/p", "Pod/a-b/p", "Service/b/s")
		id, old := f.SyncInventory(t, all...), f.Cluster(t, f.ID).Scope
		f.update(api.UpdateClusterRequest{Tier: new(2)})
		f.must(f.delta(id, 1, "Node/a")) // the scope is the same

		unfinished := f.UploadSnapshot(t, all...)
		f.update(api.UpdateClusterRequest{ExcludeNamespaces: []string{"a"}})
		f.wantVisible("Namespace/a-b", "Node/a", "Pod/a-b/p", "Service/b/s")
		f.wantStored(2, 8)
		servertest.WantCode(t, "commit", f.commit(unfinished, 4), api.SnapshotRequired)
		_, err := f.Inventories.Begin(f.Context(t.Context()), api.BeginSnapshotRequest{Scope: old})
		servertest.WantCode(t, "begin with the old scope", err, api.ScopeChanged)
		servertest.WantCode(t, "chunk outside the scope", f.chunk(f.UploadSnapshot(t), 1, "Namespace/a"), api.Invalid)

		id = f.SyncInventory(t, resources("Node/a", "Pod/b/p", "Service/b/s")...)
		servertest.WantCode(t, "delta outside the scope", f.delta(id, 1, "Pod/a/p"), api.Invalid)
		f.update(api.UpdateClusterRequest{Pause: []api.Collector{api.CollectorPods}})
		f.wantVisible("Node/a", "Service/b/s")
		f.wantState(api.InventoryStale, "new snapshot")
		servertest.WantCode(t, "delta after the change", f.delta(id, 1, "Node/b"), api.SnapshotRequired)

		f.update(api.UpdateClusterRequest{Tier: new(1)})
		f.wantVisible("Node/a")
		f.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Tier: new(0)}})
		f.wantVisible()
		f.wantStored(2, 0)
		f.wantEvents("inventory_scope_changed", 4)
	})
}

func TestPrune(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f fixture) {
		prune := func(after time.Duration) {
			t.Helper()
			f.Clock.Advance(after)
			f.must(f.Inventories.Prune(t.Context()))
		}
		f.SyncInventory(t, pods("a", 2)...)
		f.SyncInventory(t, pods("a", 1)...)
		prune(0)
		f.wantStored(1, 1)

		abandoned := f.UploadSnapshot(t, pods("a", 2)...)
		prune(14 * time.Minute)
		f.wantStored(2, 3)
		prune(2 * time.Minute)
		f.wantStored(1, 1)
		servertest.WantCode(t, "commit", f.commit(abandoned, 2), api.SnapshotRequired)

		f.SyncInventory(t, pods("a", 1002)...)
		_, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: f.ID})
		f.must(err)
		prune(time.Hour)
		f.wantStored(1, 1002)

		// A snapshot is hidden before its first batch is deleted.
		f.must(f.Store.Update(t.Context(), func(tx *store.Tx) error {
			_, err := inventory.PurgeNode(tx, f.ID)
			return err
		}))
		f.wantStored(1, 2)
		f.wantVisible()

		deleted := f.JoinCluster(t, "deleted", 2)
		deleted.SyncInventory(t, pods("a", 1)...)
		_, err = f.Enroll.DeleteNode(t.Context(), api.DeleteNodeRequest{Node: deleted.ID})
		f.must(err)
		prune(0)
		f.wantStored(0, 0)
	})
}

// An agent alternates between two servers while they prune and serve reads.
func TestReadersSeeWholeSnapshotsAcrossServers(t *testing.T) {
	a, b := servertest.Pair(t)
	const size = 6
	onA := newFixture(t, a)
	onB := fixture{onA.WithServer(b), t}
	onA.SyncInventory(t, pods("first", size)...)

	done := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(done)
	for _, server := range []*servertest.Fleet{a, b} {
		wg.Go(func() {
			req := api.ListClusterResourcesRequest{Cluster: "prod"}
			for {
				page, err := server.Clusters.ListResources(t.Context(), req)
				err = errors.Join(err, server.Inventories.Prune(t.Context()))
				if got := page.Items; err != nil || len(got) != size || got[0].Namespace != got[size-1].Namespace {
					t.Errorf("resources = %v, %v; want %d from one snapshot", keysOf(got), err, size)
					return
				}
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	for i := range 10 {
		keys := keysOf(pods(fmt.Sprint("round-", i), size))
		id := onA.UploadSnapshot(t, resources(keys[:size/2]...)...)
		onB.must(onB.chunk(id, 2, keys[size/2:]...))
		onA.must(onA.commit(id, size))
		onA, onB = onB, onA
	}
}

// PostgreSQL lets concurrent transactions write different rows, so the transaction
// that narrows the scope could miss a newly inserted resource.
func TestScopeChangeExcludesConcurrentUpload(t *testing.T) {
	a, b := servertest.Pair(t)
	operator := newFixture(t, a)
	agent := fixture{operator.WithServer(b), t}
	for i := range 10 {
		namespace, scope := fmt.Sprint("round-", i), agent.Cluster(t, agent.ID).Scope
		var wg sync.WaitGroup
		wg.Go(func() {
			res, err := agent.Inventories.Begin(agent.Context(t.Context()), api.BeginSnapshotRequest{Scope: scope})
			for seq := int64(1); err == nil && seq <= 5; seq++ {
				err = agent.chunk(res.ID, seq, fmt.Sprintf("Pod/%s/p%d", namespace, seq))
			}
			if err != nil && !errors.Is(err, api.ScopeChanged) && !errors.Is(err, api.SnapshotRequired) {
				t.Error(err)
			}
		})
		operator.update(api.UpdateClusterRequest{ExcludeNamespaces: []string{namespace}})
		wg.Wait()
		n := a.Count(t, `FROM inventory_resources`) + a.Count(t, `FROM inventory_snapshots WHERE state = 'uploading'`)
		if n != 0 {
			t.Fatalf("round %d: %d resources or uploads from the old scope remain", i, n)
		}
	}
}
