// Package localapi is the agent's interface to other processes on the same
// machine. It consists of a directory of world-readable files and an HTTP API
// on a Unix socket that identifies callers by their peer credentials.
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

// socketName is the name of the API socket. Any user may connect to it.
const socketName = "agent.sock"

// PublicDir is a directory that all users can read and only the agent can
// write. It must not contain secrets.
type PublicDir string

// PublicDirFor returns the public directory for a state directory. It is a
// sibling, because the state directory is private and the contents must survive
// a reboot.
func PublicDirFor(stateDir string) PublicDir {
	if absolute, err := filepath.Abs(stateDir); err == nil {
		stateDir = absolute
	}
	return PublicDir(filepath.Clean(stateDir) + "-public")
}

func (dir PublicDir) path(name string) string { return filepath.Join(string(dir), name) }

// Create creates the directory if necessary and sets its mode to 0755,
// regardless of the umask.
func (dir PublicDir) Create() error {
	if err := os.Mkdir(string(dir), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create public directory: %w", err)
	}
	info, err := os.Lstat(string(dir))
	switch {
	case err != nil:
		return fmt.Errorf("create public directory: %w", err)
	case !info.IsDir() || ownerUID(info) != os.Geteuid():
		return fmt.Errorf("%s is not a directory owned by the agent's user; move or remove it", dir)
	}
	return os.Chmod(string(dir), 0o755)
}

// Write atomically creates or replaces a world-readable file.
func (dir PublicDir) Write(name string, data []byte) error {
	if err := dir.Create(); err != nil {
		return err
	}
	return durable.Write(dir.path(name), data, 0o644)
}

// Remove removes a file if it exists.
func (dir PublicDir) Remove(name string) error {
	if err := os.Remove(dir.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Read returns the contents of a file. It rejects files that anyone other than
// root or the current user could have written, and returns [fs.ErrNotExist] if
// the file is missing.
func (dir PublicDir) Read(name string) ([]byte, error) {
	if err := dir.checkTrusted(); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(dir.path(name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err == nil {
		err = checkOwnership(dir.path(name), info)
	}
	if err != nil {
		return nil, err
	}
	data := make([]byte, info.Size()) // files are never modified in place
	_, err = file.ReadAt(data, 0)
	return data, err
}

// checkTrusted rejects a directory that another user could have planted.
func (dir PublicDir) checkTrusted() error {
	info, err := os.Lstat(string(dir))
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}
	return checkOwnership(string(dir), info)
}

func checkOwnership(path string, info fs.FileInfo) error {
	if uid := ownerUID(info); uid != 0 && uid != os.Geteuid() {
		return fmt.Errorf("%s is not trusted: it is owned by user %d, not root or the current user", path, uid)
	}
	if info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("%s is not trusted: it is writable by other users", path)
	}
	return nil
}

func ownerUID(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
