package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// retryDelay is the time between a failed command and the next automatic one.
const retryDelay = 5 * time.Minute

// Run calls [Service.Reconcile] once per interval, and whenever a database or a
// deployment changes, until ctx is done.
func (s *Service) Run(ctx context.Context, interval time.Duration) {
	s.cfg.Hub.RunOnChange(ctx, interval, []string{controller.Topic}, func() {
		if err := s.Reconcile(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Error("background job failed; will retry", "job", "reconcile databases", "err", err)
		}
	})
}

// Reconcile takes the next automatic step for each database that needs one. It
// sends the current password to nodes that may not have applied it, redeploys the apps
// that have an old password, and purges databases that were removed
// [api.DatabasePurgeDelay] ago.
func (s *Service) Reconcile(ctx context.Context) error {
	var due []dbrecord.Record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		due, err = dbrecord.Select(tx, `
			WHERE d.command_id = ''
				AND (d.password_stale AND n.status = 'active' OR d.redeploying OR d.removed_at BETWEEN 1 AND $1)`,
			tx.Now.Add(-api.DatabasePurgeDelay).UnixMilli())
		return err
	})
	for _, r := range due {
		stepErr := s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return s.reconcileDatabase(tx, r.ID) })
		if stepErr != nil {
			err = errors.Join(err, fmt.Errorf("database %s: %w", r.Name, stepErr))
		}
	}
	return err
}

func (s *Service) reconcileDatabase(tx *store.Tx, id string) error {
	r, err := dbrecord.Find(tx, id)
	if errors.Is(err, api.NotFound) {
		return nil
	} else if err != nil || r.CommandID != "" {
		return err
	}
	pausedAt, err := fleetpause.Since(tx)
	if err != nil {
		return err
	}
	paused := !pausedAt.IsZero()
	switch gone := r.RemovedAt != 0 || !r.NodeActive; {
	case gone && r.Redeploying:
		// Leave PasswordStale set, in case another node takes over the database.
		return s.finishRotation(tx, r, []string{"the database is " + string(r.State)})
	case r.Redeploying && !r.PasswordStale && (!paused || r.CommandEndedAt >= pausedAt.UnixMilli()):
		// While the fleet is paused, redeploy only if an operator has applied the
		// password since the pause began.
		return s.redeployApps(tx, r)
	case paused || tx.Now.UnixMilli() < r.RetryAt:
		return nil
	case r.RemovedAt != 0 && !tx.Now.Before(r.PurgeTime()):
		return s.beginPurge(tx, r)
	case r.PasswordStale && r.State == api.DatabaseRunning:
		return s.repairPassword(tx, r)
	}
	return nil
}

// repairPassword applies the stored password, unless that could lock out an app that
// the server cannot redeploy.
func (s *Service) repairPassword(tx *store.Tx, r dbrecord.Record) error {
	if reported, err := controller.HasReported(tx, r.NodeID); err != nil || !reported {
		return err
	}
	links, err := loadLinks(tx, r)
	if err != nil || slices.ContainsFunc(links, func(l link) bool { return l.rotationBlocker(r) != "" }) {
		return err
	}
	return s.queueAutomatic(tx, &r, func() error { return s.provision(tx, &r, r.DatabaseSpec) })
}

// queueAutomatic calls queue if the node is online, and stores the record. If the
// node cannot accept the command, it is tried again later.
func (s *Service) queueAutomatic(tx *store.Tx, r *dbrecord.Record, queue func() error) error {
	if online, err := s.nodeOnline(tx, r.NodeID); err != nil || !online {
		return err
	}
	if err := queue(); isRejection(err) {
		r.RetryAt = tx.Now.Add(retryDelay).UnixMilli()
		s.cfg.Log.Warn("node cannot accept a database command; will retry", "database", r.Name, "err", err)
	} else if err != nil {
		return err
	}
	return dbrecord.Save(tx, *r)
}

// isRejection reports whether err means that the node cannot accept a command, as
// opposed to a storage error.
func isRejection(err error) bool {
	cause, ok := errors.AsType[*api.Error](err)
	return ok && cause.NextAction() == api.ActionGiveUp
}

