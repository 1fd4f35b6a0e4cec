package servertest

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// KubeResource returns a resource with only its kind, namespace and name set.
func KubeResource(kind api.KubeKind, namespace, name string) api.KubeResource {
	return api.KubeResource{KubeResourceKey: api.KubeResourceKey{Kind: kind, Namespace: namespace, Name: name}}
}

// RunningCollectors returns a report in which every collector is running.
func RunningCollectors() (statuses []api.CollectorStatus) {
	for _, name := range api.Collectors() {
		statuses = append(statuses, api.CollectorStatus{Name: name, State: api.CollectorRunning})
	}
	return statuses
}

// Cluster returns the Kubernetes cluster with the given ID or name.
func (f *Fleet) Cluster(t testing.TB, ref string) api.Cluster {
	t.Helper()
	c, err := f.Clusters.Get(t.Context(), api.ClusterRequest{Cluster: ref})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// UploadSnapshot begins an inventory snapshot with the cluster's current
// [api.InventoryScope] and sends the resources. It returns the snapshot's ID without
// committing the snapshot.
func (a *Agent) UploadSnapshot(t testing.TB, resources ...api.KubeResource) string {
	t.Helper()
	ctx := a.Context(t.Context())
	res, err := a.Inventories.Begin(ctx, api.BeginSnapshotRequest{Scope: a.Cluster(t, a.ID).Scope})
	if err != nil {
		t.Fatal(err)
	}
	chunk := api.SnapshotChunk{SnapshotID: res.ID}
	for part := range slices.Chunk(resources, api.MaxInventoryBatch) {
		chunk.Seq, chunk.Resources = chunk.Seq+1, part
		if _, err := a.Inventories.PutChunk(ctx, chunk); err != nil {
			t.Fatal(err)
		}
	}
	return res.ID
}

// SyncInventory uploads and commits a snapshot, and returns its ID.
func (a *Agent) SyncInventory(t testing.TB, resources ...api.KubeResource) string {
	t.Helper()
	id := a.UploadSnapshot(t, resources...)
	_, err := a.Inventories.Commit(a.Context(t.Context()), api.CommitSnapshotRequest{
		SnapshotID: id, Resources: len(resources), Collectors: RunningCollectors(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return id
}
