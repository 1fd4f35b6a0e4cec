package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// sqliteWriteCheck checks that a SQLite database accepts writes. It caches the result for a
// second, because /readyz is unauthenticated.
type sqliteWriteCheck struct {
	mu        sync.Mutex
	checkedAt time.Time
	err       error
}

func (r *sqliteWriteCheck) check(ctx context.Context, st *store.Store) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.checkedAt.IsZero() && time.Since(r.checkedAt) < time.Second {
		return r.err
	}
	r.err = st.Update(context.WithoutCancel(ctx), func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE migrations SET name = name WHERE name = (SELECT MAX(name) FROM migrations)`)
		return err
	})
	r.checkedAt = time.Now()
	return r.err
}
