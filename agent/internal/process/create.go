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
)

// Spec describes an instance to create.
type Spec struct {
	App, ID string // letters, digits, - and _
	Name    string
	Labels  map[string]string
	Command []string // runs in the instance's root directory
	Env     []string // NAME=value; HOME, PATH and BECKON_INSTANCE are added
	Address string   // optional ADDR:PORT that must be free at start
	Limits  Limits
}

// Limits are an instance's resource limits. Zero means unlimited.
type Limits struct {
	CPUCores float64 `json:"cpu_cores,omitempty"`
	MemBytes int64   `json:"mem_bytes,omitempty"`
}

// Name prefixes of directories that are being created or deleted. They are not
// valid in app names.
const (
	newPrefix     = ".new-"
	deletedPrefix = ".deleted-"
)

// Create creates a stopped instance with the restart policy [Never]. It calls
// populate to write the instance's files to root, owned by owner if that is not
// nil; tempDir is scratch space. On failure, Create leaves nothing behind.
func (d *Driver) Create(
	ctx context.Context, s Spec,
	populate func(ctx context.Context, root, tempDir string, owner *Owner) error,
) error {
	if !validName(s.App) || !validName(s.ID) {
		return fmt.Errorf("create instance: invalid ID %q or app %q", s.ID, s.App)
	}
	acct, err := d.account()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.dir, d.dirMode(acct)); err != nil {
		return fmt.Errorf("create instances directory: %w", err)
	}
	if err := os.Chmod(d.dir, d.dirMode(acct)); err != nil {
		return fmt.Errorf("set mode of instances directory: %w", err)
	}
	tempDir := filepath.Join(d.dir, newPrefix+rand.Text())
	release, err := mkdirLocked(tempDir)
	if err != nil {
		return fmt.Errorf("create instance directory: %w", err)
	}
	defer release()
	staged := instanceDir(filepath.Join(tempDir, s.ID))
	if err := d.build(ctx, staged, s, acct, populate); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(d.dir, s.App), d.dirMode(acct)), syncFS(d.dir)); err != nil {
		return fmt.Errorf("create app directory: %w", err)
	}
	if err := os.Rename(string(staged), filepath.Join(d.dir, s.App, s.ID)); err != nil {
		return fmt.Errorf("move instance into place: %w", err)
	}
	return syncFS(d.dir)
}

// dirMode returns the mode for the parents of an instance's root directory. If
// the instance runs as another user, that user can traverse but not list them.
func (d *Driver) dirMode(acct account) fs.FileMode {
	if acct.owner == nil {
		return 0o700
	}
	return 0o711
}

// mkdirLocked creates a directory and locks it so that sweep skips it. The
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
		_ = forceRemoveAll(path) // sweep removes any leftovers
		_ = dir.Close()
	}, nil
}

func (d *Driver) build(
	ctx context.Context, staged instanceDir, s Spec, acct account,
	populate func(context.Context, string, string, *Owner) error,
) error {
	err := os.Mkdir(string(staged), d.dirMode(acct))
	for _, dir := range []string{rootDir, logDir} {
		if err == nil {
			err = os.Mkdir(staged.path(dir), 0o700)
		}
	}
	if err == nil {
		err = os.Chmod(string(staged), d.dirMode(acct)) // override the umask
	}
	if err != nil {
		return fmt.Errorf("create instance directory: %w", err)
	}
	if err := populate(ctx, staged.path(rootDir), filepath.Dir(string(staged)), acct.owner); err != nil {
		return err
	}
	if acct.owner != nil {
		if err := os.Chown(staged.path(rootDir), acct.owner.UID, acct.owner.GID); err != nil {
			return fmt.Errorf("change directory owner to %s: %w", acct.name, err)
		}
	}
	err = save(staged, specFile, spec{
		Name: s.Name, Labels: s.Labels, Command: s.Command, Env: s.Env, Address: s.Address, Limits: s.Limits,
		Owner: acct.owner, Warnings: d.accountWarnings(acct),
	})
	if err == nil {
		err = save(staged, desiredFile, desiredState{Restart: Never})
	}
	return err
}

// accountWarnings returns user-facing warnings about running instances as acct.
func (d *Driver) accountWarnings(acct account) []string {
	if acct.owner == nil {
		return []string{fmt.Sprintf(
			"running as the agent's user %s: run the agent as root to use %s instead", acct.name, d.user)}
	}
	for dir := d.dir; ; dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			return []string{fmt.Sprintf("user %s cannot traverse %s, so the app can only use "+
				"relative paths to its files (fix: chmod o+x %[2]s)", acct.name, dir)}
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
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
	_ = os.Remove(filepath.Dir(string(inst))) // succeeds only if this was the app's last instance
	if err := forceRemoveAll(trash); err != nil {
		return fmt.Errorf("remove instance files: %w", err)
	}
	return nil
}

// forceRemoveAll is like os.RemoveAll but also removes read-only directories.
// It skips the chmod as root, where it is unnecessary and could follow a
// symlink planted by another user.
func forceRemoveAll(path string) error {
	err := os.RemoveAll(path)
	if err == nil || os.Geteuid() == 0 {
		return err
	}
	err = filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
		if e != nil && e.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return err
	})
	return errors.Join(err, os.RemoveAll(path))
}

// sweep deletes directories left by an interrupted Create or Remove.
func (d *Driver) sweep() error {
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
			err = forceRemoveAll(path)
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return fmt.Errorf("clean up instances directory: %w", err)
		}
	}
	return nil
}
