package store_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestSchemaUpgradeKeepsProgressOfRunningBatch(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		const initial = "0001_schema.sql"
		s := openWithMigrations(t, url, map[string]string{initial: productionMigrations(t)[initial]})
		mustExec(t, s, `INSERT INTO batches VALUES ('bat_1', 'stop', '{}', '{}', 1, 1, 3, FALSE,
			'running', 1, 1, 0, '', '', '')`) // ignored_failures is 1, so 2 of the 3 failures below count
		for _, state := range []string{"", "queued", "succeeded", "failed", "expired", "lost"} {
			mustExec(t, s, `INSERT INTO nodes (id, name, status, labels, created_at)
				VALUES ($1, $1, 'active', '{}', 1)`, "node_"+state)
			mustExec(t, s, `INSERT INTO batch_nodes VALUES ('bat_1', $1, $2)`, "node_"+state, state)
		}
		mustExec(t, s, `INSERT INTO commands (id, node_id, seq, kind, payload, batch_id, state, created_at, expires_at)
			VALUES ('cmd_1', 'node_queued', 1, 'stop', '{}', 'bat_1', 'queued', 1, 2)`)
		closeStore(t, s)
		s = openWithMigrations(t, url, productionMigrations(t))
		defer closeStore(t, s)
		var unfinished, failures int
		var commandID string
		err := s.View(t.Context(), func(tx *store.Tx) error {
			return tx.QueryRow(`SELECT unfinished, failures, command_id FROM batches, batch_nodes
				WHERE node_id = 'node_queued'`).Scan(&unfinished, &failures, &commandID)
		})
		if err != nil || unfinished != 1 || failures != 2 || commandID != "cmd_1" {
			t.Errorf("got %d unfinished, %d failures, command %q, error %v; want 1, 2 and cmd_1",
				unfinished, failures, commandID, err)
		}
	})
}
