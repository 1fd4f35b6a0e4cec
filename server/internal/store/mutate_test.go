package store

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
)

// Update and Mutate both run a write transaction, but only Mutate also runs the
// hooks in the context, which record an API request's idempotency key and audit
// entry. Update must fail until those hooks have committed, or a handler could
// make an unaudited change.
func TestUpdateFailsWhileHooksArePending(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	noop := func(*Tx) error { return nil }
	insert := func(tx *Tx) error {
		_, err := tx.Exec(`INSERT INTO t (a) VALUES (1)`)
		return err
	}
	for name, ctx := range map[string]context.Context{
		"begin hook":      WithBeginHook(t.Context(), noop),
		"pre-commit hook": WithPreCommitHook(t.Context(), noop),
	} {
		if err := s.Update(ctx, insert); !errors.Is(err, ErrMutateRequired) || count(t, s) != 0 {
			t.Errorf("%s: Update() before Mutate = %v, want ErrMutateRequired and no rows", name, err)
		}
		if err := s.Mutate(ctx, noop); err != nil {
			t.Fatal(err)
		}
		if err := s.Update(ctx, noop); err != nil {
			t.Errorf("%s: Update() after Mutate = %v, want nil", name, err)
		}
	}
}

// Hooks commit exactly once if the mutation succeeds and never if it fails,
// even when a group commit fails and its updates are retried separately.
func TestMutateCommitsHooksOnce(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	exec(t, s, `CREATE TABLE log (a BIGINT, b TEXT)`)
	errRejected := errors.New("rejected")
	var wg sync.WaitGroup
	for i := range 60 {
		wg.Go(func() {
			logHook := func(name string) func(*Tx) error {
				return func(tx *Tx) error {
					_, err := tx.Exec(`INSERT INTO log VALUES ($1, $2)`, i, name)
					return err
				}
			}
			ctx := WithPreCommitHook(WithBeginHook(t.Context(), logHook("before")), logHook("after"))
			if err := s.Update(WithoutHooks(ctx), func(*Tx) error { return nil }); err != nil {
				t.Error(err)
			}
			for range 2 {
				err := s.Mutate(ctx, func(tx *Tx) error {
					switch i % 3 {
					case 1:
						return errRejected
					case 2: // aborts the shared transaction
						_, err := tx.Exec(`ROLLBACK`)
						return errors.Join(err, errRejected)
					}
					_, err := tx.Exec(`INSERT INTO t VALUES ($1, 'x') ON CONFLICT DO NOTHING`, i)
					return err
				})
				if (err == nil) != (i%3 == 0) {
					t.Errorf("caller %d: Mutate() = %v, want success for every third caller only", i, err)
				}
			}
		})
	}
	wg.Wait()
	var all, pairs int
	err := s.View(t.Context(), func(tx *Tx) error {
		return tx.QueryRow(`
			SELECT (SELECT COUNT(*) FROM log), (SELECT COUNT(*) FROM t WHERE
				(SELECT COUNT(*) FROM log WHERE log.a = t.a AND b = 'before') = 1 AND
				(SELECT COUNT(*) FROM log WHERE log.a = t.a AND b = 'after') = 1)`).
			Scan(&all, &pairs)
	})
	if err != nil || all != 40 || pairs != 20 {
		t.Errorf("got %d hook rows and %d mutations with both hooks, %v; want 40 and 20", all, pairs, err)
	}
}
