package audit

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// storedCheckpoint is the JSON format of the checkpoint file.
type storedCheckpoint struct {
	api.AuditCheckpoint
	RestoredAt int64 `json:"restored_at_ms,omitempty"` // see [pki.Authority.RestoredAt]
}

// Start loads and updates the checkpoint, a file that records the latest audit entry
// so that truncation of the log can be detected.
func (s *Service) Start(ctx context.Context) error {
	last, err := s.lastEntry(ctx)
	if err != nil {
		return err
	}
	switch err := s.LoadCheckpoint(); {
	case err == nil || last.Seq == 0:
	case errors.Is(err, os.ErrNotExist) && s.store.Bus().MultiServer(): // normal for an additional server
		s.log.Info("creating this server's first audit checkpoint", "seq", last.Seq)
	default:
		s.log.Warn("creating a new audit checkpoint; this server cannot detect earlier truncation", "err", err)
	}
	s.poll.Store(s.store.Bus().MultiServer())
	s.dirty.Store(true)
	if err := s.Checkpoint(ctx); err != nil { // a full disk must not prevent startup
		s.log.Warn("failed to update the audit checkpoint", "err", err)
	}
	return nil
}

// LoadCheckpoint reads the checkpoint file. It ignores a checkpoint from before the
// latest restore, which may have run on another server. Call it before any
// concurrent use of s.
func (s *Service) LoadCheckpoint() error {
	data, err := os.ReadFile(s.checkpointPath)
	if err != nil {
		return fmt.Errorf("read audit checkpoint: %w", err)
	}
	var cp storedCheckpoint
	if err := json.Unmarshal(data, &cp); err != nil {
		return fmt.Errorf("parse audit checkpoint %s: %w", s.checkpointPath, err)
	}
	if cp.RestoredAt >= s.authority.RestoredAt() {
		s.checkpoint = cp.AuditCheckpoint
	}
	return nil
}

func (s *Service) lastEntry(ctx context.Context) (cp api.AuditCheckpoint, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		cp, err = LastEntry(tx)
		return err
	})
	return cp, err
}

// LastEntry returns a checkpoint for the latest entry. It is zero if the log is
// empty.
func LastEntry(tx *store.Tx) (cp api.AuditCheckpoint, err error) {
	var at int64
	err = tx.QueryRow(`SELECT seq, hash, at FROM audit ORDER BY seq DESC LIMIT 1`).Scan(&cp.Seq, &cp.Hash, &at)
	if errors.Is(err, sql.ErrNoRows) {
		return cp, nil
	}
	if err != nil {
		return cp, fmt.Errorf("read last audit entry: %w", err)
	}
	cp.At = time.UnixMilli(at).UTC()
	return cp, nil
}

// Checkpoint records the latest entry in the checkpoint file. If the previously
// recorded entry is no longer in the database, it logs an error and leaves the
// file unchanged, so that verification continues to report the tampering.
func (s *Service) Checkpoint(ctx context.Context) error {
	dirty := s.dirty.Swap(false)
	if !dirty && !s.poll.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last, err := s.lastEntry(ctx)
	if err == nil && (dirty || last != s.checked) {
		err = s.writeCheckpoint(ctx, last)
	}
	if err != nil {
		s.dirty.Store(true)
		return err
	}
	s.checked = last
	return nil
}

// writeCheckpoint implements [Service.Checkpoint]. s.mu must be held.
func (s *Service) writeCheckpoint(ctx context.Context, last api.AuditCheckpoint) error {
	if last.Seq == 0 && s.checkpoint.Seq == 0 {
		return nil
	}
	var storedHash string
	err := s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT hash FROM audit WHERE seq = $1`, s.checkpoint.Seq).Scan(&storedHash)
	})
	switch {
	case err != nil && !errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("read checkpointed audit entry: %w", err)
	case storedHash != s.checkpoint.Hash:
		s.log.Error("the audit log was modified or truncated; run `beckon audit verify` for details",
			"checkpoint_seq", s.checkpoint.Seq, "last_seq", last.Seq)
		return nil
	}
	data, err := json.Marshal(storedCheckpoint{last, s.authority.RestoredAt()})
	if err != nil {
		return fmt.Errorf("encode audit checkpoint: %w", err)
	}
	if err := durable.Write(s.checkpointPath, append(data, '\n'), 0o600); err != nil {
		return err
	}
	s.checkpoint = last
	return nil
}
