package secret

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rekey is api.RekeySecrets. Both keys are in the file until the last value is
// encrypted with the new one: whenever it is interrupted, the next start goes on.
func (s *Service) Rekey(ctx context.Context, _ api.RekeySecretsRequest) (res api.SecretKey, err error) {
	ctx = context.WithoutCancel(ctx) // it is better finished, whether its caller is there or not
	s.rekeying.Lock()
	defer s.rekeying.Unlock()
	if err := s.changeKey(); err != nil {
		return res, fmt.Errorf("make a new key: %w", err)
	}
	res.ID = s.keys.current().id
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "secrets_rekeyed", Message: "the key is " + res.ID})
	})
	if err != nil {
		return res, err
	}
	return res, s.encryptAnew(ctx)
}

// changeKey waits for those who store values: afterwards nobody does with the old
// key.
func (s *Service) changeKey() error {
	s.storing.Lock()
	defer s.storing.Unlock()
	return s.keys.change()
}

// Start finishes a change of keys that was interrupted.
func (s *Service) Start(ctx context.Context) error {
	s.rekeying.Lock()
	defer s.rekeying.Unlock()
	if s.keys.alone() {
		return nil
	}
	return s.encryptAnew(ctx)
}

// encryptAnew encrypts with the key in use what others have encrypted, some at a
// time so that nobody waits long, and then drops these.
func (s *Service) encryptAnew(ctx context.Context) error {
	for more := true; more; {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			with := s.keys.current()
			some, err := s.values(tx, `WHERE key_id <> $1 ORDER BY secret_id, name LIMIT 20`, with.id)
			if err != nil {
				return err
			}
			for _, v := range some {
				_, err := tx.Exec(`UPDATE secret_values SET key_id = $3, sealed = $4 WHERE secret_id = $1 AND name = $2`,
					v.set, v.name, with.id, with.seal(v.place, v.text))
				if err != nil {
					return err
				}
			}
			more = len(some) > 0
			return nil
		})
		if err != nil {
			return fmt.Errorf("encrypt secrets anew: %w", err)
		}
	}
	if err := s.keys.drop(); err != nil {
		return fmt.Errorf("drop the old key: %w", err)
	}
	return nil
}
