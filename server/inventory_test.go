package server

import (
	"bytes"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// addCluster joins a Kubernetes cluster whose inventory has the pods a and b. It
// returns the agent and the ID of its snapshot.
func (s *testServer) addCluster(name string) (a *servertest.Agent, snapshotID string) {
	s.t.Helper()
	a = (&servertest.Fleet{Store: s.store, Services: s.svc}).JoinCluster(s.t, name, api.KubeTierWorkloads)
	return a, a.SyncInventory(s.t,
		servertest.KubeResource(api.KubeKindPod, "shop", "a"), servertest.KubeResource(api.KubeKindPod, "shop", "b"))
}

func TestInventoryOverHTTP(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	var token api.CreatedJoinToken
	s.asAdmin("POST", api.CreateJoinToken.Path, `{"name": "prod", "auto_approve": true, "kubernetes": {}}`).
		decode(t, 201, &token)
	_, certificate := s.joinWithRequest(api.JoinRequest{Token: token.Token, Kind: api.NodeKindKubernetes, Tier: new(2)})
	client := s.client(http2, certificate)
	var snapshot api.BeginSnapshotResponse
	send := func(e api.AnyEndpoint, body string) response {
		d := e.Describe()
		return s.send(client, d.Method, s.agentURL+strings.Replace(d.Path, "{id}", snapshot.ID, 1), body, nil)
	}
	send(api.BeginSnapshot, `{"scope": {"tier": 2}}`).decode(t, http.StatusCreated, &snapshot)
	send(api.PutSnapshotChunk, `{"seq": 1, "resources": [{"kind": "Pod", "namespace": "shop", "name": "a",
		"status": "\u0000", "annotations": {"a": "hunter2"},
		"pod": {"containers": [{"name": "c", "env": ["hunter2"]}]}}]}`).decode(t, 200, new(api.InventoryAck))
	send(api.CommitSnapshot, `{"resources": 1}`).decode(t, 200, new(api.InventoryAck))
	send(api.PostInventoryDelta, `{"seq": 1, "updated": [{"kind": "Node", "name": "n"}]}`).
		decode(t, 200, new(api.InventoryAck))
	var status api.InventoryStatusResponse
	send(api.PutInventoryStatus, `{"snapshot_id": "`+snapshot.ID+`", "seq": 1}`).decode(t, 200, &status)

	var page api.Page[api.KubeResource]
	s.asAdmin("GET", "/api/v1/clusters/prod/resources", "").decode(t, 200, &page)
	if len(page.Items) != 2 || status.SnapshotRequired {
		t.Errorf("resources = %+v, status = %+v; want two, in sync", page.Items, status)
	}
	if n := countRows(t, s.store, `inventory_resources WHERE resource LIKE '%hunter2%'`); n != 0 {
		t.Errorf("%d stored resources have fields outside the allow-list", n)
	}
	for _, query := range []string{"kind=secrets", "namespace=Shop"} {
		s.asAdmin("GET", "/api/v1/clusters/prod/resources?"+query, "").wantError(t, query, api.Invalid)
	}
	for _, body := range []string{
		`{"pause": ["secrets"]}`, `{"pause": ["pods"], "resume": ["pods"]}`,
		`{"exclude_namespaces": ["a"], "include_namespaces": ["a"]}`,
	} {
		s.asAdmin("PATCH", "/api/v1/clusters/prod", body).wantError(t, body, api.Invalid)
	}
}

// After a server restore, inventory collection stops until `beckon fleet resume`,
// because an operator may have restricted what a cluster's agent collects since the
// backup.
func TestRestoreStopsCollectionUntilResumed(t *testing.T) {
	t.Parallel()
	original := startServer(t, Config{})
	a, snapshotID := original.addCluster("prod")
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	data := createBackup(t, original.cfg, "")
	if _, err := Restore(t.Context(), cfg, bytes.NewReader(data), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	s := startServer(t, cfg)
	s.token = original.token
	a = a.WithServer(&servertest.Fleet{Store: s.store, Services: s.svc})
	ctx := a.Context(t.Context())

	pausedCursor := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config
	c := a.Cluster(t, "prod")
	if c.Inventory.State != api.InventoryStale || c.Inventory.Counts[api.KubeKindPod] != 2 || c.Scope.Tier != 2 {
		t.Errorf("cluster = %+v, want tier 2 and a stale inventory of two pods", c)
	}
	if tier := *a.Node(t, "prod").Config.Tier; tier != 0 {
		t.Errorf("tier in the config = %d, want 0", tier)
	}
	_, err := s.svc.Inventories.Begin(ctx, api.BeginSnapshotRequest{Scope: c.Scope})
	servertest.WantCode(t, "snapshot during the pause", err, api.ScopeChanged)

	s.mustSucceed("POST", api.ResumeFleet.Path, `{}`)
	if a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config == pausedCursor {
		t.Error("resuming did not change the config cursor")
	}
	_, err = s.svc.Inventories.PostDelta(ctx, api.InventoryDelta{SnapshotID: snapshotID, Seq: 1})
	servertest.WantCode(t, "delta of the restored snapshot", err, api.SnapshotRequired)
	a.SyncInventory(t)
	if got := a.Cluster(t, "prod").Inventory; got.State != api.InventoryCurrent {
		t.Errorf("inventory = %+v, want current", got)
	}
}