// redeployApps makes one attempt to redeploy each app that has an old password. It
// finishes the rotation when no redeploy is pending.
func (s *Service) redeployApps(tx *store.Tx, r dbrecord.Record) error {
	if reported, err := controller.HasReported(tx, r.NodeID); err != nil || !reported {
		return err
	}
	links, err := loadLinks(tx, r)
	if err != nil {
		return err
	}
	var failures []string
	waiting := false
	for _, l := range links {
		if !l.hasOldPassword(r) {
			continue
		}
		failure, err := s.redeployApp(tx, r, l)
		if err != nil {
			return err
		}
		if failure == "" {
			waiting = true
		} else {
			failures = append(failures, failure)
		}
	}
	if waiting {
		return nil
	}
	return s.finishRotation(tx, r, failures)
}

// redeployApp requests a redeploy that gives a linked app the new password. It returns
// why the app cannot get the password, or "" if the redeploy is pending or in progress.
func (s *Service) redeployApp(tx *store.Tx, r dbrecord.Record, l link) (failure string, err error) {
	if failure = l.rotationBlocker(r); failure != "" {
		return failure, nil
	}
	if failure, err = l.redeployFailure(tx, r); err != nil || failure != "" {
		return failure, err
	}
	if err = s.controller.Redeploy(tx, l.app, r.NodeID); isRejection(err) {
		return fmt.Sprintf("app %s could not be redeployed (%s)", l.app, api.AsError(err).Detail), nil
	}
	return "", err
}

// finishRotation completes the database's unfinished rotate-password operations.
func (s *Service) finishRotation(tx *store.Tx, r dbrecord.Record, failures []string) error {
	state, message := api.OperationSucceeded, ""
	if len(failures) > 0 {
		state, message = api.OperationFailed, "the password was changed, but "+strings.Join(failures, "; ")
	}
	operations, err := operation.Unfinished(tx)
	if err != nil {
		return err
	}
	for _, op := range operations {
		if op.Kind == api.OperationRotatePassword && op.Subject.DatabaseID == r.ID {
			if err := s.cfg.Operations.Finish(tx, op, state, message); err != nil {
				return err
			}
		}
	}
	r.Redeploying = false
	return dbrecord.Save(tx, r)
}

// beginPurge deletes the backups of a removed database. The record is deleted last,
// once the node has deleted its files or is gone.
func (s *Service) beginPurge(tx *store.Tx, r dbrecord.Record) error {
	if failed, err := hasFailedRecovery(tx, r.ID); err != nil || failed {
		return err
	}
	if purged, err := backuprecord.PurgeDatabase(tx, r.ID); err != nil || !purged {
		return err
	}
	if !r.NodeActive {
		return purge(tx, r)
	}
	r.RetryAt = tx.Now.Add(retryDelay).UnixMilli() // in case the node is offline
	if err := dbrecord.Save(tx, r); err != nil {
		return err
	}
	return s.queueAutomatic(tx, &r, func() error {
		return enqueue(tx, s, &r, api.DBPurge, api.DBPayload{DatabaseID: r.ID})
	})
}

// hasFailedRecovery reports whether another database was created from a backup of
// the given database and never received the data. The other database counts even if it
// has been removed, because an operator removes it before retrying the recovery.
func hasFailedRecovery(tx *store.Tx, id string) (failed bool, err error) {
	err = tx.QueryRow(`
		SELECT EXISTS (
			SELECT 1 FROM databases d
			JOIN operations o ON o.database_id = d.id AND o.kind = 'create'
			JOIN backups b ON b.id = o.backup_id
			WHERE d.awaiting_restore AND b.database_id = $1)`, id).Scan(&failed)
	if err != nil {
		return false, fmt.Errorf("check for failed recoveries: %w", err)
	}
	return failed, nil
}

// purge deletes the record and log of a removed database.
func purge(tx *store.Tx, r dbrecord.Record) error {
	if _, err := tx.Exec(`DELETE FROM databases WHERE id = $1`, r.ID); err != nil {
		return fmt.Errorf("delete database: %w", err)
	}
	return event.Record(tx, newEvent(r, "database_purged", ""))
}
