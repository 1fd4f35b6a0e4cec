package node

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// Node queries must use indexes. Fleet-wide operations run one lookup per node, so a
// table scan would make them quadratic.
func TestLookupsUseIndexes(t *testing.T) {
	// Use a small LIMIT. Without table statistics, PostgreSQL estimates that a
	// page of the normal size covers half of the matching rows, and may skip the
	// index.
	smallPage := strings.NewReplacer("$2", "FALSE", "$3", "2").Replace(listQuery)
	check := func(t *testing.T, url, explain, tableScan string, unusedColumns ...any) {
		err := storetest.Open(t, url, time.Now).Update(t.Context(), func(tx *store.Tx) error {
			_, err := tx.Exec(`
				WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
				INSERT INTO nodes (id, name, status, labels, created_at)
				SELECT 'node_' || i, 'web-' || i, 'active', '{}', 1 FROM n`)
			if err != nil {
				return err
			}
			for query, want := range map[string]string{
				smallPage: "nodes_list_idx",
				findQuery: "nodes_name_lookup_idx",
				selectSchedulerNodes + ` AND id IN ($1) ORDER BY name`: "node_keys_node_id_idx",
			} {
				rows, err := tx.Query(explain+query, "web-7")
				if err != nil {
					return err
				}
				steps, err := store.Collect(rows, func(row store.Scanner) (step string, err error) {
					err = row.Scan(append(unusedColumns, &step)...)
					return step, err
				})
				plan := strings.Join(steps, "\n")
				if err != nil || !strings.Contains(plan, want) || strings.Contains(plan, tableScan) {
					t.Errorf("query plan = %s, %v; want %s and no table scan", plan, err, want)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Run("sqlite", func(t *testing.T) {
		url := "sqlite:" + filepath.Join(t.TempDir(), "state.db")
		check(t, url, "EXPLAIN QUERY PLAN ", "SCAN nodes", new(int), new(int), new(int))
	})
	t.Run("postgres", func(t *testing.T) { check(t, storetest.Postgres(t), "EXPLAIN ", "Seq Scan on nodes") })
}
