package file

import (
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Sweep deletes files that have been unused for [api.UnusedFileTTL], and
// blobs that have no database row. It does nothing while the fleet is paused
// after a restore, because nodes may use files that appear to be unused.
func (s *Service) Sweep(ctx context.Context) error {
	return s.store.WithLock(ctx, lockName, store.LockExclusive, s.sweep)
}

func (s *Service) sweep(ctx context.Context) error {
	if paused, err := fleetpause.Active(ctx, s.store); err != nil || paused {
		return err
	}
	known := map[string]bool{} // by SHA-256 digest; true if the blob must be retained
	err := s.store.Update(ctx, func(tx *store.Tx) error {
		clear(known) // the transaction may be retried
		all, err := All(tx)
		if err != nil {
			return err
		}
		for _, f := range all {
			retained, err := s.refreshOrExpire(tx, f)
			if err != nil {
				return err
			}
			known[f.SHA256] = retained
		}
		return nil
	})
	if err != nil {
		return err
	}
	digests, err := s.blobs.List(ctx, blob.Files)
	for _, digest := range digests {
		if ctx.Err() != nil { // the lock may be lost
			return ctx.Err()
		}
		if !known[digest] {
			err = errors.Join(err, s.blobs.Delete(ctx, blob.Files, digest))
		}
	}
	return err
}

// All returns every file, ordered by ID.
func All(tx *store.Tx) ([]api.File, error) {
	rows, err := tx.Query(selectFiles + `ORDER BY id`)
	if err != nil {
		return nil, fmt.Errorf("list files: %w", err)
	}
	return store.Collect(rows, scan)
}

// refreshOrExpire updates the last-used time of a file that is needed, or
// deletes the row of one that has expired. It reports whether the file remains.
func (s *Service) refreshOrExpire(tx *store.Tx, f api.File) (bool, error) {
	apps, err := s.consumers.FileConsumers(tx, f.ID)
	if err != nil {
		return false, err
	}
	if len(apps) > 0 {
		_, err := tx.Exec(`UPDATE files SET last_used_at = $2 WHERE id = $1`, f.ID, tx.Now.UnixMilli())
		return true, err
	}
	// The no-op UPDATE locks the row if it has expired.
	expired, err := tx.ExecAffected(`UPDATE files SET last_used_at = last_used_at WHERE id = $1 AND last_used_at < $2`,
		f.ID, tx.Now.Add(-api.UnusedFileTTL).UnixMilli())
	if err != nil || !expired {
		return true, err
	}
	return false, DeleteRecord(tx, f.ID)
}
