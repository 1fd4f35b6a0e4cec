package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// ScanStorage compares the contents of backup storage with the backup records in the
// database. It adds records for stored backups that a restored server's database lacks.
// It marks off-node copies that have disappeared from storage, so that their nodes
// upload them again. The record of a missing copy is retained, because the storage
// may only be unmounted or misconfigured.
func (s *Service) ScanStorage(ctx context.Context) error {
	defer s.cfg.Hub.Nudge(topic)
	return errors.Join(s.scanCopies(ctx), s.scanServerBackups(ctx))
}

func (s *Service) scanCopies(ctx context.Context) error {
	unknown, missingIDs, err := s.cfg.Transfers.Scan(ctx)
	if err != nil && !errors.Is(err, transfer.ErrUnreadableManifest) {
		return err
	}
	missing := map[string]bool{}
	for _, id := range missingIDs {
		missing[id] = true
	}
	isMissing := func(r backuprecord.Record) bool { return missing[r.CopyID] }
	if err := s.markMissing(ctx, `b.copy_id <> ''`, isMissing); err != nil {
		return err // adoptCopy would treat the replacement of a missing copy as a duplicate
	}
	for _, c := range unknown {
		err = errors.Join(err, s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return s.adoptCopy(tx, c) }))
	}
	return err
}

// markMissing updates CopyMissing in the records that match an SQL condition.
func (s *Service) markMissing(
	ctx context.Context, condition string, missing func(backuprecord.Record) bool,
) error {
	changed := func(tx *store.Tx, extra string, args ...any) (ids []string, err error) {
		records, err := backuprecord.Select(tx, `WHERE b.deleted_at = 0 AND `+condition+extra, args...)
		for _, r := range records {
			if missing(r) != r.CopyMissing {
				ids = append(ids, r.ID)
			}
		}
		return ids, err
	}
	return s.runJob(ctx, job{
		name: "record the presence of backup",
		list: func(tx *store.Tx) ([]string, error) { return changed(tx, "") },
		plan: func(tx *store.Tx, id string) (*task, error) {
			if ids, err := changed(tx, ` AND b.id = $1`, id); len(ids) == 0 {
				return nil, err
			}
			r, err := backuprecord.Lookup(tx, id)
			return &task{run: func() error {
				if r.CopyMissing = !r.CopyMissing; r.CopyMissing {
					return recordCopy(tx, r, "the copy is missing from backup storage")
				}
				return recordCopy(tx, r, "")
			}}, err
		},
	})
}

// adoptCopy creates or updates the record for an off-node copy that the database does
// not list, because the server was restored to a state from before the copy was stored.
// The copy's metadata was written by the server, so it takes precedence over what a
// node has reported.
func (s *Service) adoptCopy(tx *store.Tx, c transfer.StoredCopy) error {
	var b api.Backup
	if err := json.Unmarshal(c.Metadata, &b); err != nil {
		return fmt.Errorf("decode metadata of copy %s: %w", c.ID, err)
	}
	if err := s.cfg.Transfers.Adopt(tx, c); err != nil {
		return err
	}
	r, err := backuprecord.Lookup(tx, b.ID)
	if err != nil {
		return err
	}
	if r.HasCopy() && r.CopyID != c.ID && r.SHA256 == b.SHA256 {
		return s.cfg.Transfers.Delete(tx, c.ID) // a duplicate
	}
	for _, id := range []string{r.CopyID, r.UploadID} {
		if id == c.ID {
			continue
		}
		if err := s.cfg.Transfers.Delete(tx, id); err != nil {
			return err
		}
	}
	if backuprecord.SubjectKey(r.Subject) != backuprecord.SubjectKey(b.Subject) {
		if _, err := tx.Exec(`DELETE FROM backups WHERE id = $1`, b.ID); err != nil {
			return fmt.Errorf("replace backup record: %w", err)
		}
		r = backuprecord.Record{ID: b.ID, Subject: b.Subject}
	}
	if r.UploadID != "" {
		r.UploadID, r.CommandID = "", ""
	}
	r.OnNode = r.OnNode || r.State != api.BackupSucceeded
	r.Kind, r.Schedule, r.Version, r.CreatedAt = b.Kind, b.Schedule, b.Version, b.CreatedAt.UnixMilli()
	r.CopyID, r.CopyMissing = c.ID, false
	return recordStored(tx, r, b, "backup_recovered")
}

func (s *Service) scanServerBackups(ctx context.Context) error {
	started := s.cfg.Clock().UnixMilli()
	list, err := s.cfg.ServerBackups.List(ctx)
	if err != nil {
		return err
	}
	stored, ids := map[string]api.Backup{}, []string{}
	for _, b := range list {
		stored[b.ID], ids = b, append(ids, b.ID)
	}
	err = s.markMissing(ctx, `b.subject_key = 'server' AND b.state = 'succeeded'`, func(r backuprecord.Record) bool {
		return stored[r.ID].ID == "" && (r.CopyMissing || r.Copy.EndedAt < started)
	})
	return errors.Join(err, s.runJob(ctx, job{
		name: "recover backup",
		list: func(*store.Tx) ([]string, error) { return ids, nil },
		plan: func(tx *store.Tx, id string) (*task, error) {
			r, err := backuprecord.Lookup(tx, id)
			switch {
			case err != nil:
				return nil, err
			case r.ID == "":
				r = backuprecord.Record{
					ID: id, Subject: api.Subject{Type: api.SubjectServer}, Kind: api.BackupRecovered,
					CreatedAt: stored[id].CreatedAt.UnixMilli(),
				}
			case r.Subject.Type != api.SubjectServer || r.State != api.BackupFailed || r.DeletedAt != 0:
				// Skip recorded backups, except a failed one that was stored anyway.
				return nil, nil
			}
			return &task{run: func() error { return recordStored(tx, r, stored[id], "backup_recovered") }}, nil
		},
	}))
}
