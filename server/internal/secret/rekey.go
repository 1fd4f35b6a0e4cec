package secret

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rekey handles [api.RekeySecrets]. It re-encrypts all values with a new key.
// The old key stays in the file until that finishes, so [Service.Start] can
// resume after an interruption.
func (s *Service) Rekey(ctx context.Context, _ api.RekeySecretsRequest) (res api.SecretKey, err error) {
	ctx = context.WithoutCancel(ctx) // finish even if the client disconnects
	s.rekeyMu.Lock()
	defer s.rekeyMu.Unlock()
	if err := s.rotateKey(); err != nil {
		return res, fmt.Errorf("generate key: %w", err)
	}
	res.ID = s.keys.current().id
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "secrets_rekeyed", Message: "new key " + res.ID})
	})
	if err != nil {
		return res, err
	}
	return res, s.reencrypt(ctx)
}

// rotateKey waits for in-flight writes before switching keys, so that nothing
// is encrypted with the old key afterward.
func (s *Service) rotateKey() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.keys.rotate()
}

// Start completes an interrupted key rotation, if there is one.
func (s *Service) Start(ctx context.Context) error {
	s.rekeyMu.Lock()
	defer s.rekeyMu.Unlock()
	if s.keys.hasSingleKey() {
		return nil
	}
	return s.reencrypt(ctx)
}

// reencrypt moves all values to the current key and then retires the old keys.
// It uses small transactions to avoid blocking other writers.
func (s *Service) reencrypt(ctx context.Context) error {
	for more := true; more; {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			dataKey := s.keys.current()
			batch, err := s.values(tx, `WHERE key_id <> $1 ORDER BY secret_id, name LIMIT 20`, dataKey.id)
			if err != nil {
				return err
			}
			for _, v := range batch {
				_, err := tx.Exec(`
					UPDATE secret_values SET key_id = $3, sealed = $4 WHERE secret_id = $1 AND name = $2`,
					v.set, v.name, dataKey.id, dataKey.seal(v.valueRef, v.text))
				if err != nil {
					return err
				}
			}
			more = len(batch) > 0
			return nil
		})
		if err != nil {
			return fmt.Errorf("re-encrypt secrets: %w", err)
		}
	}
	if err := s.keys.retireOld(); err != nil {
		return fmt.Errorf("retire old keys: %w", err)
	}
	return nil
}
