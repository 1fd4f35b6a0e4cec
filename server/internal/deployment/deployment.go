// Package deployment stores deployments, applies their state changes and
// summarizes them. On a node an app is identified by its name, and at most one
// of its deployments there is live (currently installed).
package deployment

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Row is a stored deployment.
type Row struct {
	api.Deployment
	RevisionID  string   // the revision may have been pruned
	Seq         int64    // sequence number of the last command that changed the deployment
	HostAccess  bool     // the revision has root-equivalent settings, such as bind mounts
	Services    []string // service names from the spec, not those that the node reports
	Desired     int      // number of expected instances, excluding completed ones
	NodeActive  bool
	NodeOffline bool
}

// Live reports whether a deployment in this state is the one currently installed
// on its node, even if it is stopped.
func Live(state api.DeploymentState) bool {
	return state == api.DeploymentRunning || state == api.DeploymentDegraded ||
		state == api.DeploymentStopped
}

// Present reports whether the deployment may have instances on its node and is no
// longer in progress: it is live, or its outcome is unknown.
func (d Row) Present() bool { return Live(d.State) || d.State == api.DeploymentUnknown }

// IsActive is the SQL condition that the deployment d is in progress or present.
// It must be identical to the condition of deployments_active_idx.
const IsActive = `d.state IN ('waiting', 'starting', 'running', 'degraded', 'stopped', 'unknown')`

// IsAssigned is like [IsActive], but excludes a deployment that had ended and is
// active again only because its node reported it as running.
const IsAssigned = IsActive + ` AND NOT d.revived`

// IsOffline is the SQL condition that the node n has stopped sending heartbeats.
const IsOffline = `(NOT n.online AND n.seen_at > 0)`

const fromDeployments = ` FROM deployments d JOIN nodes n ON n.id = d.node_id `

func query(tx *store.Tx, clause string, args ...any) ([]Row, error) {
	rows, err := tx.Query(`
		SELECT d.id, d.app_id, d.app, d.node_id, n.name, n.status = 'active', d.revision,
			d.revision_id, d.state, d.message, d.command_id, d.seq, d.host_access, d.desired,
			d.services, d.instances, d.images, d.warnings, d.secrets, d.created_at, d.updated_at,
			n.seen_at, `+IsOffline+
		fromDeployments+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list deployments: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (d Row, err error) {
		var created, updated, seen int64
		err = row.Scan(&d.ID, &d.AppID, &d.App, &d.NodeID, &d.Node, &d.NodeActive, &d.Revision,
			&d.RevisionID, &d.State, &d.Message, &d.CommandID, &d.Seq, &d.HostAccess, &d.Desired,
			store.JSON(&d.Services), store.JSON(&d.Instances), store.JSON(&d.Images),
			store.JSON(&d.Warnings), store.JSON(&d.Secrets), &created, &updated, &seen, &d.NodeOffline)
		if d.NodeOffline {
			d.NodeOfflineSince = store.Time(seen)
		}
		d.CreatedAt, d.UpdatedAt = time.UnixMilli(created).UTC(), time.UnixMilli(updated).UTC()
		return d, err
	})
}

// Get returns the deployment with the given ID, or [api.NotFound].
func Get(tx *store.Tx, id string) (Row, error) {
	found, err := query(tx, `WHERE d.id = $1`, id)
	if err != nil {
		return Row{}, err
	}
	if len(found) == 0 {
		return Row{}, api.Errorf(api.NotFound, "deployment %q not found", id)
	}
	return found[0], nil
}

// List returns the rows for a page of deployments, newest first.
func List(tx *store.Tx, filter store.Filter, req api.PageRequest) ([]Row, error) {
	filter.Add("d.id < ?", req.After)
	// This condition is always true. It matches the partial index
	// deployments_list_idx, which other queries must not use.
	filter.Require("d.id <> ''")
	clause, args := filter.PageClause("d.id DESC", req.PageLimit())
	return query(tx, clause, args...)
}

