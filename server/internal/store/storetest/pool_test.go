package storetest

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestPooledSchemasAreIsolated(t *testing.T) {
	const insert = `INSERT INTO vault (id, key_id, sealed) VALUES ('a', 'b', 'c')`
	// Each insert fails if it sees the previous test's change.
	for _, query := range []string{insert, insert, `ALTER TABLE vault ADD CHECK (id = '')`, insert} {
		t.Run("reuse", func(t *testing.T) {
			url := MigratedPostgres(t)
			if MigratedPostgres(t) == url {
				t.Error("a schema was reserved twice")
			}
			err := Open(t, url, time.Now).Update(t.Context(), func(tx *store.Tx) error {
				_, err := tx.Exec(query)
				return err
			})
			if err != nil {
				t.Errorf("%s: %v", query, err)
			}
		})
	}
}
