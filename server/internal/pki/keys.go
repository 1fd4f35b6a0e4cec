package pki

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Vault stores encrypted values in the database. See package vault.
type Vault interface {
	Get(tx *store.Tx, id string) ([]byte, error)
	Put(tx *store.Tx, id string, plaintext []byte) error
}

// vaultID identifies the value that holds the CA and signing keys.
const vaultID = "pki/keys"

// ErrNoKeys reports that the database has no CA and signing keys.
var ErrNoKeys = errors.New("the database has no CA")

// generationCache caches the generation number of the keys in the database, which
// increases whenever they change. It has one entry, under the empty string.
const generationCache = store.KeyedCache[int64]("fleet-keys")

// storedKeys is the JSON format of [Keys].
type storedKeys struct {
	Generation int64          `json:"generation"`
	Since      time.Time      `json:"since"`
	RestoredAt int64          `json:"restored_at_ms,omitempty"`
	Superseded []seal.Pin     `json:"superseded,omitempty"`
	Keys       []storedKeySet `json:"keys"` // the current keys, then the staged keys during a rotation
}

// storedKeySet holds two PEM bundles, each a private key and its certificate.
type storedKeySet struct {
	CA      string `json:"ca"`
	Signing string `json:"signing"`
}

func readGeneration(tx *store.Tx) (generation int64, err error) {
	err = tx.QueryRow(`SELECT generation FROM cluster_keys WHERE id = 1`).Scan(&generation)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, ErrNoKeys
	}
	return generation, err
}

// Read reads and validates the keys in the database. It returns [ErrNoKeys] if
// there are none.
func Read(tx *store.Tx, v Vault) (*Keys, error) {
	if _, err := readGeneration(tx); err != nil {
		return nil, err
	}
	data, err := v.Get(tx, vaultID)
	if err != nil {
		return nil, err
	}
	k, err := parseKeys(data, tx.Now)
	if err != nil {
		return nil, fmt.Errorf("read the fleet's keys: %w", err)
	}
	return k, nil
}

// save stores k. If two transactions do so concurrently, one of them is retried.
func (k *Keys) save(tx *store.Tx, v Vault) error {
	data, err := k.encode()
	if err != nil {
		return err
	}
	_, err = tx.Exec(`
		INSERT INTO cluster_keys (id, generation) VALUES (1, $1)
		ON CONFLICT (id) DO UPDATE SET generation = excluded.generation`, k.generation)
	if err != nil {
		return fmt.Errorf("store the fleet's keys: %w", err)
	}
	generationCache.Invalidate(tx, "")
	return v.Put(tx, vaultID, data)
}

func (k *Keys) encode() ([]byte, error) {
	stored := storedKeys{Generation: k.generation, Since: k.since, RestoredAt: k.restoredAt, Superseded: k.superseded}
	for _, set := range k.keySets() {
		ca, err := set.ca.encodePEM()
		if err != nil {
			return nil, err
		}
		signing, err := set.signing.encodePEM()
		if err != nil {
			return nil, err
		}
		stored.Keys = append(stored.Keys, storedKeySet{string(ca), string(signing)})
	}
	return json.Marshal(stored)
}

func parseKeys(data []byte, now time.Time) (k *Keys, err error) {
	var stored storedKeys
	if err := json.Unmarshal(data, &stored); err != nil {
		return nil, fmt.Errorf("data is corrupt: %w", err)
	}
	if stored.Generation < 1 || len(stored.Keys) < 1 || len(stored.Keys) > 2 {
		return nil, errors.New("data is corrupt: invalid generation or number of key sets")
	}
	k = &Keys{
		generation: stored.Generation, since: stored.Since, restoredAt: stored.RestoredAt,
		superseded: stored.Superseded,
	}
	for i, pem := range stored.Keys {
		var set keySet
		if set.ca, err = parseBundle([]byte(pem.CA)); err == nil {
			set.signing, err = parseBundle([]byte(pem.Signing))
		}
		if err == nil {
			err = checkKeys(set)
		}
		if err != nil {
			return nil, fmt.Errorf("data is corrupt: %w", err)
		}
		if i == 0 {
			k.current = set
		} else {
			k.next = &set
		}
	}
	return k, k.buildDocumentAndChain(now)
}
