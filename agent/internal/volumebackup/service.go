// Package volumebackup handles the volume.backup, volume.restore and volume.verify
// commands. See docs/volumes.md.
//
// It accesses the files of a volume directly on the node, so it needs no helper
// image and treats Docker volumes, writable mounts and process data alike.
package volumebackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/backup"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/volumetar"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// A VolumeStore holds volumes of one kind. Apps are identified by name.
type VolumeStore interface {
	// VolumeFiles returns [workload.ErrNotFound] if the volume does not exist.
	VolumeFiles(ctx context.Context, app, key string) (workload.VolumeFiles, error)
	CreateVolume(ctx context.Context, app, key string, spec api.VolumeSpec) error
	RemoveVolume(ctx context.Context, app, key string) error
}

// Apps controls the apps that own volumes. The app package's Manager implements it.
type Apps interface {
	Suspend(ctx context.Context, app, key string) error
	Resume(ctx context.Context, app string) error
	VolumeSpec(app, key string) api.VolumeSpec
	SetAwaitingRestore(app, key string, awaiting bool) error
}

// Config holds the dependencies of a [Service]. All fields are required.
type Config struct {
	// Dir holds a record of each app's latest restore. It is created on first use.
	Dir                       string
	Backups                   *backup.Store
	Apps                      Apps
	Docker, Mounts, Processes VolumeStore
	Log                       *slog.Logger
}

// Service backs up and restores volumes. Callers must serialize backups and restores
// with all other commands for the same app.
type Service struct {
	cfg     Config
	cleanup sync.Once
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Run deletes the files that interrupted restores left behind, and then waits until
// ctx is done.
func (s *Service) Run(ctx context.Context) error {
	s.cleanup.Do(s.removeLeftovers)
	<-ctx.Done()
	return nil
}

// volume identifies a volume and its store.
type volume struct {
	app, key string
	store    VolumeStore
}

func (s *Service) volume(app, key string) volume {
	switch {
	case mount.OwnsKey(key):
		return volume{app, key, s.cfg.Mounts}
	case key == process.DataVolume:
		return volume{app, key, s.cfg.Processes}
	}
	return volume{app, key, s.cfg.Docker}
}

func (v volume) files(ctx context.Context) (workload.VolumeFiles, error) {
	return v.store.VolumeFiles(ctx, v.app, v.key)
}

// wrapError adds the volume and a remedy to the error of a command.
func (v volume) wrapError(verb string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, workload.ErrNotFound):
		return api.Errorf(api.NotFound, "app %s has no volume %s on this node", v.app, v.key)
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		err = fmt.Errorf("%w; run the agent as root", err)
	}
	return fmt.Errorf("%s volume %s of %s: %w", verb, v.key, v.app, err)
}

// Backup handles the volume.backup command. If a service that was stopped for the
// backup does not become ready again, that is only a warning, because the backup is
// complete.
func (s *Service) Backup(ctx context.Context, p api.VolumeBackupPayload) (res api.BackupResult, err error) {
	if res.Backup = s.cfg.Backups.Get(p.BackupID); res.Backup != nil {
		return res, nil // an earlier attempt got this far
	}
	v := s.volume(p.App, p.Volume)
	files, err := v.files(ctx)
	if err != nil {
		return res, v.wrapError("back up", err)
	}
	archive := func() error { return s.archive(ctx, v, files.Path, p.BackupID, &res) }
	if p.Live {
		err = archive()
	} else {
		err = s.whileSuspended(ctx, v, &res, archive)
	}
	return res, v.wrapError("back up", err)
}

// archive stores a backup of the files at location and adds it to res.
func (s *Service) archive(ctx context.Context, v volume, location, id string, res *api.BackupResult) (err error) {
	b := api.LocalBackup{BackupID: id, Subject: api.Subject{Type: api.SubjectVolume, App: v.app, Volume: v.key}}
	res.Backup, err = s.cfg.Backups.Create(b, func(w io.Writer) error {
		warnings, err := volumetar.Write(ctx, w, location)
		res.Warnings = append(res.Warnings, warnings...)
		return err
	})
	if err == nil {
		fault.CrashPoint("volume archived")
	}
	return err
}

// whileSuspended calls fn while nothing that mounts the volume is running.
func (s *Service) whileSuspended(ctx context.Context, v volume, res *api.BackupResult, fn func() error) error {
	defer func() {
		if err := s.cfg.Apps.Resume(ctx, v.app); err != nil {
			s.cfg.Log.Warn("app is not ready after a volume backup or restore", "app", v.app, "err", err)
			res.Warnings = append(res.Warnings, "the app is not ready yet: "+err.Error())
		}
	}()
	if err := s.cfg.Apps.Suspend(ctx, v.app, v.key); err != nil {
		return err
	}
	fault.CrashPoint("volume suspended")
	files, err := v.files(ctx)
	if err != nil {
		return err
	}
	if len(files.MountedBy) > 0 {
		return api.Errorf(api.VolumeInUse, "volume %s of %s is also mounted outside the app; stop %s first",
			v.key, v.app, strings.Join(files.MountedBy, ", "))
	}
	return fn()
}

// Verify handles the volume.verify command.
func (s *Service) Verify(
	ctx context.Context, p api.VolumeRestorePayload, secrets api.CommandSecrets,
) (res api.EmptyResult, err error) {
	content, err := s.cfg.Backups.OpenForVerification(ctx, p.Source, secrets)
	if err != nil {
		return res, err
	}
	defer content.Close()
	return res, volumetar.Verify(ctx, content)
}
