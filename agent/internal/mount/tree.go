package mount

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
)

// tempName is the name of a file that is still being written. It is fixed, so
// that repeating an interrupted write removes the leftover.
const tempName = ".beckon-tmp"

// A tree is a directory whose content is untrusted and may change at any time.
// Its methods never access a path outside the directory, or use a FIFO or device.
type tree struct{ *os.Root }

func openTree(dir string) (tree, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return tree{}, err
	}
	root, err := os.OpenRoot(dir)
	return tree{root}, err
}

// inParent calls fn with the directory that contains name, and the last element
// of name. Every change to the tree goes through it.
//
// A Root follows symlinks to anywhere inside it, so a container could redirect a
// write to the source of another mount. Opening each directory as a Root of its
// own means that a symlink can only lead further down.
func (t tree) inParent(name string, fn func(dir *os.Root, base string) error) error {
	first, rest, nested := strings.Cut(name, "/")
	if !nested {
		return fn(t.Root, name)
	}
	dir, err := disk.OpenDir(t.Root, first)
	if err != nil {
		return err
	}
	defer dir.Close()
	return tree{dir}.inParent(rest, fn)
}

// OpenFile is like [os.Root.OpenFile], but resolves name with inParent.
func (t tree) OpenFile(name string, flag int, mode fs.FileMode) (file *os.File, err error) {
	err = t.inParent(name, func(dir *os.Root, base string) (err error) {
		file, err = dir.OpenFile(base, flag, mode)
		return err
	})
	return file, err
}

// Mkdir is like [os.Root.Mkdir], but resolves name with inParent.
func (t tree) Mkdir(name string, mode fs.FileMode) error {
	return t.inParent(name, func(dir *os.Root, base string) error { return dir.Mkdir(base, mode) })
}

// Symlink is like [os.Root.Symlink], but resolves name with inParent.
func (t tree) Symlink(target, name string) error {
	return t.inParent(name, func(dir *os.Root, base string) error { return dir.Symlink(target, base) })
}

// Remove is like [os.Root.Remove], but resolves name with inParent.
func (t tree) Remove(name string) error { return t.inParent(name, (*os.Root).Remove) }

// lookup walks to name without following symlinks. It stops early at a parent
// that is not a directory, and returns the path it reached. The info is nil if
// name does not exist and all of its existing parents are directories.
func (t tree) lookup(name string) (reached string, info fs.FileInfo, err error) {
	for i, c := range name + "/" {
		if c != '/' {
			continue
		}
		info, err = t.Lstat(name[:i])
		if errors.Is(err, fs.ErrNotExist) {
			return name, nil, nil
		}
		if err != nil || !info.IsDir() {
			return name[:i], info, err
		}
	}
	return name, info, nil
}

// statRegular returns information about name if it is a regular file, or nil.
func (t tree) statRegular(name string) fs.FileInfo {
	if info, err := t.Lstat(name); err == nil && info.Mode().IsRegular() {
		return info
	}
	return nil
}

// version identifies the current content of name, whose file information is info: its
// type and, for a file or symlink, its hash or target.
func (t tree) version(name string, info fs.FileInfo) (version, error) {
	switch {
	case info.IsDir():
		return version{Kind: kindDir}, nil
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := t.Readlink(name)
		return version{Kind: kindSymlink, Target: target}, err
	case !info.Mode().IsRegular():
		return version{Kind: kindOther}, nil
	}
	file, err := t.openRegular(name, os.O_RDONLY)
	if err != nil {
		return version{}, err
	}
	defer file.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, io.LimitReader(file, info.Size()+1)) // the file may be growing
	return version{
		Kind: kindFile, SHA256: hex.EncodeToString(sum.Sum(nil)), SizeBytes: size,
		Exec: info.Mode()&0o100 != 0, Private: isPrivate(info.Mode()),
	}, err
}

func (t tree) openDir(name string) (*os.File, error) {
	return t.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
}

// openRegular is like [disk.OpenRegular], but resolves name with inParent.
func (t tree) openRegular(name string, flag int) (file *os.File, err error) {
	err = t.inParent(name, func(dir *os.Root, base string) (err error) {
		file, err = disk.OpenRegular(dir, base, flag)
		return err
	})
	return file, err
}

// setMode changes the permissions of a regular file.
func (t tree) setMode(name string, mode fs.FileMode) error {
	file, err := t.openRegular(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(file.Chmod(mode), file.Close())
}

// containsOnly reports whether every entry of a directory is in paths.
func (t tree) containsOnly(name string, paths map[string]bool) bool {
	dir, err := t.openDir(name)
	if err != nil {
		return false
	}
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(1)
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		if !paths[path.Join(name, names[0])] {
			return false
		}
	}
}

// mkdirAll creates missing directories with mode, regardless of the umask.
func (t tree) mkdirAll(name string, mode fs.FileMode) error {
	if _, err := t.Lstat(name); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.mkdirAll(path.Dir(name), mode); err != nil {
		return err
	}
	if err := t.Mkdir(name, mode); err != nil {
		return err
	}
	dir, err := t.openDir(name) // Root.Chmod can race with a symlink
	if err != nil {
		return err
	}
	return errors.Join(dir.Chmod(mode), dir.Close())
}

// remove deletes a file or an empty directory, if it exists.
func (t tree) remove(name string) error {
	if err := t.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeEmptyParents deletes the parents of name that are empty directories.
func (t tree) removeEmptyParents(name string) {
	for dir := path.Dir(name); dir != "." && t.containsOnly(dir, nil); dir = path.Dir(dir) {
		_ = t.Remove(dir) // on failure, an empty directory remains, which is harmless
	}
}

// replace writes a file atomically. It takes the executable bit from mode, and
// retains the owner and other permissions of an existing file if it can.
func (t tree) replace(name string, r io.Reader, mode fs.FileMode) error {
	temp := path.Join(path.Dir(name), tempName)
	if err := t.remove(temp); err != nil {
		return err
	}
	file, err := t.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer t.Remove(temp)
	if old := t.statRegular(name); old != nil {
		if stat, ok := old.Sys().(*syscall.Stat_t); ok && file.Chown(int(stat.Uid), int(stat.Gid)) == nil {
			mode = withExec(old.Mode().Perm(), mode&0o100 != 0)
		}
	}
	_, err = io.Copy(file, r)
	if err := errors.Join(err, file.Chmod(mode), file.Close()); err != nil {
		return err
	}
	return t.move(temp, t, name)
}

// overwrite rewrites an existing file without changing its inode.
func (t tree) overwrite(name string, r io.Reader, exec bool) error {
	file, err := t.openRegular(name, os.O_WRONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := io.Copy(file, r)
	if err != nil {
		return err
	}
	if err := file.Truncate(size); err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil && exec != (info.Mode()&0o100 != 0) {
		err = file.Chmod(withExec(info.Mode().Perm(), exec))
	}
	return errors.Join(err, file.Sync())
}

// move renames an entry, possibly into another tree.
func (t tree) move(name string, dest tree, destName string) error {
	from, err := t.openDir(path.Dir(name))
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := dest.openDir(path.Dir(destName))
	if err != nil {
		return err
	}
	defer to.Close()
	err = unix.Renameat(int(from.Fd()), path.Base(name), int(to.Fd()), path.Base(destName))
	return os.NewSyscallError("rename", err)
}
