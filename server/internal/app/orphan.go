package app

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Orphans are kept apart from the deployments, since all that is known of them is a
// node's word: it counts for nothing else until an operator has adopted them.
const selectOrphans = `
	SELECT o.id, o.app_id, o.app, o.node_id, n.name, o.revision, o.spec, o.state, o.message, o.instance, o.found_at
	FROM orphans o JOIN nodes n ON n.id = o.node_id `

func scanOrphan(row store.Scanner) (o api.Orphan, err error) {
	var found int64
	err = row.Scan(&o.ID, &o.AppID, &o.App, &o.NodeID, &o.Node, &o.Revision,
		store.JSON(&o.Spec), &o.State, &o.Message, store.JSON(&o.Instance), &found)
	o.FoundAt = time.UnixMilli(found).UTC()
	return o, err
}

func orphan(tx *store.Tx, id string) (api.Orphan, error) {
	o, err := scanOrphan(tx.QueryRow(selectOrphans+`WHERE o.id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return o, api.Errorf(api.NotFound, "orphan %q not found; see `beckon orphan list`", id)
	}
	if err != nil {
		return o, fmt.Errorf("read orphan: %w", err)
	}
	return o, nil
}

// ListOrphans implements [api.ListOrphans]. An orphan is an instance that a
// node reports but that belongs to no deployment of an existing app.
func (s *Service) ListOrphans(ctx context.Context, req api.ListOrphansRequest) (page api.Page[api.Orphan], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectOrphans+`
			WHERE ($1 = '' OR o.id < $1) AND ($2 = '' OR o.app_id = $2 OR o.app = $2) AND ($3 = '' OR o.node_id = $3 OR n.name = $3)
			ORDER BY o.id DESC LIMIT $4`, req.After, req.App, req.Node, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list orphans: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanOrphan, func(o api.Orphan) string { return o.ID })
		return err
	})
	return page, err
}

// CountOrphans returns the number of orphans on all nodes.
func CountOrphans(tx *store.Tx) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) FROM orphans`).Scan(&n)
	return n, err
}

// mostOfOrphans is how many bytes are kept of the orphans of one node.
const mostOfOrphans = 4 << 20

// keepFound makes an orphan of what a node has found, as far as there is room for
// what one node says.
func keepFound(tx *store.Tx, nodeID string, f api.UnexpectedDeployment) error {
	n, size := 0, 0
	err := tx.QueryRow(`SELECT COUNT(*), COALESCE(SUM(LENGTH(spec) + LENGTH(instance)), 0) FROM orphans WHERE node_id = $1`, nodeID).Scan(&n, &size)
	if err != nil {
		return fmt.Errorf("count orphans: %w", err)
	}
	if n >= api.MaxOrphans || size >= mostOfOrphans {
		return nil
	}
	_, err = tx.Exec(`
		INSERT INTO orphans (id, node_id, app_id, app, revision, spec, state, message, instance, found_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)`,
		f.DeploymentID, nodeID, f.AppID, f.App, f.Revision, store.JSON(f.Spec),
		f.State, f.Message, store.JSON(f.Instance), tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store orphan: %w", err)
	}
	return event.RecordFromAgent(tx, api.Event{
		Kind: "orphan_found", NodeID: nodeID, AppID: f.AppID, Subject: f.DeploymentID,
		Message: fmt.Sprintf("revision %d of %s is %s but has no matching deployment", f.Revision, f.App, f.State),
	})
}

// correctOrphan is correct for an orphan.
func correctOrphan(tx *store.Tx, o api.Orphan, r api.DeploymentReport) error {
	if r.State == api.DeploymentRemoved {
		return dropOrphan(tx, o, r.Message)
	}
	_, err := tx.Exec(`UPDATE orphans SET state = $2, message = $3, instance = $4 WHERE id = $1 AND (state <> $2 OR message <> $3 OR instance <> $4)`,
		o.ID, r.State, r.Message, store.JSON(cmp.Or(r.Instance, o.Instance)))
	if err != nil {
		return fmt.Errorf("update orphan: %w", err)
	}
	return nil
}

func dropOrphan(tx *store.Tx, o api.Orphan, why string) error {
	if _, err := tx.Exec(`DELETE FROM orphans WHERE id = $1`, o.ID); err != nil {
		return fmt.Errorf("delete orphan: %w", err)
	}
	return event.RecordFromAgent(tx, api.Event{
		Kind: "orphan_removed", NodeID: o.NodeID, AppID: o.AppID, Subject: o.ID, Message: why,
	})
}

// eachOrphan does do for every orphan that the clause selects.
func eachOrphan(tx *store.Tx, where string, do func(api.Orphan) error, args ...any) error {
	rows, err := tx.Query(selectOrphans+where, args...)
	if err != nil {
		return fmt.Errorf("select orphans: %w", err)
	}
	list, err := store.Collect(rows, scanOrphan)
	if err != nil {
		return err
	}
	for _, o := range list {
		if err := do(o); err != nil {
			return err
		}
	}
	return nil
}

// RemoveOrphan implements [api.RemoveOrphan]. It queues a remove command for
// the instance and waits up to req.Wait for it to finish.
func (s *Service) RemoveOrphan(ctx context.Context, req api.RemoveOrphanRequest) (res api.AppCommands, err error) {
	var id string
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		o, err := orphan(tx, req.ID)
		if err != nil {
			return err
		}
		n, err := node.Find(tx, o.NodeID)
		if err != nil {
			return err
		}
		id, err = command.Enqueue(tx, s.commands, n, api.Remove, api.RemovePayload{
			AppID: o.AppID, App: o.App, DeploymentID: o.ID,
		})
		return err
	})
	if err != nil {
		return res, err
	}
	fault.At("stored")
	res.WaitApplied = req.Wait > 0
	res.Items, err = s.commands.Await(ctx, []string{id}, req.Wait.Duration())
	return res, err
}
