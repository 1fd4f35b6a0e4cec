package catalog

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// tombstoneAge is how long the record of a deleted backup is retained after its
// files are gone. A stale node report or storage scan could otherwise recreate it.
const tombstoneAge = 24 * time.Hour

// maxPrunedPerCommand keeps a backup.prune payload small.
const maxPrunedPerCommand = 500

// planRetention returns a task that deletes the backups that [backupschedule.Expired]
// selects. subjectKey identifies what was backed up; see [backuprecord.SubjectKey].
func planRetention(tx *store.Tx, subjectKey string) (*task, error) {
	backups, err := backuprecord.Select(tx,
		`WHERE b.subject_key = $1 AND b.deleted_at = 0 ORDER BY b.id DESC`, subjectKey)
	if err != nil {
		return nil, err
	}
	schedules, err := backupschedule.Select(tx, `WHERE s.subject_key = $1`, subjectKey)
	if err != nil {
		return nil, err
	}
	inUse, err := backuprecord.InUse(tx)
	if err != nil {
		return nil, err
	}
	expired := backupschedule.Expired(backups, schedules, inUse)
	return taskForEach(expired, func(r backuprecord.Record) error {
		return backuprecord.Delete(tx, r, "retention")
	}), nil
}

// taskForEach returns a task that applies fn to each record, or nil if there are none.
func taskForEach(records []backuprecord.Record, fn func(backuprecord.Record) error) *task {
	if len(records) == 0 {
		return nil
	}
	return &task{run: func() (err error) {
		for i := 0; i < len(records) && err == nil; i++ {
			err = fn(records[i])
		}
		return err
	}}
}

// deletedWithCopies returns the IDs of deleted backups that still have an off-node copy.
func deletedWithCopies(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`SELECT id FROM backups WHERE deleted_at <> 0 AND copy_id <> ''`)
}

func (s *Service) planCopyDeletion(tx *store.Tx, backupID string) (*task, error) {
	records, err := backuprecord.Select(tx, `WHERE b.id = $1 AND b.copy_id <> ''`, backupID)
	return taskForEach(records, func(r backuprecord.Record) error {
		if err := s.cfg.Transfers.Delete(tx, r.CopyID); err != nil {
			return err
		}
		r.Copy, r.CopyID = backuprecord.Step{}, ""
		return backuprecord.Save(tx, r)
	}), err
}

// prunable matches the deleted backups whose local files should be deleted at
// time $1.
const prunable = `b.deleted_at <> 0 AND b.on_node AND b.command_id = '' AND b.retry_at <= $1 AND n.status = 'active'`

func nodesToPrune(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`SELECT DISTINCT n.id FROM backups b JOIN nodes n ON n.id = b.node_id WHERE `+prunable,
		tx.Now.UnixMilli())
}

// planPrune returns a task that tells a node to remove the files of deleted backups.
func (s *Service) planPrune(tx *store.Tx, nodeID string) (*task, error) {
	if wait, err := nodeOffline(tx, nodeID); err != nil || wait {
		return nil, err
	}
	records, err := backuprecord.Select(tx, `WHERE `+prunable+` AND b.node_id = $2 ORDER BY b.id LIMIT $3`,
		tx.Now.UnixMilli(), nodeID, maxPrunedPerCommand)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	return &task{
		run: func() error {
			var p api.PruneBackupsPayload
			for _, r := range records {
				p.BackupIDs = append(p.BackupIDs, r.ID)
			}
			commandID, err := enqueue(tx, s, nodeID, api.PruneBackups, p)
			if err != nil {
				return err
			}
			return taskForEach(records, func(r backuprecord.Record) error {
				r.CommandID = commandID
				return backuprecord.Save(tx, r)
			}).run()
		},
		fail: func(reason string) error {
			s.cfg.Log.Warn("cannot delete backups from a node; will retry", "node", nodeID, "err", reason)
			return taskForEach(records, func(r backuprecord.Record) error {
				retryLater(tx, &r)
				return backuprecord.Save(tx, r)
			}).run()
		},
	}, nil
}

func recordPruneResult(tx *store.Tx, e commandResult) error {
	for _, id := range e.BackupIDs {
		r, err := backuprecord.Lookup(tx, id)
		if err != nil {
			return err
		}
		if r.CommandID != e.commandID {
			continue
		}
		// Set the retry delay even after a success, in case the node reports the file again.
		r.CommandID, r.OnNode = "", e.failure != ""
		retryLater(tx, &r)
		if err := backuprecord.Save(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// isOldTombstone matches the deleted backups that have had no files since time $1.
// For a server backup, an empty copy_state means that its file was deleted.
const isOldTombstone = `
	b.deleted_at <> 0 AND b.deleted_at < $1 AND b.retry_at < $1 AND b.copy_id = '' AND b.command_id = ''
	AND (b.subject_type <> 'server' OR b.copy_state = '')
	AND NOT (b.on_node AND EXISTS (SELECT 1 FROM nodes WHERE id = b.node_id AND status = 'active'))`

func oldTombstones(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`SELECT b.id FROM backups b WHERE `+isOldTombstone, tx.Now.Add(-tombstoneAge).UnixMilli())
}

func planTombstoneRemoval(tx *store.Tx, backupID string) (*task, error) {
	records, err := backuprecord.Select(tx, `WHERE `+isOldTombstone+` AND b.id = $2`,
		tx.Now.Add(-tombstoneAge).UnixMilli(), backupID)
	return taskForEach(records, func(r backuprecord.Record) error {
		_, err := tx.Exec(`DELETE FROM backups WHERE id = $1`, r.ID)
		return err
	}), err
}
