package revision

import (
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// rawPrefix starts the vault ID of the spec of a raw deploy: a deploy command that
// an operator sends directly, with an inline spec, instead of deploying a stored
// app.
const rawPrefix = "command/"

// PutRawSpec is like [Store.PutSpec] for a raw deploy, which has no revision. The
// owner is the ID of the command or, if the command is sent to several nodes as a
// batch, the ID of the batch.
func (s *Store) PutRawSpec(tx *store.Tx, owner string, spec api.AppSpec) (string, error) {
	return s.putContent(tx, rawPrefix+owner, spec)
}

// RawContent returns the exact bytes whose digest [Store.PutRawSpec] returned,
// or [api.NotFound].
func (s *Store) RawContent(tx *store.Tx, owner string) ([]byte, error) {
	content, err := s.vault.Get(tx, rawPrefix+owner)
	if errors.Is(err, vault.ErrNotFound) {
		err = api.Errorf(api.NotFound, "the spec of %s is not stored; send the command again", owner)
	}
	return content, err
}

// PruneRawSpecs deletes the specs of raw deploys whose commands and batches have
// finished. An agent receives the spec when it acknowledges the command, and a
// finished command cannot be acknowledged.
func PruneRawSpecs(tx *store.Tx) error {
	_, err := tx.Exec(`
		DELETE FROM vault WHERE id LIKE $1 AND SUBSTR(id, $2) NOT IN (
			SELECT COALESCE(NULLIF(batch_id, ''), id) FROM commands
			WHERE state IN ('queued', 'delivered', 'acked')
			UNION SELECT id FROM batches WHERE state IN ('running', 'paused'))`,
		rawPrefix+"%", len(rawPrefix)+1)
	if err != nil {
		return fmt.Errorf("prune specs of raw deploys: %w", err)
	}
	return nil
}
