package database

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// startOperation calls fn and creates an [api.Operation] that tracks the change. fn may
// modify the database's record and the operation, and may queue one command. If it
// queues none, the operation succeeds immediately.
func (s *Service) startOperation(
	ctx context.Context, req api.DatabaseActionRequest, kind api.OperationKind,
	fn func(*store.Tx, *dbrecord.Record, *api.Operation) error,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (op api.Operation, err error) {
		r, err := dbrecord.Find(tx, req.Database)
		if err != nil {
			return op, err
		}
		op = api.Operation{Kind: kind, Subject: r.Subject()}
		previous := r.CommandID
		if err := fn(tx, &r, &op); err != nil {
			return op, err
		}
		if err := dbrecord.Save(tx, r); err != nil {
			return op, err
		}
		if r.CommandID != previous {
			return operation.Create(tx, op, r.CommandID)
		}
		if op, err = operation.Create(tx, op); err != nil {
			return op, err
		}
		return op, s.cfg.Operations.Finish(tx, op, api.OperationSucceeded, "")
	})
}

// requireIdle returns [api.InvalidState] unless the database is in one of the
// given states and has no unfinished command.
func requireIdle(r *dbrecord.Record, states ...api.DatabaseState) error {
	if r.CommandID != "" && r.RemovedAt == 0 {
		return api.Errorf(api.InvalidState, "database %s has an unfinished change; "+
			"wait for it, or cancel it with `beckon command cancel %s`", r.Name, r.CommandID)
	}
	return r.RequireState(states...)
}

// enqueue queues a command on the database's node and sets r.CommandID.
func enqueue[P api.Payload, R any](tx *store.Tx, s *Service, r *dbrecord.Record, k api.Kind[P, R], p P) error {
	n, err := node.Find(tx, r.NodeID)
	if err == nil {
		r.CommandID, err = command.Enqueue(tx, s.commands, n, k, p)
	}
	return err
}

// provision queues the command that applies spec and the current password and
// starts the database. The record is updated with spec when the command succeeds.
func (s *Service) provision(tx *store.Tx, r *dbrecord.Record, spec api.DatabaseSpec) error {
	if _, err := node.EncryptionKey(tx, r.NodeID, ""); err != nil {
		return err
	}
	return enqueue(tx, s, r, api.DBProvision,
		api.DBProvisionPayload{DatabaseID: r.ID, DatabaseSpec: spec, RequireData: r.HasRun})
}

// Start implements [api.StartDatabase]. For a running database, it applies the
// settings and password again.
func (s *Service) Start(ctx context.Context, req api.DatabaseActionRequest) (api.OperationResponse, error) {
	start := func(tx *store.Tx, r *dbrecord.Record, _ *api.Operation) error {
		if err := requireIdle(r, api.DatabaseStopped, api.DatabaseFailed, api.DatabaseRunning); err != nil {
			return err
		}
		return s.provision(tx, r, r.DatabaseSpec)
	}
	return s.startOperation(ctx, req, api.OperationStart, start)
}

// Stop implements [api.StopDatabase].
func (s *Service) Stop(ctx context.Context, req api.DatabaseActionRequest) (api.OperationResponse, error) {
	stop := func(tx *store.Tx, r *dbrecord.Record, op *api.Operation) error {
		if err := requireIdle(r, api.DatabaseRunning, api.DatabaseStopped); err != nil {
			return err
		}
		links, err := loadLinks(tx, *r)
		if err != nil {
			return err
		}
		if len(links) > 0 {
			op.Warnings = []string{"these apps cannot connect until the database is started: " +
				api.Abbreviate(appNames(links))}
		}
		return enqueue(tx, s, r, api.DBStop, api.DBPayload{DatabaseID: r.ID})
	}
	return s.startOperation(ctx, req, api.OperationStop, stop)
}

// Update implements [api.UpdateDatabase]. The allowed apps change at once. If the
// database was stopped or has never run, new limits apply when it starts.
func (s *Service) Update(ctx context.Context, req api.UpdateDatabaseRequest) (api.OperationResponse, error) {
	update := func(tx *store.Tx, r *dbrecord.Record, _ *api.Operation) error {
		if req.AllowedApps != nil {
			if err := setAllowedApps(tx, r, req.AllowedApps); err != nil {
				return err
			}
		}
		if req.StorageBytes == nil && req.MemBytes == nil {
			return nil
		}
		if err := requireIdle(r, api.DatabaseRunning, api.DatabaseStopped, api.DatabaseFailed); err != nil {
			return err
		}
		spec := r.DatabaseSpec
		spec.StorageBytes = *cmp.Or(req.StorageBytes, &r.StorageBytes)
		spec.MemBytes = *cmp.Or(req.MemBytes, &r.MemBytes)
		tx.AddAuditNote(fmt.Sprintf("limits of database %s: %d MiB storage, %d MiB memory",
			r.Name, spec.StorageBytes>>20, spec.MemBytes>>20))
		// Send the new limits even if the database has crashed. Otherwise, the node
		// would restart it with the old ones.
		if r.HasRun && !r.WantStopped {
			return s.provision(tx, r, spec)
		}
		r.DatabaseSpec = spec
		return nil
	}
	return s.startOperation(ctx, req.DatabaseActionRequest, api.OperationUpdate, update)
}