// Active returns the deployments that are in progress or present, oldest first.
// An empty app name or node ID matches all apps or all active nodes.
func Active(tx *store.Tx, appName, nodeID string) ([]Row, error) {
	var filter store.Filter
	filter.Add("d.app = ?", appName)
	filter.Add("d.node_id = ?", nodeID)
	if nodeID == "" {
		filter.Add("n.status = ?", string(api.StatusActive))
	}
	clause, args := filter.Clause(`AND ` + IsActive + ` ORDER BY d.id`)
	return query(tx, clause, args...)
}

// Node identifies a node that has an app.
type Node struct{ ID, Name string }

// Nodes returns the active nodes on which an app is in progress or present, sorted
// by name with offline nodes last. The result is cached and must not be modified.
func Nodes(tx *store.Tx, appName string) ([]Node, error) {
	return store.Cached(tx, "nodes of app "+appName, func() ([]Node, error) {
		rows, err := tx.Query(`
			SELECT n.id, n.name FROM nodes n
			WHERE n.status = 'active'
				AND n.id IN (SELECT d.node_id FROM deployments d WHERE d.app = $1 AND `+IsActive+`)
			ORDER BY `+IsOffline+`, n.name`, appName)
		if err != nil {
			return nil, fmt.Errorf("list nodes of app: %w", err)
		}
		return store.Collect(rows, func(row store.Scanner) (n Node, err error) {
			err = row.Scan(&n.ID, &n.Name)
			return n, err
		})
	})
}

// Services returns the names of a deployment's app and services. They are empty
// unless the deployment exists and belongs to the node.
func Services(tx *store.Tx, nodeID, id string) (app string, services []string, err error) {
	err = tx.QueryRow(`SELECT app, services FROM deployments WHERE id = $1 AND node_id = $2`,
		id, nodeID).Scan(&app, store.JSON(&services))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", nil, fmt.Errorf("read services of deployment: %w", err)
	}
	return app, services, nil
}

// InProgress returns all deployments that are waiting or starting.
func InProgress(tx *store.Tx) ([]Row, error) {
	return query(tx, `WHERE `+IsActive+` AND d.state IN ('waiting', 'starting')`)
}

// ActiveIDs returns the IDs of the deployments that are present on a node, and
// optionally those in progress.
func ActiveIDs(tx *store.Tx, nodeID string, inProgress bool) ([]string, error) {
	return tx.QueryStrings(`
		SELECT d.id FROM deployments d
		WHERE d.node_id = $1 AND `+IsActive+` AND ($2 OR d.state NOT IN ('waiting', 'starting'))`,
		nodeID, inProgress)
}

// RevisionsInUse returns the IDs of an app's revisions that are in progress or
// present on an active node.
func RevisionsInUse(tx *store.Tx, appName string) ([]string, error) {
	return tx.QueryStrings(`
		SELECT r.id FROM revisions r JOIN apps a ON a.id = r.app_id
		WHERE a.name = $1 AND EXISTS (SELECT 1`+fromDeployments+`
			WHERE d.app = $1 AND d.revision_id = r.id AND n.status = 'active' AND `+IsActive+`)`, appName)
}

// AnyHostAccess reports whether an active node may be running a revision of the app
// that has host access (see [Row.HostAccess]).
func AnyHostAccess(tx *store.Tx, appID string) (bool, error) {
	ids, err := tx.QueryStrings(`SELECT d.id`+fromDeployments+`
		WHERE d.app_id = $1 AND d.host_access AND n.status = 'active' AND `+IsActive+` LIMIT 1`, appID)
	return len(ids) > 0, err
}

// StartedNodes returns the IDs of the active nodes that began to deploy an app
// at minRevision or later. Even a failed deploy can leave logs and volumes.
func StartedNodes(tx *store.Tx, appID string, minRevision int64) ([]string, error) {
	return tx.QueryStrings(`SELECT DISTINCT d.node_id`+fromDeployments+`
		WHERE d.app_id = $1 AND d.revision >= $2 AND d.started AND n.status = 'active'`,
		appID, minRevision)
}

