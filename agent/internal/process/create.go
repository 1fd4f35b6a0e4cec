package process

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Spec describes an instance to create.
type Spec struct {
	workload.Identity `json:"identity"`

	ID      string     `json:"-"`               // letters, digits, - and _
	Command []string   `json:"command"`         // runs in the instance's root directory
	Env     []string   `json:"env"`             // NAME=value; HOME, PATH and BECKON_* are added
	Ports   []api.Port `json:"ports,omitempty"` // must be free at start
	Limits  Limits     `json:"limits,omitzero"`
	// PrivilegedPorts allows binding ports below 1024, if the agent is root.
	PrivilegedPorts bool `json:"privileged_ports,omitempty"`
	// StartAsRoot runs the command as the agent's user. The command must switch to
	// the app's user itself, and must not trust its working directory until then.
	StartAsRoot bool `json:"start_as_root,omitempty"`

	Restart     RestartPolicy `json:"restart"`
	MaxRestarts int           `json:"max_restarts,omitempty"` // for OnFailure; 0 means unlimited

	StopSignal      syscall.Signal `json:"stop_signal"`
	StopGracePeriod time.Duration  `json:"stop_grace_period_ns"` // until SIGKILL
}

// Limits are an instance's resource limits.
type Limits struct {
	CPUCores float64 `json:"cpu_cores,omitempty"` // 0 means unlimited
	MemBytes int64   `json:"mem_bytes,omitempty"` // 0 means unlimited
	// Pids limits processes and threads; -1 means unlimited. Zero applies
	// [api.DefaultPidsLimit], without a warning if the host cannot enforce it.
	Pids int64 `json:"pids,omitempty"`
}

// requested reports whether any limit was set explicitly.
func (l Limits) requested() bool { return l.CPUCores != 0 || l.MemBytes != 0 || l.Pids > 0 }

// Name prefixes of directories that are being created or deleted. They are not
// valid in app names.
const (
	newPrefix     = ".new-"
	deletedPrefix = ".deleted-"
)

// Create creates a stopped instance, and the app's data directory if it is
// missing. It calls populate to write the instance's files to the directory root. If
// owner is not nil, populate must make that user the owner of the files. On failure,
// no part of the instance remains.
func (d *Driver) Create(s Spec, populate func(root string, owner *Owner) error) error {
	if !validName(s.App) || !validName(s.ID) {
		return fmt.Errorf("create instance: invalid ID %q or app %q", s.ID, s.App)
	}
	owner, err := d.ensureData(s.App)
	if err != nil {
		return fmt.Errorf("prepare data directory: %w", err)
	}
	tempDir := filepath.Join(d.dir, newPrefix+rand.Text())
	release, err := mkdirLocked(tempDir)
	if err != nil {
		return fmt.Errorf("create instance directory: %w", err)
	}
	defer release()
	staged := instanceDir(filepath.Join(tempDir, s.ID))
	if err := d.writeInstanceDir(staged, s, owner, populate); err != nil {
		return err
	}
	if err := disk.Sync(d.dir); err != nil {
		return err
	}
	if err := d.install(staged, s.App); err != nil {
		return fmt.Errorf("move instance into place: %w", err)
	}
	return disk.Sync(d.dir)
}

// install moves a complete instance into its app's directory.
func (d *Driver) install(staged instanceDir, app string) error {
	d.dirMu.Lock()
	defer d.dirMu.Unlock()
	if err := mkdirTraversable(filepath.Join(d.dir, app)); err != nil {
		return err
	}
	return os.Rename(string(staged), filepath.Join(d.dir, app, staged.id()))
}

// mkdirLocked creates a directory and locks it so that removeTempDirs skips it. The
// release function deletes the directory.
func mkdirLocked(path string) (release func(), err error) {
	if err := os.Mkdir(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return func() {
		_ = disk.RemoveAll(path) // removeTempDirs deletes any leftovers
		_ = dir.Close()
	}, nil
}

func (d *Driver) writeInstanceDir(staged instanceDir, s Spec, owner *Owner, populate func(string, *Owner) error) error {
	for _, dir := range []string{rootDir, logDir} {
		if err := os.MkdirAll(staged.path(dir), 0o700); err != nil {
			return fmt.Errorf("create instance directory: %w", err)
		}
	}
	if err := populate(staged.path(rootDir), owner); err != nil {
		return err
	}
	if owner != nil {
		err := os.Chown(staged.path(rootDir), owner.UID, owner.GID)
		if err := errors.Join(err, restrictToApp(string(staged), *owner)); err != nil {
			return fmt.Errorf("change directory owner to user %d: %w", owner.UID, err)
		}
	}
	stored := spec{Spec: s, DataDir: d.dataDir(s.App), Owner: owner, Warnings: d.accountWarnings(owner)}
	if err := save(staged, specFile, stored); err != nil {
		return err
	}
	return save(staged, desiredFile, desiredState{Restart: Never})
}

// Remove kills an instance and deletes its files. Removing an instance that
// does not exist is not an error.
func (d *Driver) Remove(ctx context.Context, id string) error {
	inst, found, err := d.find(id)
	if err != nil || !found {
		return err
	}
	err = d.stop(ctx, inst, syscall.SIGKILL)
	if errors.Is(err, syscall.ENOSPC) {
		// The instance may be what filled the disk. Kill it without saving the
		// desired state; it cannot be restarted while the disk is full.
		err = d.terminate(ctx, inst, syscall.SIGKILL)
	}
	if err != nil {
		return err
	}
	d.mu.Lock()
	delete(d.backoffs, id)
	d.mu.Unlock()
	trash := filepath.Join(d.dir, deletedPrefix+rand.Text())
	if err := os.Rename(string(inst), trash); err != nil {
		return fmt.Errorf("remove instance: %w", err)
	}
	d.dirMu.Lock()
	_ = os.Remove(filepath.Dir(string(inst))) // succeeds only if this was the app's last instance
	d.dirMu.Unlock()
	if err := disk.RemoveAll(trash); err != nil {
		return fmt.Errorf("remove instance files: %w", err)
	}
	return nil
}

// removeTempDirs deletes directories left by an interrupted Create or Remove.
func (d *Driver) removeTempDirs() error {
	entries, err := os.ReadDir(d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("clean up instances directory: %w", err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), newPrefix) && !strings.HasPrefix(e.Name(), deletedPrefix) {
			continue
		}
		path := filepath.Join(d.dir, e.Name())
		dir, err := os.Open(path)
		if err != nil {
			continue // it is being removed
		}
		unlocked := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
		if unlocked {
			err = disk.RemoveAll(path)
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return fmt.Errorf("clean up instances directory: %w", err)
		}
	}
	return nil
}
