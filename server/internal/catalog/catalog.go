// Package catalog manages the backups of databases, volumes and the server.
//
// Requests create operations and queue commands. An [Observer] records the results
// of those commands, and [Service.Run] does everything that follows: copying
// backups off their nodes, verifying them, running schedules and applying
// retention. All progress is stored in the database, so any server can continue it.
//
// The subject of a backup is the database, volume or server that it was taken of.
package catalog

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/database"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// topic is the nudge topic that wakes the background loops.
const topic = "backups"

// ServerBackups stores passphrase-encrypted backups of the server itself. A backup
// is identified by its ID and creation time.
type ServerBackups interface {
	// Write takes a backup and returns b with its size, digest and duration.
	Write(ctx context.Context, b api.Backup, passphrase string) (api.Backup, error)
	// Verify reads and checks a whole backup.
	Verify(ctx context.Context, b api.Backup, passphrase string) error
	// Delete deletes a backup if it exists.
	Delete(ctx context.Context, b api.Backup) error
	// List returns the ID, creation time and size of each stored backup.
	List(ctx context.Context) ([]api.Backup, error)
}

// Config holds the dependencies that an [Observer] and a [Service] share.
type Config struct {
	Store         *store.Store
	Hub           *nudge.Hub
	Vault         *vault.Vault
	Operations    *operation.Service
	Transfers     *transfer.Service
	ServerBackups ServerBackups
	Clock         func() time.Time
	Log           *slog.Logger
}

// wake runs the background loops once tx commits.
func (c Config) wake(tx *store.Tx) { tx.AfterCommit(func() { c.Hub.Nudge(topic) }) }

// Service implements the backup endpoints and their background work.
type Service struct {
	cfg       Config
	commands  *command.Service
	databases *database.Service
}

// New returns a Service. commands must notify the [Observer] for the same cfg.
func New(cfg Config, commands *command.Service, databases *database.Service) *Service {
	return &Service{cfg: cfg, commands: commands, databases: databases}
}

// enqueue queues a command for the node with the given ID.
func enqueue[P api.Payload, R any](
	tx *store.Tx, s *Service, nodeID string, kind api.Kind[P, R], payload P,
) (commandID string, err error) {
	return enqueueFor(tx, s, command.Origin{}, nodeID, kind, payload)
}

// enqueueFor is like enqueue, but records origin as the requester of the command if tx
// does not belong to an API request.
func enqueueFor[P api.Payload, R any](
	tx *store.Tx, s *Service, origin command.Origin, nodeID string, kind api.Kind[P, R], payload P,
) (commandID string, err error) {
	n, err := node.Find(tx, nodeID)
	if err != nil {
		return "", err
	}
	return command.EnqueueFor(tx, s.commands, origin, n, kind, payload)
}

// nodeOffline reports whether a node is active but has stopped sending heartbeats.
// Background work waits for such a node instead of queuing commands that would
// expire.
func nodeOffline(tx *store.Tx, nodeID string) (bool, error) {
	n, err := node.Find(tx, nodeID)
	if errors.Is(err, api.NotFound) {
		return false, nil
	}
	return n.Status == api.StatusActive && !n.Online && !n.LastSeen.IsZero(), err
}

// List implements [api.ListBackups].
func (s *Service) List(ctx context.Context, req api.ListBackupsRequest) (page api.Page[api.Backup], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		filter, err := operation.FilterSubjects(tx, "b", req.SubjectFilter)
		if err != nil {
			return err
		}
		filter.Require("b.deleted_at = 0")
		filter.Add("b.id < ?", req.After)
		clause, args := filter.PageClause("b.id DESC", req.PageLimit())
		records, err := backuprecord.Select(tx, clause, args...)
		if err != nil {
			return err
		}
		backups := make([]api.Backup, len(records))
		for i, r := range records {
			backups[i] = r.API()
		}
		page, err = store.Paginate(backups, req.PageLimit(), func(b api.Backup) string { return b.ID })
		return err
	})
	return page, err
}

// Get implements [api.GetBackup].
func (s *Service) Get(ctx context.Context, req api.BackupRequest) (b api.Backup, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		r, err := backuprecord.Find(tx, req.ID)
		b = r.API()
		return err
	})
	return b, err
}

// Delete implements [api.DeleteBackup].
func (s *Service) Delete(ctx context.Context, req api.BackupActionRequest) (b api.Backup, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &b, func(tx *store.Tx) error {
		r, err := backuprecord.Find(tx, req.ID)
		if err != nil {
			return err
		}
		inUse, err := backuprecord.InUse(tx)
		switch {
		case err != nil:
			return err
		case inUse[r.ID] != "":
			return api.Errorf(api.InvalidState,
				"backup %s is in use; run `beckon operation wait %s` first", r.ID, inUse[r.ID])
		case r.State == api.BackupPending:
			return api.Errorf(api.InvalidState, "backup %s is still being taken; wait for it to finish", r.ID)
		}
		b = r.API()
		s.cfg.wake(tx)
		return backuprecord.Delete(tx, r, "")
	})
	return b, err
}

// findUsable returns a successful backup whose subject has the type want. An empty
// want accepts any type.
func findUsable(tx *store.Tx, id string, want api.SubjectType) (backuprecord.Record, error) {
	r, err := backuprecord.Find(tx, id)
	switch {
	case err != nil:
	case want != "" && r.Subject.Type != want:
		err = api.Errorf(api.Invalid, "backup %s is a %s backup, not a %s backup", id, r.Subject.Type, want)
	case r.State == api.BackupPending:
		err = api.Errorf(api.InvalidState, "backup %s is still being taken; wait for it to finish", id)
	case r.State == api.BackupFailed:
		err = api.Errorf(api.InvalidState, "backup %s failed, so it holds no data; choose another one", id)
	case r.Available():
	case r.CopyMissing:
		err = api.Errorf(api.InvalidState, "backup %s is missing from backup storage and no node has it; "+
			"check --backup-storage and restart the server, or choose another backup", id)
	default:
		err = api.Errorf(api.InvalidState, "backup %s has no off-node copy, and node %s was removed or lost the file; "+
			"choose another one from `beckon backup list`", id, r.Subject.Node)
	}
	return r, err
}

// findForDatabase is like findUsable, but also accepts [api.LatestBackup].
func findForDatabase(tx *store.Tx, db api.Subject, ref string) (backuprecord.Record, error) {
	if ref != api.LatestBackup {
		return findUsable(tx, ref, api.SubjectDatabase)
	}
	list, err := backuprecord.OfSubject(tx, db)
	if err != nil {
		return backuprecord.Record{}, err
	}
	for _, r := range list {
		// If the newest backup is unavailable, the operator must choose an older one.
		if r.State == api.BackupSucceeded && r.Kind != api.BackupSafety {
			return findUsable(tx, r.ID, api.SubjectDatabase)
		}
	}
	return backuprecord.Record{}, api.Errorf(api.NotFound,
		"%s has no backups of its own to use as the latest; give an ID from `beckon db backups %s`",
		db, db.Database)
}
