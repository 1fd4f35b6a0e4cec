package revision

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// PutSpec encrypts and stores the spec of owner, which is an app or revision ID,
// and records the uploads that it uses. It returns the hex SHA-256 of the stored
// [api.RevisionContent].
func (s *Store) PutSpec(tx *store.Tx, owner, appName string, spec api.AppSpec) (string, error) {
	if err := DeleteSpec(tx, owner); err != nil {
		return "", err
	}
	for _, archive := range spec.Archives() {
		_, err := tx.Exec(`
			INSERT INTO spec_files (owner_id, file_id, app) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			owner, archive.FileID, appName)
		if err != nil {
			return "", fmt.Errorf("store file reference: %w", err)
		}
	}
	return s.putContent(tx, vaultID(owner), spec)
}

func (s *Store) putContent(tx *store.Tx, id string, spec api.AppSpec) (string, error) {
	content, err := json.Marshal(api.RevisionContent{Salt: rand.Text(), Spec: spec})
	if err != nil {
		return "", fmt.Errorf("encode spec: %w", err)
	}
	digest := sha256.Sum256(content)
	return hex.EncodeToString(digest[:]), s.vault.Put(tx, id, content)
}

// Content returns the exact bytes whose digest [Store.PutSpec] returned, along
// with the spec that they encode. For a revision, that is what nodes receive.
func (s *Store) Content(tx *store.Tx, owner string) ([]byte, api.AppSpec, error) {
	var decoded api.RevisionContent
	content, err := s.vault.Get(tx, vaultID(owner))
	if err == nil {
		err = json.Unmarshal(content, &decoded)
	}
	if err != nil {
		return nil, api.AppSpec{}, fmt.Errorf("read spec of %s: %w", owner, err)
	}
	return content, decoded.Spec, nil
}

// Spec returns the complete spec of an app or revision, as it was authored.
func (s *Store) Spec(tx *store.Tx, owner string) (api.AppSpec, error) {
	_, spec, err := s.Content(tx, authoredOwner(owner))
	if errors.Is(err, vault.ErrNotFound) {
		_, spec, err = s.Content(tx, owner)
	}
	return spec, err
}

// authoredOwner returns the owner ID under which a revision's original spec, as the
// operator wrote it, is stored. That spec is stored only if it differs from the spec that
// nodes receive. Nodes may download only the uploads recorded under the revision's own
// ID, so the separate owner ID prevents them from reading build contexts.
func authoredOwner(revisionID string) string { return revisionID + "/authored" }

// DeleteSpec deletes a stored spec, if there is one, and releases its uploads.
func DeleteSpec(tx *store.Tx, owner string) error {
	if _, err := tx.Exec(`DELETE FROM spec_files WHERE owner_id = $1`, owner); err != nil {
		return fmt.Errorf("delete file references: %w", err)
	}
	return vault.Delete(tx, vaultID(owner))
}

// AppsUsingFile returns the sorted names of the apps whose current spec or
// retained revisions refer to an upload.
func AppsUsingFile(tx *store.Tx, fileID string) ([]string, error) {
	return tx.QueryStrings(`SELECT DISTINCT app FROM spec_files WHERE file_id = $1 ORDER BY app`, fileID)
}

func vaultID(owner string) string { return "spec/" + owner }
