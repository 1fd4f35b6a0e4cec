package store_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Each committed update counts once, even with group commit and retries.
func TestStatsCountCommittedUpdates(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		mustExec(t, s, `CREATE TABLE counter (n BIGINT)`)
		mustExec(t, s, `INSERT INTO counter (n) VALUES (0)`)
		before := s.Stats()
		const callers = 20
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				err := s.Update(t.Context(), func(tx *store.Tx) error {
					tx.IncrementCounter("tried")
					if i%2 == 0 {
						return errors.New("rejected")
					}
					_, err := tx.Exec(`UPDATE counter SET n = n + 1`)
					return err
				})
				if (err != nil) != (i%2 == 0) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		after := s.Stats()
		if after.Counters["tried"] != callers/2 ||
			after.Updates-before.Updates != callers/2 || after.Duration <= before.Duration {
			t.Errorf("Stats() went from %+v to %+v, want %d more updates", before, after, callers/2)
		}
	})
}
