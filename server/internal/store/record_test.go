package store_test

import (
	"maps"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestRecordStatements(t *testing.T) {
	storetest.Each(t, func(t *testing.T, st *store.Store) {
		var recorded sync.Map
		st.RecordStatements(&recorded)
		// Only the statement with the missing table fails, which is checked below.
		_ = st.QueryRow(t.Context(), `SELECT 1`).Scan(new(int))
		_ = st.Update(t.Context(), func(tx *store.Tx) error {
			_ = tx.QueryRow(`SELECT 2`).Scan(new(int))
			if rows, err := tx.Query(`SELECT 3`); err == nil {
				rows.Close()
			}
			_, err := tx.Exec(`DELETE FROM missing`)
			return err
		})
		got := map[string]bool{}
		for key := range recorded.Range {
			got[key.(store.Statement).Query] = key.(store.Statement).Failed
		}
		want := map[string]bool{`SELECT 1`: false, `SELECT 2`: false, `SELECT 3`: false, `DELETE FROM missing`: true}
		if !maps.Equal(got, want) {
			t.Errorf("failure by statement = %v, want %v", got, want)
		}
	})
}
