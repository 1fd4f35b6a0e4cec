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

// Start loads and updates the checkpoint. If the last entry was signed with an
// old key, because the server was killed during a CA rotation, Start appends an
// entry so that the current key covers the whole chain.
func (s *Service) Start(ctx context.Context) error {
	last, keyID, err := s.lastEntry(ctx)
	if err != nil {
		return err
	}
	if err := s.LoadCheckpoint(); err != nil && last.Seq > 0 {
		s.log.Warn("creating a new audit checkpoint; earlier truncation cannot be detected", "err", err)
	}
	if currentKeyID := s.authority.Signer().ID; last.Seq > 0 && keyID != currentKeyID {
		message := "signing key changed from " + keyID + " to " + currentKeyID
		if err := s.write(ctx, Action{Operation: "beckon server"}, api.AuditOK, message, 1); err != nil {
			return err
		}
	}
	s.dirty.Store(true)
	if err := s.Checkpoint(ctx); err != nil { // a full disk must not prevent startup
		s.log.Warn("failed to update the audit checkpoint", "err", err)
	}
	return nil
}

// LoadCheckpoint reads the checkpoint file. Call it before any concurrent use
// of s.
func (s *Service) LoadCheckpoint() error {
	data, err := os.ReadFile(s.checkpointPath)
	if err != nil {
		return fmt.Errorf("read audit checkpoint: %w", err)
	}
	var cp api.AuditCheckpoint
	if err := json.Unmarshal(data, &cp); err != nil {
		return fmt.Errorf("parse audit checkpoint %s: %w", s.checkpointPath, err)
	}
	s.checkpoint = cp
	return nil
}

func (s *Service) lastEntry(ctx context.Context) (cp api.AuditCheckpoint, keyID string, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		cp, keyID, err = LastEntry(tx)
		return err
	})
	return cp, keyID, err
}

// LastEntry returns a checkpoint for the latest entry and the ID of the key
// that signed it. Both are zero if the log is empty.
func LastEntry(tx *store.Tx) (cp api.AuditCheckpoint, keyID string, err error) {
	var at int64
	err = tx.QueryRow(`SELECT seq, hash, at, key_id FROM audit ORDER BY seq DESC LIMIT 1`).
		Scan(&cp.Seq, &cp.Hash, &at, &keyID)
	if errors.Is(err, sql.ErrNoRows) {
		return cp, "", nil
	}
	if err != nil {
		return cp, "", fmt.Errorf("read last audit entry: %w", err)
	}
	cp.At = time.UnixMilli(at).UTC()
	return cp, keyID, nil
}

// Checkpoint records the latest entry in the checkpoint file. If the previously
// recorded entry is no longer in the database, it logs an error and leaves the
// file unchanged, so that verification continues to report the tampering.
func (s *Service) Checkpoint(ctx context.Context) error {
	if !s.dirty.Swap(false) {
		return nil
	}
	err := s.writeCheckpoint(ctx)
	if err != nil {
		s.dirty.Store(true)
	}
	return err
}

func (s *Service) writeCheckpoint(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, _, err := s.lastEntry(ctx)
	if err != nil || last.Seq == 0 && s.checkpoint.Seq == 0 {
		return err
	}
	var storedHash string
	err = s.store.View(ctx, func(tx *store.Tx) error {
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
	data, err := json.Marshal(last)
	if err != nil {
		return fmt.Errorf("encode audit checkpoint: %w", err)
	}
	if err := durable.Write(s.checkpointPath, append(data, '\n'), 0o600); err != nil {
		return err
	}
	s.checkpoint = last
	return nil
}
