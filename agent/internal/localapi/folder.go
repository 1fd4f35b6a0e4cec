// Package localapi is what an agent says to the other programs of its machine: by
// files that everybody may read, and by HTTP over a unix socket, where each call
// comes with the user whom the kernel names.
package localapi

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// socketName is where the agent listens. Any user may connect.
const socketName = "agent.sock"

// PublicDir is what every user of a machine may see of its agent, and none but the
// agent's may change. Nothing secret belongs there.
type PublicDir string

// PublicDirFor is the folder of the agent with that state folder: beside it, since nobody
// else may look into that one, and on the same disk, so that it outlives a reboot.
func PublicDirFor(state string) PublicDir {
	if absolute, err := filepath.Abs(state); err == nil {
		state = absolute
	}
	return PublicDir(filepath.Clean(state) + "-public")
}

func (f PublicDir) path(name string) string { return filepath.Join(string(f), name) }

// Create makes the folder, unless it is there. The agent's own umask does not count.
func (f PublicDir) Create() error {
	if err := os.Mkdir(string(f), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make the folder for others: %w", err)
	}
	info, err := os.Lstat(string(f))
	switch {
	case err != nil:
		return fmt.Errorf("make the folder for others: %w", err)
	case !info.IsDir() || owner(info) != os.Geteuid():
		return fmt.Errorf("%s is not a folder of the agent's user: move it away", f)
	}
	return os.Chmod(string(f), 0o755)
}

// Write puts a file there, whole or not at all.
func (f PublicDir) Write(name string, text []byte) error {
	if err := f.Create(); err != nil {
		return err
	}
	return durable.Write(f.path(name), text, 0o644)
}

// Remove takes a file away, if it is there.
func (f PublicDir) Remove(name string) error {
	if err := os.Remove(f.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Read is for any user. It refuses what somebody else than root or that user can
// have written. The error is fs.ErrNotExist where there is no such file.
func (f PublicDir) Read(name string) ([]byte, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(f.path(name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err == nil {
		err = vouched(f.path(name), info)
	}
	if err != nil {
		return nil, err
	}
	text := make([]byte, info.Size()) // files are replaced, never changed
	_, err = file.ReadAt(text, 0)
	return text, err
}

// check refuses a folder that somebody else may have made to deceive the caller.
func (f PublicDir) check() error {
	info, err := os.Lstat(string(f))
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a folder", f)
	}
	return vouched(string(f), info)
}

func vouched(path string, info fs.FileInfo) error {
	if by := owner(info); by != 0 && by != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d: only root, or the user who asks, is believed", path, by)
	}
	if info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("%s may be written by others, so it is not believed", path)
	}
	return nil
}

func owner(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
