package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// extractEntry validates and writes one entry.
func (x extractor) extractEntry(h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil // metadata only
	}
	name, err := x.preparePath(h)
	if err != nil || name == "." {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return x.mkdir(name, h.FileInfo().Mode())
	case tar.TypeReg:
		err = x.writeFile(name, h, content)
	case tar.TypeSymlink:
		err = x.symlink(name, h.Linkname)
	case tar.TypeLink:
		err = x.hardlink(name, h.Linkname)
	default:
		return fmt.Errorf("unsupported type %q: must be a file, directory or link", h.Typeflag)
	}
	if errors.Is(err, fs.ErrExist) {
		return errors.New("duplicate entry")
	}
	if err != nil {
		return err
	}
	return x.chown(name)
}

// preparePath validates an entry's name, creates its parent directories and
// returns the cleaned name. Parents must not be symlinks, which could redirect
// the write.
func (x extractor) preparePath(h *tar.Header) (name string, err error) {
	switch {
	case strings.ContainsRune(h.Name, 0):
		return "", errors.New("name contains a NUL byte")
	case path.IsAbs(h.Name):
		return "", errors.New("name is an absolute path")
	case hasDotDot(h.Name):
		return "", errors.New("name contains a parent directory reference (..)")
	}
	name = path.Clean(h.Name)
	if name == "." && h.Typeflag != tar.TypeDir {
		return "", errors.New("name is empty")
	}
	for i, c := range name {
		if c != '/' {
			continue
		}
		if err := x.mkdir(name[:i], 0o755); err != nil {
			return "", err
		}
	}
	return name, nil
}

// hasDotDot reports whether any element of name is "..".
func hasDotDot(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." {
			return true
		}
	}
	return false
}

// mkdir creates a directory if it does not already exist.
func (x extractor) mkdir(name string, mode fs.FileMode) error {
	err := x.root.Mkdir(name, 0o700)
	if errors.Is(err, fs.ErrExist) {
		info, err := x.root.Lstat(name)
		if err != nil {
			return err
		}
		if !info.IsDir() {
			return fmt.Errorf("%q already exists and is not a directory", name)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if err := x.root.Chmod(name, mode&0o755|0o700); err != nil {
		return err
	}
	return x.chown(name)
}

// writeFile creates a file that must not already exist. It drops the setuid,
// setgid and sticky bits and write permission for group and others.
func (x extractor) writeFile(name string, h *tar.Header, content io.Reader) error {
	if h.Size > x.src.remaining {
		return fmt.Errorf("%w: more than %d bytes", errTooLarge, x.src.limit)
	}
	file, err := x.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	if err == nil {
		err = file.Chmod(h.FileInfo().Mode()&0o755 | 0o600)
	}
	return errors.Join(err, file.Close())
}

// symlink creates a symlink whose target is inside the root, except in a build
// context.
func (x extractor) symlink(name, target string) error {
	switch {
	case target == "" || strings.ContainsRune(target, 0):
		return errors.New("link target is empty or invalid")
	case !x.buildContext && api.SymlinkEscapes(name, target):
		return fmt.Errorf("link target %.200q escapes the destination directory", target)
	}
	return x.root.Symlink(target, name)
}

// hardlink creates a hard link to a previously extracted regular file.
func (x extractor) hardlink(name, target string) error {
	if path.IsAbs(target) || hasDotDot(target) || strings.ContainsRune(target, 0) {
		return fmt.Errorf("link target %.200q escapes the destination directory", target)
	}
	target = path.Clean(target)
	for i, c := range target {
		if c != '/' {
			continue
		}
		if info, err := x.root.Lstat(target[:i]); err != nil || !info.IsDir() {
			return fmt.Errorf("link target %.200q is not a previously extracted file", target)
		}
	}
	if info, err := x.root.Lstat(target); err != nil || !info.Mode().IsRegular() {
		return fmt.Errorf("link target %.200q is not a previously extracted file", target)
	}
	return x.root.Link(target, name)
}

func (x extractor) chown(name string) error {
	if x.owner == nil {
		return nil
	}
	return x.root.Lchown(name, x.owner.UID, x.owner.GID)
}
