package store

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"
)

// What goes with an update is there once when the update is, and not at all when it
// is not, also where the commit that several shared fails and each is tried again.
func TestCompanionsAreThereOnce(t *testing.T) {
	s := openTest(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	exec(t, s, `CREATE TABLE log (a BIGINT, b TEXT)`)
	refused := errors.New("refused by the rule")
	var wg sync.WaitGroup
	for i := range 60 {
		wg.Go(func() {
			note := func(what string) func(*Tx) error {
				return func(tx *Tx) error {
					_, err := tx.Exec(`INSERT INTO log VALUES ($1, $2)`, i, what)
					return err
				}
			}
			ctx := WithPreCommitHook(WithBeginHook(t.Context(), note("before")), note("behind"))
			if err := s.Update(WithoutHooks(ctx), func(*Tx) error { return nil }); err != nil {
				t.Error(err)
			}
			for range 2 {
				err := s.Mutate(ctx, func(tx *Tx) error {
					switch i % 3 {
					case 1:
						return refused
					case 2: // takes the whole transaction along
						_, err := tx.Exec(`ROLLBACK`)
						return errors.Join(err, refused)
					}
					_, err := tx.Exec(`INSERT INTO t VALUES ($1, 'x') ON CONFLICT DO NOTHING`, i)
					return err
				})
				if (err == nil) != (i%3 == 0) {
					t.Errorf("%d: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
	var all, pairs int
	err := s.View(t.Context(), func(tx *Tx) error {
		return tx.QueryRow(`
			SELECT (SELECT COUNT(*) FROM log), (SELECT COUNT(*) FROM t WHERE
				(SELECT COUNT(*) FROM log WHERE log.a = t.a AND b = 'before') = 1 AND (SELECT COUNT(*) FROM log WHERE log.a = t.a AND b = 'behind') = 1)`).
			Scan(&all, &pairs)
	})
	if err != nil || all != 40 || pairs != 20 {
		t.Errorf("there are %d companions, and %d updates have theirs, %v", all, pairs, err)
	}
}
