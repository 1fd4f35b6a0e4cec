package database

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Report implements [api.PostDatabaseReport].
func (s *Service) Report(ctx context.Context, req api.DatabaseReport) (api.EmptyResult, error) {
	nodeID := auth.CallerFrom(ctx).Node
	var unmanaged []api.DatabaseStatus
	reportErr := s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
		unmanaged, err = s.applyReport(tx, nodeID, req)
		return err
	})
	for _, status := range unmanaged { // in separate transactions, because a rejected report is rolled back
		if err := s.recordUnmanaged(ctx, nodeID, status); err != nil {
			return api.EmptyResult{}, err
		}
	}
	return api.EmptyResult{}, reportErr
}

// applyReport stores a report. It returns the databases that it ignored or rejected,
// even if it also returns an error.
func (s *Service) applyReport(
	tx *store.Tx, nodeID string, req api.DatabaseReport,
) (unmanaged []api.DatabaseStatus, err error) {
	if err := s.takeOver(tx, nodeID, req); err != nil {
		return nil, err
	}
	for _, status := range req.Databases {
		r, err := findOnNode(tx, nodeID, status.DatabaseID)
		switch {
		case errors.Is(err, api.NotFound):
			if err = s.adopt(tx, nodeID, status); err == nil {
				_, err = findOnNode(tx, nodeID, status.DatabaseID)
			}
		case err == nil && r.RemovedAt == 0:
			err = s.applyStatus(tx, r, status)
		}
		switch {
		case errors.Is(err, api.NotFound):
			unmanaged = append(unmanaged, status)
		case errors.Is(err, api.NotOwner):
			return append(unmanaged, status), err
		case err != nil:
			return nil, err
		}
	}
	for _, log := range req.Logs {
		_, err := findOnNode(tx, nodeID, log.DatabaseID)
		if err == nil {
			err = appendLog(tx, log)
		}
		if err != nil && !errors.Is(err, api.NotFound) {
			return unmanaged, err
		}
	}
	backups, err := s.withoutForgedSubjects(tx, req.Backups)
	if err != nil {
		return unmanaged, err
	}
	return unmanaged, backuprecord.Reconcile(tx, nodeID, backups)
}

// withoutForgedSubjects omits the backups of databases that the server never created.
func (s *Service) withoutForgedSubjects(tx *store.Tx, backups []api.LocalBackup) (valid []api.LocalBackup, err error) {
	genuine := map[api.Subject]bool{}
	for _, b := range backups {
		if _, checked := genuine[b.Subject]; !checked {
			if genuine[b.Subject], err = s.isGenuine(tx, b.Subject); err != nil {
				return nil, err
			}
		}
		if genuine[b.Subject] {
			valid = append(valid, b)
		}
	}
	return valid, nil
}

// isGenuine reports whether the subject of a reported backup is a volume, a database
// that has a record, or a database whose record was lost in a server restore. It does
// not check which node owns the database; [backuprecord.Reconcile] does that.
func (s *Service) isGenuine(tx *store.Tx, subject api.Subject) (bool, error) {
	if subject.Type == api.SubjectVolume {
		return true, nil
	}
	if known, err := dbrecord.Select(tx, `WHERE d.id = $1`, subject.DatabaseID); err != nil || len(known) > 0 {
		return err == nil, err
	}
	return s.lostInRestore(tx, subject.DatabaseID, subject.Database)
}

// lostInRestore reports whether a server restore may explain why a database has no
// record. The MAC in the ID must prove that the server created the database, and the
// ID must date from between a server backup and its restore. A valid ID from any other
// time belongs to a removed database, whose former node must not be able to recreate
// the record.
func (s *Service) lostInRestore(tx *store.Tx, id, name string) (bool, error) {
	if ok, err := dbrecord.IsAuthentic(tx, s.cfg.Vault, id, name); err != nil || !ok {
		return false, err
	}
	return event.MayBeLost(tx, id)
}

// findOnNode returns a database, or [api.NotOwner] if it is on another node.
func findOnNode(tx *store.Tx, nodeID, id string) (dbrecord.Record, error) {
	r, err := dbrecord.Find(tx, id)
	if err == nil && r.NodeID != nodeID {
		err = errNotOwner(id)
	}
	return r, err
}

func errNotOwner(id string) error {
	return api.Errorf(api.NotOwner, "database %s belongs to another node", id)
}

// reorderWindow is how long an outdated report may still arrive after a command's
// result. During that time, a report that contradicts the record is ignored.
const reorderWindow = 10 * time.Second