// setAllowedApps refuses to remove an app that is linked, because that app would
// keep its password and its network access.
func setAllowedApps(tx *store.Tx, r *dbrecord.Record, apps []string) error {
	if !auth.HasScope(tx.CallerContext(), api.ScopeAdmin) {
		return api.Errorf(api.InsufficientScope,
			"changing allowed_apps grants access to the data; use a token with the admin scope")
	}
	if r.State == api.DatabaseRemoved || r.State == api.DatabaseLost {
		return r.RequireState()
	}
	links, err := loadLinks(tx, *r)
	if err != nil {
		return err
	}
	for _, l := range links {
		if slices.Contains(r.AllowedApps, l.app) && !slices.Contains(apps, l.app) {
			return api.Errorf(api.InvalidState, "app %s is linked to database %s and would keep its access; "+
				"keep it in the list, or first remove the app or deploy it without the link", l.app, r.Name)
		}
	}
	r.AllowedApps = sortedSet(apps)
	auditAllowedApps(tx, *r)
	return nil
}

// auditAllowedApps adds the allowed apps to the request's audit entry.
func auditAllowedApps(tx *store.Tx, r dbrecord.Record) {
	tx.AddAuditNote(fmt.Sprintf("database %s allows apps: %s",
		r.Name, cmp.Or(strings.Join(r.AllowedApps, ", "), "none")))
}

// RotatePassword implements [api.RotateDatabasePassword]. [Service.Reconcile]
// finishes the operation once the linked apps are redeployed.
func (s *Service) RotatePassword(
	ctx context.Context, req api.RotatePasswordRequest,
) (api.OperationResponse, error) {
	rotate := func(tx *store.Tx, r *dbrecord.Record, op *api.Operation) error {
		if req.Password != "" && !auth.HasScope(ctx, api.ScopeAdmin) {
			return api.Errorf(api.InsufficientScope,
				"choosing the password of an existing database requires the admin scope; omit it to generate one")
		}
		if err := requireIdle(r, api.DatabaseRunning); err != nil {
			return err
		}
		if err := s.changePassword(tx, r, cmp.Or(req.Password, rand.Text())); err != nil {
			return err
		}
		op.WaitingOn = "linked apps to be redeployed"
		return s.provision(tx, r, r.DatabaseSpec)
	}
	return s.startOperation(ctx, req.DatabaseActionRequest, api.OperationRotatePassword, rotate)
}

// changePassword stores a password that neither the database nor its linked apps
// have yet. It is never rolled back: the server retries until the node applies it.
func (s *Service) changePassword(tx *store.Tx, r *dbrecord.Record, password string) error {
	r.PasswordStale, r.Redeploying, r.PasswordCutoffID = true, true, tx.NewID("dep")
	return dbrecord.SetPassword(tx, s.cfg.Vault, r.ID, password)
}

// Delete implements [api.DeleteDatabase].
func (s *Service) Delete(ctx context.Context, req api.DeleteDatabaseRequest) (api.OperationResponse, error) {
	remove := func(tx *store.Tx, r *dbrecord.Record, op *api.Operation) (err error) {
		if r.State == api.DatabaseLost {
			if err := markRemoved(tx, r); err != nil {
				return err
			}
			op.Warnings, err = deletedScheduleWarnings(tx, r.ID)
			op.Warnings = append(op.Warnings, fmt.Sprintf("no final backup was taken, because node %s is gone; "+
				"the existing backups will be deleted at %s", r.Node, r.PurgeTime().Format(time.RFC3339)))
			return err
		}
		if err := requireIdle(r, api.DatabaseRunning, api.DatabaseStopped, api.DatabaseFailed); err != nil {
			return err
		}
		// Ignore links if another database has the same name, because the apps may be
		// using that one.
		if links, err := loadLinks(tx, *r); err != nil {
			return err
		} else if len(links) > 0 && r.NameConflictNode == "" {
			return api.Errorf(api.InvalidState, "database %s is linked to %s; "+
				"first remove those apps or deploy them without the link", r.Name, api.Abbreviate(appNames(links)))
		}
		if req.SkipBackup {
			tx.AddAuditNote("without a final backup")
		} else if op.BackupID, err = beginFinalBackup(tx, *r); err != nil {
			return err
		}
		return enqueue(tx, s, r, api.DBRemove, api.DBRemovePayload{DatabaseID: r.ID, FinalBackupID: op.BackupID})
	}
	return s.startOperation(ctx, req.DatabaseActionRequest, api.OperationRemove, remove)
}

// deletedScheduleWarnings names the backup schedules of a database that was just
// removed, if it has any. Package catalog deletes them.
func deletedScheduleWarnings(tx *store.Tx, id string) ([]string, error) {
	schedules, err := backupschedule.Select(tx, `WHERE s.database_id = $1 ORDER BY s.name`, id)
	if err != nil || len(schedules) == 0 {
		return nil, err
	}
	var names []string
	for _, s := range schedules {
		names = append(names, s.Name)
	}
	return []string{"these backup schedules are deleted with the database: " + api.Abbreviate(names)}, nil
}

// beginFinalBackup returns the ID of a new final backup, or "" if the database
// has never run and so has no data. If the server was restored after the database
// was created, HasRun may be out of date, so a backup is always taken.
func beginFinalBackup(tx *store.Tx, r dbrecord.Record) (id string, err error) {
	if complete, err := event.HistoryComplete(tx, r.CreatedAt); err != nil || complete && !r.HasRun {
		return "", err
	}
	return backuprecord.Begin(tx, r.Subject(), api.BackupFinal)
}

// markRemoved frees the database's name for reuse and records the removal time, from
// which [dbrecord.Record.PurgeTime] is calculated.
func markRemoved(tx *store.Tx, r *dbrecord.Record) error {
	if r.RemovedAt != 0 {
		return nil
	}
	r.RemovedAt = tx.Now.UnixMilli()
	r.Running, r.PasswordStale, r.Usage, r.Message = false, false, api.DatabaseUsage{}, ""
	if err := dbrecord.DeletePassword(tx, r.ID); err != nil {
		return err
	}
	return event.Record(tx, newEvent(*r, "database_removed", ""))
}
