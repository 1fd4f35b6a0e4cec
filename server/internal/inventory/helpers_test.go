package inventory_test

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// fixture is an online cluster with tier 2.
type fixture struct {
	*servertest.Agent
	t *testing.T
}

func newFixture(t *testing.T, fleet *servertest.Fleet) fixture {
	t.Helper()
	f := fixture{fleet.JoinCluster(t, "prod", api.KubeTierWorkloads), t}
	f.Heartbeat(t, api.HeartbeatRequest{})
	return f
}

func forEachBackend(t *testing.T, fn func(*testing.T, fixture)) {
	t.Helper()
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { fn(t, newFixture(t, fleet)) })
}

// resources parses keys such as Node/a and Pod/shop/web.
func resources(keys ...string) (all []api.KubeResource) {
	for _, key := range keys {
		kind, rest, _ := strings.Cut(key, "/")
		namespace, name := path.Split(rest)
		all = append(all, servertest.KubeResource(api.KubeKind(kind), strings.TrimSuffix(namespace, "/"), name))
	}
	return all
}

func pods(namespace string, n int) (all []api.KubeResource) {
	for i := range n {
		all = append(all, servertest.KubeResource(api.KubeKindPod, namespace, fmt.Sprint("pod-", i)))
	}
	return all
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) chunk(id string, seq int64, keys ...string) error {
	_, err := f.Inventories.PutChunk(f.Context(f.t.Context()),
		api.SnapshotChunk{SnapshotID: id, Seq: seq, Resources: resources(keys...)})
	return err
}

func (f fixture) commit(id string, n int) error {
	_, err := f.Inventories.Commit(f.Context(f.t.Context()),
		api.CommitSnapshotRequest{SnapshotID: id, Resources: n, Collectors: servertest.RunningCollectors()})
	return err
}

// delta sends a delta that deletes the keys with the prefix "-" and updates the others.
func (f fixture) delta(id string, seq int64, keys ...string) error {
	delta := api.InventoryDelta{SnapshotID: id, Seq: seq}
	for _, key := range keys {
		if key, deleted := strings.CutPrefix(key, "-"); deleted {
			delta.Deleted = append(delta.Deleted, resources(key)[0].KubeResourceKey)
		} else {
			delta.Updated = append(delta.Updated, resources(key)...)
		}
	}
	_, err := f.Inventories.PostDelta(f.Context(f.t.Context()), delta)
	return err
}

// report sends a status and returns whether a snapshot is required.
func (f fixture) report(status api.InventoryStatus) bool {
	f.t.Helper()
	res, err := f.Inventories.PutStatus(f.Context(f.t.Context()), status)
	f.must(err)
	return res.SnapshotRequired
}

func (f fixture) update(req api.UpdateClusterRequest) {
	f.t.Helper()
	req.Cluster = f.ID
	_, err := f.Clusters.Update(f.t.Context(), req)
	f.must(err)
}

// list returns the resources on all pages.
func (f fixture) list(req api.ListClusterResourcesRequest) (all []api.KubeResource) {
	f.t.Helper()
	req.Cluster = f.ID
	for {
		page, err := f.Clusters.ListResources(f.t.Context(), req)
		f.must(err)
		if all = append(all, page.Items...); page.Next == "" {
			return all
		}
		req.After = page.Next
	}
}

func keysOf(all []api.KubeResource) (keys []string) {
	for _, r := range all {
		keys = append(keys, path.Join(string(r.Kind), r.Namespace, r.Name))
	}
	return keys
}

// wantVisible checks the visible resources, and the totals that the server maintains.
func (f fixture) wantVisible(want ...string) {
	f.t.Helper()
	if got := keysOf(f.list(api.ListClusterResourcesRequest{})); !slices.Equal(got, want) {
		f.t.Errorf("resources = %v, want %v", got, want)
	}
	counts := map[api.KubeKind]int{}
	for _, r := range resources(want...) {
		counts[r.Kind]++
	}
	if got := f.Cluster(f.t, f.ID).Inventory.Counts; !maps.Equal(got, counts) {
		f.t.Errorf("counts = %v, want %v", got, counts)
	}
	if n := f.Count(f.t, `FROM inventory_snapshots s WHERE state <> 'discarded' AND size_bytes <>
		(SELECT COALESCE(SUM(size_bytes), 0) FROM inventory_resources WHERE snapshot_id = s.id)`); n != 0 {
		f.t.Errorf("%d snapshots have the wrong size", n)
	}
}

func (f fixture) wantState(state api.InventoryState, reason string) {
	f.t.Helper()
	got := f.Cluster(f.t, f.ID).Inventory
	if got.State != state || !strings.Contains(got.Reason, reason) || reason == "" && got.Reason != "" {
		f.t.Errorf("inventory is %s (%q), want %s (%q)", got.State, got.Reason, state, reason)
	}
}

// wantStored checks the number of rows, including those that are not visible.
func (f fixture) wantStored(snapshots, resources int) {
	f.t.Helper()
	gotSnapshots, gotResources := f.Count(f.t, `FROM inventory_snapshots`), f.Count(f.t, `FROM inventory_resources`)
	if gotSnapshots != snapshots || gotResources != resources {
		f.t.Errorf("stored %d snapshots and %d resources, want %d and %d",
			gotSnapshots, gotResources, snapshots, resources)
	}
}

func (f fixture) wantEvents(kind string, want int) {
	f.t.Helper()
	if got := f.Count(f.t, `FROM events WHERE kind = $1`, kind); got != want {
		f.t.Errorf("recorded %d %s events, want %d", got, kind, want)
	}
}