func (s *Service) applyStatus(tx *store.Tx, r dbrecord.Record, status api.DatabaseStatus) error {
	running := status.State == api.DatabaseRunning
	diverged := status.ProvisionedBy != "" && status.ProvisionedBy != r.ProvisionedBy
	changing := r.CommandID != "" || tx.Now.Sub(time.UnixMilli(r.CommandEndedAt)).Abs() < reorderWindow
	if changing && (diverged || running != r.Running) {
		return nil
	}
	if diverged {
		if err := s.resolveDivergence(tx, &r, status); err != nil {
			return err
		}
	}
	before := r
	setStatus(tx, &r, running, status)
	r.WantStopped = r.WantStopped && !running
	if kind := transitionEvent(before, r); kind != "" {
		if err := event.RecordStateChange(tx, newEvent(r, kind, r.Message)); err != nil {
			return err
		}
	}
	return dbrecord.Save(tx, r)
}

// setStatus copies the status that a node reported into r.
func setStatus(tx *store.Tx, r *dbrecord.Record, running bool, status api.DatabaseStatus) {
	// Retain the reason for a failed start, which a later report may not repeat.
	if running || r.Running || status.Message != "" {
		r.Message = cleanMessage(status.Message)
	}
	if !running || status.UsedBytes == nil && r.Running {
		status.UsedBytes = r.Usage.UsedBytes
	}
	r.Running, r.HasRun = running, r.HasRun || running || status.ProvisionedBy != ""
	r.Usage, r.ReportedAt = status.DatabaseUsage, tx.Now.UnixMilli()
}

func transitionEvent(before, after dbrecord.Record) (kind string) {
	switch {
	case before.Running && !after.Running:
		return "database_stopped"
	case !after.Running:
		return ""
	case after.Usage.ReadOnly && !before.Usage.ReadOnly:
		return "database_storage_full"
	case !before.Running:
		return "database_running"
	case before.Usage.ReadOnly && !after.Usage.ReadOnly:
		return "database_writable"
	}
	return ""
}

// resolveDivergence handles a database for which the node and the server disagree
// about the last db.provision command that was applied. The server then does not know
// which password the database has.
func (s *Service) resolveDivergence(tx *store.Tx, r *dbrecord.Record, status api.DatabaseStatus) error {
	s.cfg.wake(tx)
	r.ProvisionedBy, r.PasswordStale = status.ProvisionedBy, true
	var known bool
	err := tx.QueryRow(`SELECT COUNT(*) > 0 FROM commands WHERE id = $1`, status.ProvisionedBy).Scan(&known)
	if err != nil {
		return fmt.Errorf("look up command: %w", err)
	}
	if known {
		// A result was lost or the node's disk was rolled back. The record is current.
		return nil
	}
	// The server was restored, and the node is ahead of it. The stored password may
	// have been rotated because it leaked, so it must not be applied again.
	if status.Spec != nil {
		r.StorageBytes, r.MemBytes = status.Spec.StorageBytes, status.Spec.MemBytes
	}
	if err := s.changePassword(tx, r, rand.Text()); err != nil {
		return err
	}
	return event.RecordStateChange(tx,
		newEvent(*r, "database_password_stale", "changed after the server's backup; it will get a new password"))
}

// adopt recreates the record of a database that was lost in a server restore. It
// does nothing unless the ID proves that the server created the database. No app may
// link to the database until an admin allows it again.
func (s *Service) adopt(tx *store.Tx, nodeID string, status api.DatabaseStatus) error {
	if status.Spec == nil {
		return nil
	}
	if ok, err := s.lostInRestore(tx, status.DatabaseID, status.Spec.Name); err != nil || !ok {
		return err
	}
	if existing, err := dbrecord.OnNode(tx, nodeID); err != nil || len(existing) >= api.MaxNodeDatabases {
		return err
	}
	n, err := node.Find(tx, nodeID)
	if err != nil {
		return err
	}
	if other, err := findByName(tx, status.Spec.Name); err != nil || other.NameConflictNode != "" {
		return err
	} else if other.ID != "" {
		other.NameConflictNode = n.Name
		return dbrecord.Save(tx, other)
	}
	r := dbrecord.Record{
		ID: status.DatabaseID, DatabaseSpec: *status.Spec, NodeID: n.ID, Node: n.Name,
		CreatedAt: tx.Now.UnixMilli(), ProvisionedBy: status.ProvisionedBy,
		HasRun: true, // assume that it has data
	}
	setStatus(tx, &r, status.State == api.DatabaseRunning, status)
	r.WantStopped = status.State == api.DatabaseStopped && status.Message == ""
	if err := s.changePassword(tx, &r, rand.Text()); err != nil {
		return err
	}
	if err := dbrecord.Save(tx, r); err != nil {
		return err
	}
	return event.Record(tx, newEvent(r, "database_adopted", "found on node "+n.Name))
}