// Images returns the images that a node used for a revision, by service.
func Images(tx *store.Tx, revisionID, nodeID string) (map[string]api.NodeImage, error) {
	found, err := query(tx, `WHERE d.revision_id = $1 AND d.node_id = $2 ORDER BY d.ran DESC, d.id DESC LIMIT 1`,
		revisionID, nodeID)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return found[0].Images, nil
}

// HostAccessApps returns the set of apps that have run with host access on a
// node, or tried to, and have not run without it since.
func HostAccessApps(tx *store.Tx, nodeID string) (map[string]bool, error) {
	names, err := tx.QueryStrings(`
		SELECT app FROM deployments WHERE node_id = $1 AND started GROUP BY app
		HAVING MAX(CASE WHEN host_access THEN id ELSE '' END) >
			MAX(CASE WHEN ran AND NOT host_access THEN id ELSE '' END)`, nodeID)
	apps := map[string]bool{}
	for _, name := range names {
		apps[name] = true
	}
	return apps, err
}

// UsesFile reports whether an active deployment on a node refers to an upload.
func UsesFile(tx *store.Tx, nodeID, fileID string) (used bool, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM deployments d JOIN spec_files f ON f.owner_id = d.revision_id
		WHERE d.node_id = $1 AND f.file_id = $2 AND `+IsActive, nodeID, fileID).Scan(&used)
	return used, err
}

// CountUpdatingNodes counts the nodes on which a deploy of an app is in progress,
// except for those that went offline after they began it.
func CountUpdatingNodes(tx *store.Tx, appName string) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(DISTINCT d.node_id)`+fromDeployments+`
		WHERE d.app = $1 AND d.state IN ('waiting', 'starting')
			AND (d.state = 'waiting' OR NOT `+IsOffline+`)`, appName).Scan(&n)
	return n, err
}

// CountForRevision counts the deployments of a revision by state.
func CountForRevision(tx *store.Tx, revisionID string) (map[api.DeploymentState]int, error) {
	rows, err := tx.Query(`
		SELECT state, COUNT(*) FROM deployments WHERE revision_id = $1 GROUP BY state`, revisionID)
	if err != nil {
		return nil, fmt.Errorf("count deployments: %w", err)
	}
	counts := map[api.DeploymentState]int{}
	_, err = store.Collect(rows, func(row store.Scanner) (n int, err error) {
		var state api.DeploymentState
		err = row.Scan(&state, &n)
		counts[state] = n
		return n, err
	})
	return counts, err
}

// Prune deletes finished deployments that exceed the retention limits. Those of
// retained revisions are kept, because a rollback needs their images.
func Prune(ctx context.Context, st *store.Store, retention store.Retention) error {
	const expired = ` FROM deployments d
		WHERE NOT ` + IsActive + ` AND d.revision_id NOT IN (SELECT id FROM revisions) `
	return st.Prune(ctx, retention, `SELECT d.updated_at`+expired+`ORDER BY d.updated_at DESC`, `
		DELETE FROM deployments
		WHERE id IN (SELECT d.id`+expired+`AND d.updated_at < $1 ORDER BY d.updated_at LIMIT $2)`)
}

// PurgeNode deletes one batch of a node's deployments and reports whether there
// were any.
func PurgeNode(tx *store.Tx, nodeID string) (bool, error) {
	tx.MarkChanged(store.Deployments, nodeID)
	return tx.ExecAffected(`
		DELETE FROM deployments
		WHERE id IN (SELECT id FROM deployments WHERE node_id = $1 LIMIT 500)`, nodeID)
}

// AnyActive reports whether an app is in progress or present on an active node.
func AnyActive(tx *store.Tx, appName string) (bool, error) {
	ids, err := tx.QueryStrings(`SELECT d.id`+fromDeployments+`
		WHERE d.app = $1 AND n.status = 'active' AND `+IsActive+` LIMIT 1`, appName)
	return len(ids) > 0, err
}
