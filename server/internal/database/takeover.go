package database

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// takeOver reassigns the reported databases and volume backups to the reporting
// node, if they belong to a node that it replaced. The join token authorizes this,
// and the report shows that the machine has the data. See PROTOCOL.md, "Takeover
// after a rejoin".
func (s *Service) takeOver(tx *store.Tx, nodeID string, report api.DatabaseReport) error {
	predecessors, err := node.Predecessors(tx, nodeID)
	if err != nil || len(predecessors) == 0 {
		return err
	}
	n, err := node.Find(tx, nodeID)
	if err != nil {
		return err
	}
	for _, oldID := range predecessors {
		lost, err := dbrecord.OnNode(tx, oldID)
		if err != nil {
			return err
		}
		for _, r := range lost {
			reported := func(d api.DatabaseStatus) bool { return d.DatabaseID == r.ID }
			if r.State == api.DatabaseLost && slices.ContainsFunc(report.Databases, reported) {
				if err := s.moveDatabase(tx, r, n); err != nil {
					return err
				}
			}
		}
		if err := moveVolumeBackups(tx, oldID, n, report.Backups); err != nil {
			return err
		}
	}
	return nil
}

// moveDatabase reassigns a database whose node is gone ([api.DatabaseLost]), its
// backups and its schedules to another node.
func (s *Service) moveDatabase(tx *store.Tx, r dbrecord.Record, to node.Row) error {
	// The old node's commands ended when it was revoked, but an operation may still be
	// waiting for something else.
	operations, err := operation.Unfinished(tx)
	if err != nil {
		return err
	}
	for _, op := range operations {
		if op.Subject.DatabaseID == r.ID {
			op.WaitingOn = ""
			if err := s.cfg.Operations.Finish(tx, op, api.OperationFailed, "node "+r.Node+" was replaced"); err != nil {
				return err
			}
		}
	}
	moved, err := tx.ExecAffected(`
		UPDATE databases SET node_id = $3, node = $4, redeploying = FALSE, command_ended_at = 0, retry_at = 0
		WHERE id = $1 AND node_id = $2 AND removed_at = 0`, r.ID, r.NodeID, to.ID, to.Name)
	if err != nil {
		return fmt.Errorf("move database: %w", err)
	}
	if !moved {
		return errNotOwner(r.ID)
	}
	if err := moveBackups(tx, r.Subject(), to); err != nil {
		return err
	}
	s.cfg.wake(tx)
	detail := fmt.Sprintf("node %s took it over from the node that it replaced (%s)", to.Name, r.NodeID)
	r.NodeID = to.ID
	return event.Record(tx, newEvent(r, "database_adopted", detail))
}

// moveVolumeBackups moves the backups and schedules of the old node's volumes to the
// new node. It skips a volume unless the new node has reported one of its backups.
func moveVolumeBackups(tx *store.Tx, oldID string, to node.Row, local []api.LocalBackup) error {
	records, err := backuprecord.Select(tx, `WHERE b.node_id = $1 AND b.subject_type = $2`, oldID, api.SubjectVolume)
	if err != nil {
		return err
	}
	moved := map[api.Subject]bool{}
	for _, r := range records {
		reported := func(b api.LocalBackup) bool { return b.BackupID == r.ID }
		if !moved[r.Subject] && slices.ContainsFunc(local, reported) {
			moved[r.Subject] = true
			if err := moveBackups(tx, r.Subject, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveBackups moves the backup records and schedules of a subject to a node.
func moveBackups(tx *store.Tx, from api.Subject, n node.Row) error {
	to := from
	to.NodeID, to.Node = n.ID, n.Name
	if err := backuprecord.Move(tx, from, to); err != nil {
		return err
	}
	return backupschedule.Move(tx, from, to)
}

// unmanagedInterval is how often an unchanged database_unmanaged event is repeated.
const unmanagedInterval = 24 * time.Hour

// recordUnmanaged records an event for a database that a node is running although
// the server has no record of it on that node.
func (s *Service) recordUnmanaged(ctx context.Context, nodeID string, status api.DatabaseStatus) error {
	if status.State != api.DatabaseRunning || status.Spec == nil {
		return nil
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		current, err := findByName(tx, status.Spec.Name)
		if err != nil {
			return err
		}
		e := api.Event{
			Kind: "database_unmanaged", NodeID: nodeID, Subject: status.DatabaseID,
			Message: status.Spec.Name + ": running on this node, but not managed by the server",
		}
		if current.NodeActive {
			e.Message += "; the managed database with this name is " + current.ID + " on node " + current.Node
		}
		var recorded bool
		err = tx.QueryRow(`
			SELECT EXISTS (SELECT 1 FROM events WHERE node_id = $1 AND subject = $2 AND message = $3 AND at > $4)`,
			nodeID, e.Subject, e.Message, tx.Now.Add(-unmanagedInterval).UnixMilli()).Scan(&recorded)
		if err != nil || recorded {
			return err
		}
		return event.RecordFromAgent(tx, e)
	})
}
