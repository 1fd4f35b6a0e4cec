package volumebackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/volumetar"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// Restore handles the volume.restore command.
//
// It extracts the backup next to the volume while the app keeps running. It then
// stops the services, backs up the current data (the safety backup), and exchanges
// the two directories in one system call. The volume therefore holds only old or only
// new data at all times, and the app can safely start after a crash at any point.
func (s *Service) Restore(
	ctx context.Context, p api.VolumeRestorePayload, secrets api.CommandSecrets,
) (api.BackupResult, error) {
	s.cleanup.Do(s.removeLeftovers)
	r := restore{Service: s, volume: s.volume(p.App, p.Volume), payload: p, secrets: secrets}
	err := r.run(ctx)
	return r.result, dispatch.WithOutput(r.volume.wrapError("restore", err), r.result)
}

// restore is one attempt at a volume.restore command.
type restore struct {
	*Service
	volume  volume
	payload api.VolumeRestorePayload
	secrets api.CommandSecrets

	files  workload.VolumeFiles
	record record
	result api.BackupResult
}

func (r *restore) run(ctx context.Context) (err error) {
	v := r.volume
	r.files, err = v.files(ctx)
	exists := err == nil
	if !exists && !errors.Is(err, workload.ErrNotFound) {
		if dispatch.IsRerun(ctx) { // for example, the engine is still down after a reboot
			return fmt.Errorf("check whether the interrupted attempt replaced the data: %v: %w",
				err, dispatch.ErrOutcomeUnknown)
		}
		return err
	}
	r.record = record{CommandID: dispatch.CommandID(ctx), Created: !exists}
	if previous := r.loadRecord(v.app); previous.CommandID == r.record.CommandID {
		if exists && previous.Inode != 0 && previous.Inode == inodeOf(r.files.Path) {
			// Restoring again would discard what the app has written since.
			r.result.Backup = r.cfg.Backups.Get(r.payload.SafetyBackupID)
			return r.cfg.Apps.SetAwaitingRestore(v.app, v.key, false)
		}
		r.record.Created = r.record.Created || previous.Created && isEmptyDir(r.files.Path)
		if id := r.payload.SafetyBackupID; id != "" && exists {
			// Delete the earlier attempt's safety backup, because the app may have
			// written more data since then.
			if err := r.cfg.Backups.Delete(id); err != nil {
				return err
			}
		}
	}
	if err = r.stage(ctx, exists); err == nil {
		fault.CrashPoint("volume staged")
		err = r.whileSuspended(ctx, v, &r.result, func() error { return r.swap(ctx) })
	}
	if !errors.Is(err, dispatch.ErrOutcomeUnknown) {
		r.cleanUp(ctx, err == nil)
	}
	return err
}

// stagedPath returns the path in the staging directory that holds the new data before
// the swap, and the old data after the swap.
func (r *restore) stagedPath() string { return filepath.Join(r.files.StagingDir, "data") }

// stage durably extracts the backup, first creating the volume if necessary.
func (r *restore) stage(ctx context.Context, exists bool) error {
	content, err := r.cfg.Backups.Open(ctx, r.payload.Source, r.secrets)
	if err != nil {
		return err
	}
	defer content.Close()
	if !exists {
		if err := r.create(ctx); err != nil {
			return err
		}
	}
	r.record.StagingDir = r.files.StagingDir
	if err := r.saveRecord(r.volume.app, r.record); err != nil {
		return err
	}
	if err := errors.Join(disk.RemoveAll(r.files.StagingDir), os.Mkdir(r.files.StagingDir, 0o700)); err != nil {
		return err
	}
	if err := volumetar.Extract(ctx, content, r.stagedPath(), r.files.Owner); err != nil {
		return err
	}
	switch wantDir := isDir(r.files.Path); {
	case wantDir && !isDir(r.stagedPath()) && !(r.files.MayBeFile && isEmptyDir(r.files.Path)):
		return errors.New("the backup is of a single file, but the volume is a directory")
	case !wantDir && isDir(r.stagedPath()):
		return errors.New("the backup is of a directory, but the volume is a single file")
	}
	if err := disk.Sync(r.files.StagingDir); err != nil {
		return err
	}
	r.record.Inode = inodeOf(r.stagedPath())
	return r.saveRecord(r.volume.app, r.record)
}

