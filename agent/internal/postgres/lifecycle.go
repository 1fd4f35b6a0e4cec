package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// Provision handles the db.provision command. If it fails, the database returns to
// its previous configuration and state.
func (m *Manager) Provision(
	ctx context.Context, p api.DBProvisionPayload, secrets api.CommandSecrets,
) (status api.DatabaseStatus, err error) {
	verifier, err := passwordVerifierFor(p.DatabaseID, secrets)
	if err != nil {
		return status, err
	}
	next := record{
		ID: p.DatabaseID, Spec: p.DatabaseSpec, Verifier: verifier,
		ProvisionedBy: dispatch.CommandID(ctx),
	}
	db, previous := m.acquire(p.DatabaseID)
	defer func() { status = m.release(ctx, db) }()
	return status, m.provision(ctx, db, previous, next, p.RequireData, secrets.Registries)
}

func passwordVerifierFor(id string, secrets api.CommandSecrets) (string, error) {
	i := slices.IndexFunc(secrets.Databases, func(c api.DatabaseCredential) bool { return c.DatabaseID == id })
	if i < 0 {
		return "", api.Errorf(api.Invalid, "the server did not send the password of database %s", id)
	}
	if err := secrets.Databases[i].Validate(); err != nil {
		return "", err
	}
	return scramVerifier(secrets.Databases[i].Password, []byte(rand.Text()))
}

func (m *Manager) provision(
	ctx context.Context, db *database, previous *record, next record, requireData bool,
	logins []api.RegistryCredential,
) error {
	c, wasRunning, err := m.runningCluster(ctx, db.id)
	switch {
	case err != nil:
		return err
	case previous != nil && previous.Removed:
		return errRemoved(next.Spec.Name)
	case previous != nil && previous.Spec.Version != next.Spec.Version:
		return errVersionChange(previous.Spec.Version, next.Spec.Version)
	case previous == nil && wasRunning: // the record was lost, or a first attempt was interrupted
		if version, _ := c.dataVersion(ctx); version != 0 && version != next.Spec.Version {
			return errVersionChange(version, next.Spec.Version)
		}
	}

	// A running database keeps its image, so that a new password does not restart it.
	request := docker.ImageRequest{Reference: next.Spec.Image, Policy: api.PullMissing, Credentials: logins}
	if previous != nil && wasRunning && previous.Spec.Image == next.Spec.Image {
		request.Pin, request.Exact = previous.Image, true
	}
	image, err := m.cfg.Engine.EnsureImage(ctx, request)
	if err != nil {
		return err
	}
	next.Image = image.NodeImage

	next.Replacing = previous == nil || previous.Replacing || !wasRunning || needsRestart(*previous, next)
	if next.Replacing && previous != nil {
		previous.Replacing = true
		if err := m.save(db, *previous); err != nil {
			return err
		}
	}
	if err = m.apply(ctx, next, previous == nil && !requireData); err == nil {
		fault.CrashPoint("database provisioned")
		next.Replacing = false
		err = m.save(db, next)
	}
	switch {
	case err == nil:
		if previous != nil && previous.Image.ID != next.Image.ID {
			m.releaseImage(ctx, *previous)
		}
		return nil
	case previous != nil:
		return errors.Join(err, m.rollBack(ctx, db, *previous))
	case !wasRunning:
		return errors.Join(err, m.stop(ctx, db.id))
	}
	return err
}

// needsRestart reports whether the change from one record to another affects the
// container.
func needsRestart(from, to record) bool {
	return containerSpec(from, api.NetworkSpec{}).ConfigHash != containerSpec(to, api.NetworkSpec{}).ConfigHash
}

// apply starts a database as r describes it. Missing data is an error unless
// mayCreate is set.
func (m *Manager) apply(ctx context.Context, r record, mayCreate bool) error {
	c, err := m.start(ctx, r)
	if err != nil {
		return err
	}
	if mayCreate {
		version, err := c.dataVersion(ctx)
		if err == nil && version == 0 {
			fault.CrashPoint("database container started")
			err = c.initialize(ctx, r.Spec.Version)
		}
		if err != nil {
			return err
		}
	}
	if err := c.waitReady(ctx, r.Spec.Version); err != nil {
		return err
	}
	return c.configure(ctx, r.Verifier, mayCreate)
}

// rollBack reverts a database to its recorded state after a failed command.
func (m *Manager) rollBack(ctx context.Context, db *database, r record) (err error) {
	db.clean = false // makes [Manager.cleanUp] run, which restores the previous password
	if r.Stopped {
		err = m.converge(ctx, db, r)
	} else {
		_, err = m.prepare(ctx, db, r)
	}
	if err != nil {
		return fmt.Errorf("restore the previous configuration: %w", err)
	}
	return nil
}

