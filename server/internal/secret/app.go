package secret

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxDeliveries limits the recorded deliveries per set and node.
const maxDeliveries = 100

// CheckSets checks that the caller may add the named secret sets to an app. Call it
// before storing the app's new spec.
//
// It returns [api.SecretMissing] if a set does not exist, [api.SecretNotAllowed]
// if the app may not use one, and [api.SecretsTooLarge] if together they exceed
// the size limit.
func (s *Service) CheckSets(tx *store.Tx, app string, names []string) error {
	_, err := s.currentForApp(tx, app, names)
	return err
}

func (s *Service) currentForApp(tx *store.Tx, app string, names []string) ([]set, error) {
	versions := map[string]int64{}
	for _, name := range names {
		versions[name] = 0
	}
	sets, err := findForApp(tx, app, versions)
	if err != nil {
		return nil, err
	}
	for _, item := range sets {
		if err := s.checkAppLimitedToken(tx, app, item); err != nil {
			return nil, err
		}
	}
	return sets, nil
}

// checkAppLimitedToken checks that an app-limited operator token adds a set to an
// app only if the set's allowed apps include that app. Otherwise the token's holder
// could read the secrets of other apps and of nodes.
func (s *Service) checkAppLimitedToken(tx *store.Tx, app string, item set) error {
	if auth.AllowedApps(tx.CallerContext()) == nil || slices.Contains(item.allowedApps, app) {
		return nil
	}
	consumers, err := s.consumers.SecretConsumers(tx, item.name)
	if _, inUse := consumers[app]; inUse || err != nil {
		return err
	}
	return api.Errorf(api.SecretNotAllowed,
		"an app-limited token cannot add secret set %s to app %s; an admin must add the app to the set's allowed apps",
		item.name, app)
}

// findForApp returns the requested secret sets, sorted by name, or an error if app may
// not use them. versions maps each set's name to a version, or to 0 for the current one.
func findForApp(tx *store.Tx, app string, versions map[string]int64) (sets []set, err error) {
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		item, err := findVersion(tx, name, versions[name])
		if err != nil {
			return nil, err
		}
		if len(item.allowedApps) > 0 && !slices.Contains(item.allowedApps, app) {
			return nil, api.Errorf(api.SecretNotAllowed,
				"app %s may not use secret set %s; an admin must add the app to the set's allowed apps", app, name)
		}
		sets = append(sets, item)
	}
	return sets, checkSize("app "+app, sets)
}

// Size returns an upper bound in bytes on the size of the given versions of
// sets, encoded as JSON without HTML escaping. Version 0 means the current one.
// It returns [api.SecretMissing] if a version is not stored.
func (s *Service) Size(tx *store.Tx, versions map[string]int64) (size int, err error) {
	for name, version := range versions {
		item, err := findVersion(tx, name, version)
		if err != nil {
			return 0, err
		}
		size += int(item.size())
	}
	return size, nil
}

// Deliver decrypts the given versions of sets for a deploy command, and records
// that the node received them. Version 0 means the current one. The result is
// sorted by name, and the caller must protect it in transit.
//
// Sets may have changed since the command was queued, so Deliver can return the
// errors of [Service.CheckSets].
func (s *Service) Deliver(
	tx *store.Tx, to auth.Caller, app, commandID string, versions map[string]int64,
) ([]api.SecretSet, error) {
	sets, err := findForApp(tx, app, versions)
	if err != nil {
		return nil, err
	}
	for _, item := range sets {
		_, err := tx.Exec(`
			INSERT INTO secret_deliveries (secret_id, node_id, command_id, version, app, at)
			VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING`,
			item.id, to.Node, commandID, item.version, app, tx.Now.UnixMilli())
		if err != nil {
			return nil, fmt.Errorf("record secret delivery: %w", err)
		}
	}
	return s.decrypt(tx, sets)
}

// recentDeliveries returns the 50 most recent deliveries of a set.
func recentDeliveries(tx *store.Tx, s set) ([]api.SecretDelivery, error) {
	rows, err := tx.Query(`
		SELECT d.node_id, n.name, d.app, d.command_id, d.version, d.at
		FROM secret_deliveries d JOIN nodes n ON n.id = d.node_id
		WHERE d.secret_id = $1 ORDER BY d.at DESC, d.command_id DESC, d.version DESC LIMIT 50`, s.id)
	if err != nil {
		return nil, fmt.Errorf("list secret deliveries: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (d api.SecretDelivery, err error) {
		var at int64
		err = row.Scan(&d.NodeID, &d.Node, &d.App, &d.CommandID, &d.Version, &at)
		d.At = time.UnixMilli(at).UTC()
		return d, err
	})
}

// pruneDeliveries deletes the deliveries before cutoff, in Unix milliseconds,
// and those in excess of maxDeliveries.
func pruneDeliveries(tx *store.Tx, cutoff int64) error {
	_, err := tx.Exec(`
		DELETE FROM secret_deliveries WHERE (secret_id, command_id, version) IN (
			SELECT secret_id, command_id, version FROM (
				SELECT *, ROW_NUMBER() OVER (PARTITION BY secret_id, node_id ORDER BY at DESC, command_id DESC) AS n
				FROM secret_deliveries
			) AS ranked WHERE at < $1 OR n > $2)`, cutoff, maxDeliveries)
	return err
}
