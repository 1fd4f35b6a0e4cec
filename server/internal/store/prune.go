package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// Retention limits how much history is stored.
type Retention struct {
	Age  time.Duration // maximum age of a row
	Rows int           // maximum number of rows per table; must be positive
}

// pruneBatchSize limits the rows deleted per transaction, so that pruning does
// not block other writers for long.
const pruneBatchSize = 500

// Prune deletes the rows that exceed the retention limits and releases the disk
// space they used.
//
// timesQuery must select the timestamps of the candidate rows, newest first.
// deleteQuery must delete at most $2 of the rows older than $1, oldest first.
func (s *Store) Prune(ctx context.Context, retention Retention, timesQuery, deleteQuery string) error {
	var cutoff int64
	err := s.View(ctx, func(tx *Tx) error {
		cutoff = tx.Now.Add(-retention.Age).UnixMilli()
		var oldestRetained int64
		err := tx.QueryRow(timesQuery+` LIMIT 1 OFFSET $1`, retention.Rows-1).Scan(&oldestRetained)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		cutoff = max(cutoff, oldestRetained)
		return err
	})
	if err != nil {
		return fmt.Errorf("find retention cutoff: %w", err)
	}
	for deleted := true; deleted; {
		err := s.Update(ctx, func(tx *Tx) (err error) {
			deleted, err = tx.ExecAffected(deleteQuery, cutoff, pruneBatchSize)
			return err
		})
		if err != nil {
			return fmt.Errorf("prune history: %w", err)
		}
	}
	if err := s.dialect.reclaimSpace(ctx, s); err != nil {
		return fmt.Errorf("reclaim disk space: %w", err)
	}
	return nil
}

// reclaimSpace shrinks the file by its free pages, 1,000 per transaction.
func (sqlite) reclaimSpace(ctx context.Context, s *Store) error {
	for more := true; more; {
		err := s.Update(ctx, func(tx *Tx) error {
			rows, err := tx.Query(`PRAGMA incremental_vacuum(1000)`)
			if err != nil {
				return err
			}
			defer rows.Close()
			more = false
			for rows.Next() { // each step frees one page
				more = true
			}
			return rows.Err()
		})
		if err != nil {
			return err
		}
	}
	// The file is truncated when the WAL is checkpointed.
	_, err := s.write.ExecContext(ctx, `PRAGMA wal_checkpoint(PASSIVE)`)
	return err
}

// reclaimSpace does nothing: autovacuum makes the space reusable.
func (postgres) reclaimSpace(context.Context, *Store) error {
	return nil
}
