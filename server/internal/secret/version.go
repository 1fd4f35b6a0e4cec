package secret

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// valuesAtVersion selects the values of secret set $1 as of version $2. The result
// is complete only if that version is current or pinned (retained by [Service.Pin]).
const valuesAtVersion = `(
	SELECT secret_id, name, version, encoded_bytes FROM secret_values
	WHERE secret_id = $1 AND version <= $2
	UNION ALL
	SELECT secret_id, name, version, encoded_bytes FROM secret_retained_values
	WHERE secret_id = $1 AND version <= $2 AND last_version >= $2) AS v`

// valueRef identifies a value in the vault.
type valueRef struct {
	set     string // set ID
	name    string
	version int64 // set version in which the value was stored
}

func (r valueRef) vaultID() string { return fmt.Sprintf("%s/%s/%d", r.set, r.name, r.version) }

// queryValues runs a query that returns secret_id, name and version.
func queryValues(tx *store.Tx, query string, args ...any) ([]valueRef, error) {
	rows, err := tx.Query(query, args...)
	if err != nil {
		return nil, fmt.Errorf("query secret values: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (r valueRef, err error) {
		err = row.Scan(&r.set, &r.name, &r.version)
		return r, err
	})
}

// deleteValues runs a DELETE statement on a table of values, and deletes the
// same values from the vault.
func deleteValues(tx *store.Tx, statement, setID string) error {
	refs, err := queryValues(tx, statement+` RETURNING secret_id, name, version`, setID)
	if err != nil {
		return err
	}
	for _, ref := range refs {
		if err := vault.Delete(tx, ref.vaultID()); err != nil {
			return err
		}
	}
	return nil
}

// retireValue moves the named value to secret_retained_values, so that it belongs
// to the set's current version but not to later ones. It reports whether the value
// existed. Call [pruneValues] afterward.
func retireValue(tx *store.Tx, current set, name string) (existed bool, err error) {
	_, err = tx.Exec(`
		INSERT INTO secret_retained_values (secret_id, name, version, last_version, encoded_bytes)
		SELECT secret_id, name, version, CAST($3 AS BIGINT), encoded_bytes
		FROM secret_values WHERE secret_id = $1 AND name = $2`, current.id, name, current.version)
	if err != nil {
		return false, err
	}
	return tx.ExecAffected(`DELETE FROM secret_values WHERE secret_id = $1 AND name = $2`, current.id, name)
}

// lockSet prevents one transaction from pinning a version while another deletes
// its values.
func lockSet(tx *store.Tx, setID string) error {
	if _, err := tx.Exec(`UPDATE secrets SET version = version WHERE id = $1`, setID); err != nil {
		return fmt.Errorf("lock secret set: %w", err)
	}
	return nil
}

// pruneValues deletes a set's old values that belong to no pinned version.
func pruneValues(tx *store.Tx, setID string) error {
	if err := lockSet(tx, setID); err != nil {
		return err
	}
	return deleteValues(tx, `
		DELETE FROM secret_retained_values WHERE secret_id = $1 AND NOT EXISTS (
			SELECT 1 FROM secret_pins p WHERE p.secret_id = $1
			AND p.version BETWEEN secret_retained_values.version AND secret_retained_values.last_version)`, setID)
}

// findVersion returns the named set as of a version, where 0 means the current
// one. It returns [api.SecretMissing] if that version is not stored.
func findVersion(tx *store.Tx, name string, version int64) (set, error) {
	found, err := list(tx, `WHERE s.name = $1`, name)
	if err != nil {
		return set{}, err
	}
	if len(found) == 0 {
		return set{}, api.Errorf(api.SecretMissing,
			"secret set %q not found; create it with `beckon secret set %[1]s` or remove it from the app", name)
	}
	item := found[0]
	if version == 0 || version == item.version {
		return item, nil
	}
	item.version = version
	var pinned bool
	err = tx.QueryRow(`
		SELECT EXISTS (SELECT 1 FROM secret_pins WHERE secret_id = $1 AND version = $2),
			COALESCE(SUM(encoded_bytes), 0) FROM `+valuesAtVersion, item.id, version).Scan(&pinned, &item.bytes)
	if err != nil {
		return set{}, fmt.Errorf("find secret set version: %w", err)
	}
	if !pinned {
		return set{}, api.Errorf(api.SecretMissing,
			"version %d of secret set %s is no longer stored; deploy the app again to use the current values",
			version, name)
	}
	return item, nil
}

// Pin retains the current versions of the named sets until [Unpin] is called
// with the same owner, such as a revision ID. It returns the versions by set
// name, or an error of [Service.CheckSets].
func (s *Service) Pin(tx *store.Tx, owner, app string, names []string) (map[string]int64, error) {
	sets, err := s.currentForApp(tx, app, names)
	if err != nil {
		return nil, err
	}
	versions := map[string]int64{}
	for _, item := range sets {
		versions[item.name] = item.version
	}
	return versions, pin(tx, owner, sets)
}

// PinVersions is like [Service.Pin], but versions maps each set's name to the
// version to pin. It returns [api.SecretMissing] unless each version is current or
// is already pinned.
func (s *Service) PinVersions(tx *store.Tx, owner, app string, versions map[string]int64) error {
	sets, err := findForApp(tx, app, versions)
	if err != nil {
		return err
	}
	return pin(tx, owner, sets)
}

// Fingerprint returns a keyed hash of the values in one version of a set. It
// distinguishes versions that have the same number, which happens when a set
// is changed after the server is restored from a backup. It returns
// [api.SecretMissing] if the version is not stored.
func (s *Service) Fingerprint(tx *store.Tx, name string, version int64) (string, error) {
	item, err := findVersion(tx, name, version)
	if err != nil {
		return "", err
	}
	decrypted, err := s.decrypt(tx, []set{item})
	if err != nil {
		return "", err
	}
	values, err := encode(decrypted[0].Values)
	if err != nil {
		return "", err
	}
	return s.vault.Fingerprint(tx, "secret-set/"+name, values)
}

func pin(tx *store.Tx, owner string, sets []set) error {
	for _, item := range sets {
		if err := lockSet(tx, item.id); err != nil {
			return err
		}
		_, err := tx.Exec(`
			INSERT INTO secret_pins (owner, secret_id, version) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			owner, item.id, item.version)
		if err != nil {
			return fmt.Errorf("pin secret set: %w", err)
		}
	}
	return nil
}

// Unpin releases an owner's pins and deletes the old values that no remaining pin
// needs.
func Unpin(tx *store.Tx, owner string) error {
	ids, err := tx.QueryStrings(`DELETE FROM secret_pins WHERE owner = $1 RETURNING secret_id`, owner)
	if err != nil {
		return fmt.Errorf("unpin secret sets: %w", err)
	}
	for _, id := range ids {
		if err := pruneValues(tx, id); err != nil {
			return err
		}
	}
	return nil
}