func (r *restore) create(ctx context.Context) (err error) {
	v, apps := r.volume, r.cfg.Apps
	if err := r.saveRecord(v.app, r.record); err != nil {
		return err
	}
	if err := apps.SetAwaitingRestore(v.app, v.key, true); err != nil {
		return err
	}
	if err := v.store.CreateVolume(ctx, v.app, v.key, apps.VolumeSpec(v.app, v.key)); err != nil {
		return err
	}
	fault.CrashPoint("volume created")
	r.files, err = v.files(ctx)
	return err
}

// swap takes the safety backup and replaces the volume's data with the staged data.
func (r *restore) swap(ctx context.Context) error {
	v, id := r.volume, r.payload.SafetyBackupID
	if id != "" && !(r.record.Created && isEmptyDir(r.files.Path)) {
		if err := r.archive(ctx, v, r.files.Path, id, &r.result); err != nil {
			return fmt.Errorf("nothing was replaced, because the safety backup failed: %w", err)
		}
	}
	if err := disk.Exchange(r.stagedPath(), r.files.Path); err != nil {
		return fmt.Errorf("nothing was replaced, because the file system cannot swap the data atomically: %w", err)
	}
	fault.CrashPoint("volume swapped")
	err := errors.Join(durable.SyncDir(filepath.Dir(r.files.Path)), durable.SyncDir(r.files.StagingDir))
	if err == nil {
		err = r.cfg.Apps.SetAwaitingRestore(v.app, v.key, false)
	}
	if err != nil {
		return fmt.Errorf("%w: the data was replaced, but saving that failed: %w", dispatch.ErrOutcomeUnknown, err)
	}
	return nil
}

// cleanUp deletes the staging directory. If the restore created the volume and then
// failed, it also deletes the volume.
func (r *restore) cleanUp(ctx context.Context, succeeded bool) {
	v := r.volume
	err := disk.RemoveAll(r.files.StagingDir)
	if !succeeded && r.record.Created && isEmptyDir(r.files.Path) && ctx.Err() == nil {
		err = errors.Join(err, v.store.RemoveVolume(ctx, v.app, v.key))
	}
	if err != nil {
		r.cfg.Log.Warn("failed to clean up after a volume restore", "app", v.app, "volume", v.key, "err", err)
		r.result.Warnings = append(r.result.Warnings, "failed to clean up: "+err.Error())
	}
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func isEmptyDir(path string) bool {
	if !isDir(path) {
		return false
	}
	entries, err := os.ReadDir(path)
	return err == nil && len(entries) == 0
}

// inodeOf returns 0 if path does not exist.
func inodeOf(path string) uint64 {
	var stat syscall.Stat_t
	_ = syscall.Lstat(path, &stat)
	return stat.Ino
}

// A record describes an app's latest restore, so that it can be resumed or cleaned
// up after a crash.
type record struct {
	CommandID string `json:"command_id"`
	// Whether the command created the volume.
	Created    bool   `json:"created,omitempty"`
	StagingDir string `json:"staging_dir,omitempty"`
	// Inode number of the completely staged data. The swap has happened if and only
	// if the volume's path has this inode, so the swap need not be recorded separately.
	Inode uint64 `json:"inode,omitempty"`
}

const recordSuffix = ".json"

// loadRecord returns the zero value if the record is missing or corrupt.
func (s *Service) loadRecord(app string) (r record) {
	data, err := os.ReadFile(filepath.Join(s.cfg.Dir, app+recordSuffix))
	if err != nil || json.Unmarshal(data, &r) != nil {
		return record{}
	}
	return r
}

func (s *Service) saveRecord(app string, r record) error {
	data, err := json.Marshal(r)
	if err = errors.Join(err, os.MkdirAll(s.cfg.Dir, 0o700)); err != nil {
		return err
	}
	return durable.Write(filepath.Join(s.cfg.Dir, app+recordSuffix), data, 0o600)
}

// removeLeftovers deletes the staging directories of the previous agent process.
func (s *Service) removeLeftovers() {
	entries, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, e := range entries {
		dir := s.loadRecord(strings.TrimSuffix(e.Name(), recordSuffix)).StagingDir
		if !isDir(dir) {
			continue
		}
		// A swap must be durable before the old data is deleted.
		if syncErr := disk.Sync(dir); syncErr != nil {
			err = errors.Join(err, syncErr)
		} else {
			err = errors.Join(err, disk.RemoveAll(dir))
		}
	}
	if err != nil {
		s.cfg.Log.Warn("failed to clean up after an interrupted volume restore", "err", err)
	}
}
