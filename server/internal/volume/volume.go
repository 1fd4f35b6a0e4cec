// Package volume stores the inventory of app data that nodes report. Changing
// the inventory never affects the data itself.
package volume

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func query(tx *store.Tx, clause string, args ...any) ([]api.Volume, error) {
	rows, err := tx.Query(`
		SELECT v.id, v.node_id, n.name, v.app, v.volume_key, v.location, v.size_bytes, v.in_use,
			v.reported_at
		FROM volumes v JOIN nodes n ON n.id = v.node_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list volumes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (v api.Volume, err error) {
		var reported int64
		err = row.Scan(&v.ID, &v.NodeID, &v.Node, &v.App, &v.Key, &v.Location, &v.SizeBytes,
			&v.InUse, &reported)
		v.ReportedAt = time.UnixMilli(reported).UTC()
		return v, err
	})
}

// Get returns the volume with the given ID, or [api.NotFound].
func Get(tx *store.Tx, id string) (api.Volume, error) {
	found, err := query(tx, `WHERE v.id = $1`, id)
	if err != nil {
		return api.Volume{}, err
	}
	if len(found) == 0 {
		return api.Volume{}, api.Errorf(api.NotFound, "volume %q not found; see `beckon volume list`", id)
	}
	return found[0], nil
}

// List returns a page of the volumes that match filter, oldest first.
func List(tx *store.Tx, filter store.Filter, req api.PageRequest) (api.Page[api.Volume], error) {
	filter.Add("v.id > ?", req.After)
	clause, args := filter.PageClause("v.id", req.PageLimit())
	found, err := query(tx, clause, args...)
	if err != nil {
		return api.Page[api.Volume]{}, err
	}
	return store.Paginate(found, req.PageLimit(), func(v api.Volume) string { return v.ID })
}

// Nodes returns the IDs of the nodes that have volumes of an app.
func Nodes(tx *store.Tx, appName string) ([]string, error) {
	return tx.QueryStrings(`SELECT DISTINCT node_id FROM volumes WHERE app = $1`, appName)
}

// Inventory is the complete list of a node's volumes.
type Inventory struct {
	NodeID     string
	Volumes    []api.VolumeStatus
	Stale      map[string]bool // names of apps whose entries in Volumes are out of date and ignored
	HostAccess map[string]bool // apps whose new volumes only an admin may use
}

// Replace stores a node's inventory. Known volumes keep their IDs, and keep their
// last size if they were not measured.
func Replace(tx *store.Tx, inventory Inventory) error {
	previous, err := query(tx, `WHERE v.node_id = $1`, inventory.NodeID)
	if err != nil {
		return err
	}
	reported := map[[2]string]bool{} // by app name and volume key
	for _, v := range inventory.Volumes {
		if inventory.Stale[v.App] {
			continue
		}
		reported[[2]string{v.App, v.Key}] = true
		_, err := tx.Exec(`
			INSERT INTO volumes (id, node_id, app, volume_key, location, size_bytes, in_use,
				host_access, reported_at)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
			ON CONFLICT (node_id, app, volume_key) DO UPDATE SET location = $5, in_use = $7,
				size_bytes = COALESCE(excluded.size_bytes, volumes.size_bytes), reported_at = $9`,
			tx.NewID("vol"), inventory.NodeID, v.App, v.Key, v.Location, v.SizeBytes, v.InUse,
			inventory.HostAccess[v.App], tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("store volume: %w", err)
		}
	}
	for _, v := range previous {
		if !inventory.Stale[v.App] && !reported[[2]string{v.App, v.Key}] {
			if err := Delete(tx, v.NodeID, v.App, v.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// Delete removes a node's volumes from the inventory. An empty app name or key
// matches all.
func Delete(tx *store.Tx, nodeID, appName, key string) error {
	_, err := tx.Exec(`
		DELETE FROM volumes
		WHERE node_id = $1 AND ($2 = '' OR app = $2) AND ($3 = '' OR volume_key = $3)`,
		nodeID, appName, key)
	return err
}

// MarkUnused records that an app was removed from a node and its volumes were
// retained.
func MarkUnused(tx *store.Tx, nodeID, appName string) error {
	_, err := tx.Exec(`UPDATE volumes SET in_use = FALSE WHERE node_id = $1 AND app = $2`,
		nodeID, appName)
	return err
}

// SetHostAccess records whether an app now runs with host access (settings such as
// privileged mode, which only an admin may deploy) on a node. The flag remains on
// the volumes after the app is removed, so that its data stays restricted to
// admins.
func SetHostAccess(tx *store.Tx, nodeID, appName string, hostAccess bool) error {
	_, err := tx.Exec(`
		UPDATE volumes SET host_access = $3 WHERE node_id = $1 AND app = $2 AND host_access <> $3`,
		nodeID, appName, hostAccess)
	return err
}

// Usage is the total size of an app's measured volumes on one node.
type Usage struct {
	App, Node string // names
	Bytes     float64
}

// ListUsage returns the usage of every app on every active node.
func ListUsage(tx *store.Tx) ([]Usage, error) {
	// An integer sum of untrusted sizes could overflow.
	rows, err := tx.Query(`
		SELECT v.app, n.name, SUM(CAST(v.size_bytes AS DOUBLE PRECISION))
		FROM volumes v JOIN nodes n ON n.id = v.node_id
		WHERE v.size_bytes IS NOT NULL AND n.status = 'active' GROUP BY v.app, n.name`)
	if err != nil {
		return nil, fmt.Errorf("sum volume sizes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (u Usage, err error) {
		err = row.Scan(&u.App, &u.Node, &u.Bytes)
		return u, err
	})
}
