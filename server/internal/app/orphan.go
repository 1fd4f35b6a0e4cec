package app

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// An orphan is a deployment on a node that the server has no record of, for example
// after the server is restored from an older backup. See [api.Orphan].

// maxOrphanBytes limits the data stored for the orphans of one node.
const maxOrphanBytes = 4 << 20

func queryOrphans(tx *store.Tx, clause string, args ...any) ([]api.Orphan, error) {
	rows, err := tx.Query(`
		SELECT o.id, o.app_id, o.app, o.node_id, n.name, o.revision, o.spec, o.state, o.message,
			o.instances, o.found_at
		FROM orphans o JOIN nodes n ON n.id = o.node_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list orphans: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (o api.Orphan, err error) {
		var found int64
		err = row.Scan(&o.ID, &o.AppID, &o.App, &o.NodeID, &o.Node, &o.Revision, store.JSON(&o.Spec),
			&o.State, &o.Message, store.JSON(&o.Instances), &found)
		o.FoundAt = time.UnixMilli(found).UTC()
		return o, err
	})
}

func getOrphan(tx *store.Tx, id string) (api.Orphan, error) {
	found, err := queryOrphans(tx, `WHERE o.id = $1`, id)
	if err != nil {
		return api.Orphan{}, err
	}
	if len(found) == 0 {
		return api.Orphan{}, api.Errorf(api.NotFound, "orphan %q not found; see `beckon orphan list`", id)
	}
	return found[0], nil
}

// orphanHint returns a status message if a node has an orphan of the app.
func orphanHint(tx *store.Tx, appName string) (string, error) {
	found, err := queryOrphans(tx, `WHERE o.app = $1 ORDER BY n.name LIMIT 1`, appName)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return fmt.Sprintf("orphaned on %s; see `beckon orphan list`", found[0].Node), nil
}

// CountOrphans returns the number of orphans on all nodes.
func CountOrphans(tx *store.Tx) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) FROM orphans`).Scan(&n)
	return n, err
}

// createOrphan stores an orphan unless the node has reached its limit. spec is
// nil if the recovery data is missing or invalid.
func createOrphan(tx *store.Tx, nodeID string, u api.UnexpectedDeployment, spec *api.AppSpec) error {
	var count, size int
	err := tx.QueryRow(`
		SELECT COUNT(*), COALESCE(SUM(LENGTH(recovery_data) + LENGTH(instances) + LENGTH(images)), 0)
		FROM orphans WHERE node_id = $1`, nodeID).Scan(&count, &size)
	if err != nil || count >= api.MaxOrphans || size >= maxOrphanBytes {
		return err
	}
	hostAccess := true
	if spec == nil {
		u.RecoveryData, u.Images = nil, nil
	} else {
		hostAccess, spec = len(spec.HostAccess()) > 0, new(spec.Redact())
	}
	_, err = tx.Exec(`
		INSERT INTO orphans (id, node_id, app_id, app, revision, spec, host_access, recovery_data,
			state, message, instances, images, found_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)`,
		u.DeploymentID, nodeID, u.AppID, u.App, u.Revision, store.JSON(spec), hostAccess,
		store.JSON(u.RecoveryData), u.State, u.Message, store.JSON(u.Instances), store.JSON(u.Images),
		tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store orphan: %w", err)
	}
	return event.RecordFromAgent(tx, api.Event{
		Kind: "orphan_found", NodeID: nodeID, AppID: u.AppID, App: u.App, Subject: u.DeploymentID,
		Message: fmt.Sprintf("revision %d of %s is %s but has no matching deployment", u.Revision, u.App, u.State),
	})
}

func updateOrphan(tx *store.Tx, o api.Orphan, r api.DeploymentReport) error {
	switch r.State {
	case api.DeploymentRemoved:
		return deleteOrphans(tx, o.NodeID, o.App, o.ID, r.Message)
	case api.DeploymentStarting:
		return nil
	}
	if len(r.Instances) == 0 {
		r.Instances = o.Instances
	}
	_, err := tx.Exec(`
		UPDATE orphans SET state = $2, message = $3, instances = $4
		WHERE id = $1 AND (state <> $2 OR message <> $3 OR instances <> $4)`,
		o.ID, r.State, r.Message, store.JSON(r.Instances))
	return err
}

// deleteOrphans deletes an app's orphans on a node. An empty id matches all.
func deleteOrphans(tx *store.Tx, nodeID, appName, id, reason string) error {
	orphans, err := queryOrphans(tx, `WHERE o.node_id = $1 AND o.app = $2 AND ($3 = '' OR o.id = $3)`,
		nodeID, appName, id)
	if err != nil {
		return err
	}
	for _, o := range orphans {
		if _, err := tx.Exec(`DELETE FROM orphans WHERE id = $1`, o.ID); err != nil {
			return fmt.Errorf("delete orphan: %w", err)
		}
		err := event.RecordFromAgent(tx, api.Event{
			Kind: "orphan_removed", NodeID: nodeID, AppID: o.AppID, App: o.App, Subject: o.ID, Message: reason,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// RemoveOrphan implements [api.RemoveOrphan]. The orphan's volumes are retained.
func (s *Service) RemoveOrphan(ctx context.Context, req api.RemoveOrphanRequest) (api.AppCommands, error) {
	return s.queueAndWait(ctx, req.WriteOptions, func(tx *store.Tx) ([]string, error) {
		o, err := getOrphan(tx, req.ID)
		if err != nil {
			return nil, err
		}
		_, n, err := findAppAndNodeForChange(tx, o.App, o.NodeID)
		if err != nil {
			return nil, err
		}
		p := api.RemovePayload{AppID: o.AppID, App: o.App, DeploymentID: o.ID}
		id, err := command.Enqueue(tx, s.commands, n, api.Remove, p)
		return []string{id}, err
	})
}
