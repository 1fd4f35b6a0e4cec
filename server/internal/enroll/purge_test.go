package enroll_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestPurgeDeletesRemovedNodes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		deploy := func(app string, a *servertest.Agent) {
			put := api.PutAppRequest{
				App: app, AppDefinition: servertest.Definition("x:1", api.Placement{Node: a.Name}),
			}
			if _, err := f.Apps.Put(t.Context(), put); err != nil {
				t.Fatal(err)
			}
			if _, err := f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: app}); err != nil {
				t.Fatal(err)
			}
		}
		live, former, purged := f.Join(t, "live"), f.Join(t, "former"), f.Join(t, "purged")
		deploy("kept", former)
		deploy("removed", purged)
		purged.PutIngress(t, api.IngressSettings{Enabled: true})
		live.PutIngress(t, api.IngressSettings{Enabled: true})
		live.PutMesh(t, api.MeshSettings{Enabled: true, Gateway: true})
		purged.PutMesh(t, api.MeshSettings{Enabled: true})
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)
			INSERT INTO commands (id, node_id, seq, kind, payload, state, created_at, expires_at)
			SELECT 'cmd_' || i, $1, i, 'stop', '{}', 'canceled', 0, 0 FROM n`, purged.ID) // needs three purge batches
		f.Exec(t, `INSERT INTO batches (id, kind, payload, labels, ttl_ms, max_parallel, max_failures,
			late_joiners, state, created_at)
			VALUES ('bat_1', 'stop', '{}', '{}', 0, 0, 0, FALSE, 'done', 0)`)
		f.Exec(t, `INSERT INTO batch_nodes (batch_id, node_id) VALUES ('bat_1', $1)`, purged.ID)
		f.Exec(t, `INSERT INTO log_leases (id, node_id, app_id) VALUES ('log_1', $1, 'app_1')`, purged.ID)
		f.Exec(t, `INSERT INTO secret_reads (node_id, id, secret, version, local_user, command, at, denied, received_at)
			VALUES ($1, 'e.1.r.1', 'db', 1, 'root', 'psql', 0, FALSE, 0)`, purged.ID)
		f.Exec(t, `INSERT INTO secrets (id, name, version, as_user, labels, created_at, updated_at)
			VALUES ('sec_1', 'db', 1, '', '{}', 1, 1)`)
		f.Exec(t, `INSERT INTO secret_deliveries VALUES ('sec_1', $1, 'cmd_1', 1, 'web', 0)`, purged.ID)
		f.Exec(t, `INSERT INTO grants (id, local_user, public_key, fingerprint, comment, options,
			labels, all_nodes, created_at, expires_at)
			VALUES ('grant_1', 'root', '', '', '', '[]', '{}', FALSE, 0, 0)`)
		f.Exec(t, `INSERT INTO grant_uses (id, node_id, entry_id, grant_id, at, received_at)
			VALUES ('use_1', $1, 'e.1.r.1', 'grant_1', 0, 0)`, purged.ID)
		f.Exec(t, `INSERT INTO orphans (id, node_id, app_id, app, revision, spec, state, message, instances, found_at)
			VALUES ('dep_1', $1, 'app_1', 'web', 1, 'null', 'running', '', '', 0)`, purged.ID)
		f.Exec(t, `INSERT INTO metric_chunks VALUES ($1, 10, 0, 30, $2)`, purged.ID, []byte{1})
		f.Exec(t, `INSERT INTO volumes VALUES ('vol_1', $1, 'web', 'data', '', 0, FALSE, FALSE, 0)`, purged.ID)
		f.Exec(t, `INSERT INTO builders VALUES ($1, TRUE, '{}')`, purged.ID)
		f.Exec(t, `INSERT INTO builds (id, app, state, stage, created_by, created_at, ended_at)
			VALUES ('bld_1', 'kept', 'failed', 'tasks', '', 1, 1)`)
		f.Exec(t, `INSERT INTO build_tasks (id, build_id, spec, service, input_key, state, node_id, created_at)
			VALUES ('tsk_1', 'bld_1', '{}', 'web', '', 'failed', $1, 1)`, purged.ID)
		f.Exec(t, `INSERT INTO unreported_nodes VALUES ($1, 0, 0)`, purged.ID)
		cluster := f.JoinCluster(t, "cluster", 2)
		cluster.SyncInventory(t, servertest.KubeResource(api.KubeKindNode, "", "a"))
		for _, a := range []*servertest.Agent{former, purged, cluster} {
			if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := f.Apps.Delete(t.Context(), api.DeleteAppRequest{App: "removed"}); err != nil {
			t.Fatal(err)
		}
		purge := func(after time.Duration) {
			f.Clock.Advance(after)
			if err := f.Enroll.Purge(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		purge(api.TombstoneTTL - time.Second)
		servertest.WantCode(t, "before the tombstone expires", f.Authorize(t, purged.ID), api.NodeRevoked)
		if n := f.Count(t, `FROM inventory_resources`); n != 1 {
			t.Errorf("the revoked cluster has %d resources before its tombstone expires, want 1", n)
		}
		purge(time.Second)
		for _, table := range []string{"inventories", "inventory_snapshots", "inventory_resources"} {
			if n := f.Count(t, `FROM `+table); n != 0 {
				t.Errorf("table %s has %d rows for the purged cluster, want none", table, n)
			}
		}
		servertest.WantCode(t, "after the tombstone expires", f.Authorize(t, purged.ID), api.NodeUnknown)
		servertest.WantCode(t, "former node of an app", f.Authorize(t, former.ID), api.NodeUnknown)
		if _, err := f.Apps.Export(t.Context(), api.ExportAppRequest{App: "kept", Revision: 1}); err != nil {
			t.Errorf("Export() of a purged node's revision = %v, want nil", err)
		}
		if err := f.Authorize(t, live.ID); err != nil {
			t.Errorf("Authorize() for an active node = %v, want nil", err)
		}
		purge(api.DefaultJoinTokenTTL) // a token's retention period starts when it expires
		for _, table := range []string{
			"batch_nodes", "build_tasks", "builders", "commands", "deployments", "events", "gateway_nodes",
			"grant_uses", "join_tokens", "log_leases", "metric_chunks", "node_ingress", "node_keys", "node_mesh",
			"orphans", "rollout_nodes", "secret_deliveries", "secret_reads", "unreported_nodes", "volumes",
		} {
			if n := f.Count(t, `FROM `+table+` WHERE node_id = $1`, purged.ID); (n > 0) != (table == "events") {
				t.Errorf("table %s has %d rows for the purged node; only events should remain", table, n)
			}
		}
	})
}

// This test fails when a table with a node_id column is added, as a reminder to
// purge it.
func TestPurgeCoversAllNodeTables(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	var tables []string
	err := f.Store.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT m.name FROM sqlite_master m JOIN pragma_table_info(m.name) c
			WHERE m.type = 'table' AND c.name = 'node_id' ORDER BY 1`)
		if err != nil {
			return err
		}
		tables, err = store.Collect(rows, store.ScanText)
		return err
	})
	want := []string{
		"batch_nodes", "build_tasks", "builders", "commands", "deployments", "gateway_nodes", "grant_uses",
		"inventories", "inventory_snapshots",
		"join_tokens", "log_leases", "metric_chunks", "node_ingress", "node_keys", "node_mesh", "node_upgrades",
		"orphans", "rollout_nodes", "secret_deliveries", "secret_reads", "transfer_grants",
		"unreported_nodes", "volumes",
	}
	outliveNode := []string{"backup_schedules", "backups", "databases", "events", "operations"}
	tables = slices.DeleteFunc(tables, func(name string) bool { return slices.Contains(outliveNode, name) })
	if err != nil || !slices.Equal(tables, want) {
		t.Errorf("tables with node_id = %v, want %v (%v); add new ones to purgeStep and TestPurgeDeletesRemovedNodes",
			tables, want, err)
	}
}
