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

// Start recalls the mark. After a change of keys that has no entry, since the server
// was killed in that moment, it writes one: by that the keys of now vouch for what came
// before.
func (s *Service) Start(ctx context.Context) error {
	last, key, err := s.last(ctx)
	if err != nil {
		return err
	}
	if err := s.LoadCheckpoint(); err != nil && last.Seq > 0 {
		s.log.Warn("the mark of the audit is made anew: what was cut off before is not noticed", "because", err)
	}
	if now := s.authority.Signer().ID; last.Seq > 0 && key != now {
		if err := s.write(ctx, Action{Call: "beckon server"}, api.AuditOK, "the signing key is "+now+" now, and was "+key, 1); err != nil {
			return err
		}
	}
	s.written.Store(true)
	if err := s.Checkpoint(ctx); err != nil { // as on a full disk, which keeps no server from its start
		s.log.Warn("the mark of the audit is an older one", "err", err)
	}
	return nil
}

// LoadCheckpoint reads what was noted outside of the database.
func (s *Service) LoadCheckpoint() error {
	text, err := os.ReadFile(s.checkpointPath)
	if err != nil {
		return fmt.Errorf("read the mark of the audit: %w", err)
	}
	var m api.AuditCheckpoint
	if err := json.Unmarshal(text, &m); err != nil {
		return fmt.Errorf("read the mark of the audit, %s: %w", s.checkpointPath, err)
	}
	s.marked = m
	return nil
}

func (s *Service) last(ctx context.Context) (m api.AuditCheckpoint, key string, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		m, key, err = LastEntry(tx)
		return err
	})
	return m, key, err
}

// LastEntry is the newest entry, and the key that signed it.
func LastEntry(tx *store.Tx) (m api.AuditCheckpoint, key string, err error) {
	var at int64
	err = tx.QueryRow(`SELECT seq, hash, at, key_id FROM audit ORDER BY seq DESC LIMIT 1`).Scan(&m.Seq, &m.Hash, &at, &key)
	if errors.Is(err, sql.ErrNoRows) {
		return m, "", nil
	}
	if err != nil {
		return m, "", fmt.Errorf("read the end of the audit: %w", err)
	}
	m.At = time.UnixMilli(at).UTC()
	return m, key, nil
}

// Checkpoint notes the newest entry outside of the database, so that a chain whose end was
// cut off is known by that. It goes on from what is noted only where that is still
// in the database: else it stays, and VerifyAudit tells.
func (s *Service) Checkpoint(ctx context.Context) error {
	if !s.written.Swap(false) {
		return nil
	}
	err := s.mark(ctx)
	if err != nil {
		s.written.Store(true)
	}
	return err
}

func (s *Service) mark(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, _, err := s.last(ctx)
	if err != nil || last.Seq == 0 && s.marked.Seq == 0 {
		return err
	}
	var kept string
	err = s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT hash FROM audit WHERE seq = $1`, s.marked.Seq).Scan(&kept)
	})
	switch {
	case err != nil && !errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("look for the marked entry: %w", err)
	case kept != s.marked.Hash:
		s.log.Error("the audit was changed or cut off: `beckon audit verify` says where", "marked", s.marked.Seq, "newest", last.Seq)
		return nil
	}
	text, err := json.Marshal(last)
	if err != nil {
		return fmt.Errorf("encode mark: %w", err)
	}
	if err := durable.Write(s.checkpointPath, append(text, '\n'), 0o600); err != nil {
		return err
	}
	s.marked = last
	return nil
}
