package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// Retention is how much is kept of what is over.
type Retention struct {
	Age  time.Duration // what is older goes
	Rows int           // of each table the newest, above 0; beyond them even younger ones go
}

// batch is how many rows are deleted at once, so that nobody waits long for the
// database.
const batch = 500

// Prune deletes what is over and older than h keeps. newest selects the moments of
// the rows in question, the newest first; oldest deletes at most $2 of those before
// $1, the oldest first.
func (s *Store) Prune(ctx context.Context, h Retention, newest, oldest string) error {
	var cut int64
	err := s.View(ctx, func(tx *Tx) error {
		cut = tx.Now.Add(-h.Age).UnixMilli()
		var last int64 // of those that are kept
		err := tx.QueryRow(newest+` LIMIT 1 OFFSET $1`, h.Rows-1).Scan(&last)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		cut = max(cut, last)
		return err
	})
	if err != nil {
		return fmt.Errorf("look for what is old: %w", err)
	}
	for some := true; some; {
		err := s.Update(ctx, func(tx *Tx) (err error) {
			some, err = tx.Changed(oldest, cut, batch)
			return err
		})
		if err != nil {
			return fmt.Errorf("delete what is old: %w", err)
		}
	}
	return nil
}
