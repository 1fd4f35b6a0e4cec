package servertest

import (
	"errors"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// OfflineAfter is the time without a heartbeat after which a test node is offline.
var OfflineAfter = api.OfflineAfter(api.HeartbeatInterval)

// Node returns the node with the given ID or name.
func (f *Fleet) Node(t testing.TB, ref string) api.Node {
	t.Helper()
	if err := f.Presence.Sync(t.Context()); err != nil { // the server does this for every operator request
		t.Fatal(err)
	}
	n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: ref})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// FlushAndSweep runs the server's periodic node jobs once.
func (f *Fleet) FlushAndSweep(t testing.TB) {
	t.Helper()
	ctx := t.Context()
	err := errors.Join(f.Presence.Flush(ctx), f.Presence.Sweep(ctx), f.Heartbeats.Sweep(ctx), f.Enroll.Sweep(ctx))
	if err != nil {
		t.Fatal(err)
	}
}

// Condition returns the node's condition of the given type. It fails the test
// unless there is exactly one, with a status and a reason.
func Condition(t testing.TB, n api.Node, kind api.ConditionType) (found api.Condition) {
	t.Helper()
	count := 0
	for _, c := range n.Conditions {
		if c.Type == kind {
			found, count = c, count+1
		}
	}
	if count != 1 || found.Status == "" || found.Reason == "" {
		t.Fatalf("conditions = %+v, want exactly one complete %s", n.Conditions, kind)
	}
	return found
}

// UpdateNode changes a node as an admin.
func (f *Fleet) UpdateNode(t testing.TB, req api.UpdateNodeRequest) api.NodeUpdate {
	t.Helper()
	res, err := f.Enroll.UpdateNode(Admin(t), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}
