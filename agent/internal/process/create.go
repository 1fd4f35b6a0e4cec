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
	newPrefix  = ".new-"
	gonePrefix = ".deleted-"
)

// Create creates a stopped instance with the restart policy [Never]. It calls
// populate to write the instance's files to root, owned by owner if that is not
// nil; tempDir is scratch space. On failure, Create leaves nothing behind.
func (d *Driver) Create(
	ctx context.Context, s Spec,
	fill func(ctx context.Context, root, workshop string, owner *Owner) error,
) error {
	if !plain(s.App) || !plain(s.ID) {
		return fmt.Errorf("create instance: invalid ID %q or app %q", s.ID, s.App)
	}
	as, err := d.account()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.dir, d.mode(as)); err != nil {
		return fmt.Errorf("create instances directory: %w", err)
	}
	if err := os.Chmod(d.dir, d.mode(as)); err != nil {
		return fmt.Errorf("set mode of instances directory: %w", err)
	}
	workshop := filepath.Join(d.dir, newPrefix+rand.Text())
	release, err := claim(workshop)
	if err != nil {
		return fmt.Errorf("create instance directory: %w", err)
	}
	defer release()
	made := folder(filepath.Join(workshop, s.ID))
	if err := d.build(ctx, made, s, as, fill); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(d.dir, s.App), d.mode(as)), settle(d.dir)); err != nil {
		return fmt.Errorf("create app directory: %w", err)
	}
	if err := os.Rename(string(made), filepath.Join(d.dir, s.App, s.ID)); err != nil {
		return fmt.Errorf("move instance into place: %w", err)
	}
	return settle(d.dir)
}

// dirMode returns the mode for the parents of an instance's root directory. If
// the instance runs as another user, that user can traverse but not list them.
func (d *Driver) mode(as account) fs.FileMode {
	if as.owner == nil {
		return 0o700
	}
	return 0o711
}

// mkdirLocked creates a directory and locks it so that sweep skips it. The
// release function deletes the directory.
func claim(path string) (release func(), err error) {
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
		_ = clear(path) // sweep removes any leftovers
		_ = dir.Close()
	}, nil
}

func (d *Driver) build(ctx context.Context, made folder, s Spec, as account, fill func(context.Context, string, string, *Owner) error) error {
	err := os.Mkdir(string(made), d.mode(as))
	for _, dir := range []string{rootDir, logDir} {
		if err == nil {
			err = os.Mkdir(made.path(dir), 0o700)
		}
	}
	if err == nil {
		err = os.Chmod(string(made), d.mode(as)) // override the umask
	}
	if err != nil {
		return fmt.Errorf("create instance directory: %w", err)
	}
	if err := fill(ctx, made.path(rootDir), filepath.Dir(string(made)), as.owner); err != nil {
		return err
	}
	if as.owner != nil {
		if err := os.Chown(made.path(rootDir), as.owner.UID, as.owner.GID); err != nil {
			return fmt.Errorf("change directory owner to %s: %w", as.name, err)
		}
	}
	err = save(made, specFile, spec{
		Name: s.Name, Labels: s.Labels, Command: s.Command, Env: s.Env, Address: s.Address, Limits: s.Limits,
		Owner: as.owner, Warnings: d.notes(as),
	})
	if err == nil {
		err = save(made, wishFile, wish{Restart: Never})
	}
	return err
}

// accountWarnings returns user-facing warnings about running instances as acct.
func (d *Driver) notes(as account) []string {
	if as.owner == nil {
		return []string{fmt.Sprintf(
			"running as the agent's user %s: run the agent as root to use %s instead", as.name, d.user)}
	}
	for dir := d.dir; ; dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			return []string{fmt.Sprintf("user %s cannot traverse %s, so the app can only use "+
				"relative paths to its files (fix: chmod o+x %[2]s)", as.name, dir)}
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

// Remove kills an instance and deletes its files. Removing an instance that
// does not exist is not an error.
func (d *Driver) Remove(ctx context.Context, id string) error {
	at, found, err := d.find(id)
	if err != nil || !found {
		return err
	}
	err = d.silence(ctx, at, syscall.SIGKILL)
	if errors.Is(err, syscall.ENOSPC) {
		// The instance may be what filled the disk. Kill it without saving the
		// desired state; it cannot be restarted while the disk is full.
		err = d.quell(ctx, at, syscall.SIGKILL)
	}
	if err != nil {
		return err
	}
	d.mu.Lock()
	delete(d.again, id)
	d.mu.Unlock()
	gone := filepath.Join(d.dir, gonePrefix+rand.Text())
	if err := os.Rename(string(at), gone); err != nil {
		return fmt.Errorf("remove instance: %w", err)
	}
	_ = os.Remove(filepath.Dir(string(at))) // succeeds only if this was the app's last instance
	if err := clear(gone); err != nil {
		return fmt.Errorf("remove instance files: %w", err)
	}
	return nil
}

// forceRemoveAll is like os.RemoveAll but also removes read-only directories.
// It skips the chmod as root, where it is unnecessary and could follow a
// symlink planted by another user.
func clear(path string) error {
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
		if !strings.HasPrefix(e.Name(), newPrefix) && !strings.HasPrefix(e.Name(), gonePrefix) {
			continue
		}
		path := filepath.Join(d.dir, e.Name())
		dir, err := os.Open(path)
		if err != nil {
			continue // it is being removed
		}
		free := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
		if free {
			err = clear(path)
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return fmt.Errorf("clean up instances directory: %w", err)
		}
	}
	return nil
}