// Stop handles the db.stop command.
func (m *Manager) Stop(ctx context.Context, p api.DBPayload) (status api.DatabaseStatus, err error) {
	db, r := m.acquire(p.DatabaseID)
	defer func() { status = m.release(ctx, db) }()
	if r != nil {
		r.Stopped = true
		if err := m.save(db, *r); err != nil {
			return status, err
		}
	}
	return status, m.stop(ctx, p.DatabaseID)
}

// Remove handles the db.remove command.
func (m *Manager) Remove(ctx context.Context, p api.DBRemovePayload) (res api.BackupResult, err error) {
	db, r := m.acquire(p.DatabaseID)
	defer m.release(ctx, db)
	if p.FinalBackupID != "" {
		if res, err = m.finalBackup(ctx, db, r, p.FinalBackupID); err != nil {
			return res, fmt.Errorf("nothing was deleted, because the final backup failed "+
				"(use --skip-backup to remove the database anyway): %v", errorDetail(err))
		}
	}
	fault.CrashPoint("database final backup taken")
	if r != nil {
		r.Removed = true
		if err := m.save(db, *r); err != nil {
			return res, dispatch.WithOutput(err, res)
		}
	}
	fault.CrashPoint("database removal stored")
	err = m.destroy(ctx, p.DatabaseID)
	db.clean = err == nil
	if r != nil {
		m.releaseImage(ctx, *r)
	}
	return res, dispatch.WithOutput(err, res)
}

// finalBackup backs up a database, and starts it for that purpose if it is stopped.
func (m *Manager) finalBackup(
	ctx context.Context, db *database, r *record, backupID string,
) (res api.BackupResult, err error) {
	if r == nil {
		if exists, err := m.hasVolume(ctx, db.id); err != nil {
			return res, err
		} else if exists {
			return res, errNoRecord(db.id)
		}
	}
	if r == nil || r.Removed {
		if res.Backup = m.cfg.Backups.Get(backupID); res.Backup == nil {
			res.Warnings = []string{"no final backup was taken, because the database's data was already deleted"}
		}
		return res, nil
	}
	err = m.runTask(ctx, db, *r, func(c cluster, r record) (err error) {
		res.Backup, err = m.dumpFresh(ctx, c, r, backupID)
		return err
	})
	if err != nil && r.Stopped {
		err = errors.Join(err, m.stop(ctx, db.id))
	}
	return res, err
}

// destroy deletes a database's containers, network and data.
func (m *Manager) destroy(ctx context.Context, id string) error {
	engine := m.cfg.Engine
	containers, err := engine.List(ctx, id)
	for _, c := range containers {
		err = errors.Join(err, engine.Remove(ctx, c.ID))
	}
	if err == nil {
		err = engine.Cleanup(ctx, id)
	}
	if err != nil {
		return err
	}
	fault.CrashPoint("database container removed")
	volumes, err := engine.Volumes(ctx, false)
	for _, v := range volumes {
		if v.App == id { // a custom image can declare more volumes
			err = errors.Join(err, engine.RemoveVolume(ctx, id, v.Key))
		}
	}
	fault.CrashPoint("database volume removed")
	return err
}

// releaseImage allows the image of r to be deleted once no database uses it.
func (m *Manager) releaseImage(ctx context.Context, r record) {
	if err := m.cfg.Engine.RemoveImage(ctx, r.Image.ID); err != nil {
		m.cfg.Log.Warn("failed to remove an unused image", "image", r.Spec.Image, "err", err)
	}
}

// Purge handles the db.purge command.
func (m *Manager) Purge(ctx context.Context, p api.DBPayload) (res api.EmptyResult, err error) {
	db, r := m.acquire(p.DatabaseID)
	defer m.release(ctx, db)
	exists, err := m.hasVolume(ctx, p.DatabaseID)
	if err != nil {
		return res, err
	}
	if exists || r != nil && !r.Removed {
		return res, api.Errorf(api.InvalidState, "database %s still exists on this node; remove it first",
			p.DatabaseID)
	}
	backups, err := m.cfg.Backups.List()
	for _, b := range backups {
		if b.Subject.DatabaseID == p.DatabaseID {
			err = errors.Join(err, m.cfg.Backups.Delete(b.BackupID))
		}
	}
	if err != nil {
		return res, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	db.record = nil
	delete(m.databases, p.DatabaseID)
	return res, m.records.delete(p.DatabaseID)
}

// errorDetail returns an error's message without the code of an [api.Error]. Use it
// instead of wrapping: for a wrapped api.Error, the dispatcher reports only the
// Detail field and drops the added context.
func errorDetail(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Detail
	}
	return err.Error()
}
