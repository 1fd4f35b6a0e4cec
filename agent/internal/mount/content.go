package mount

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/agent/internal/archive"
	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// saltFile holds the HMAC key from which content directory names are derived.
// Those names appear in container engine errors, and a plain hash would allow
// brute-forcing a weak secret.
const saltFile = ".salt"

// content is the location on disk of the immutable upload, config or secret that
// a mount refers to.
type content struct {
	dir     string // APP/content/ID
	key     string // key of AppSpec.Files, for a file mount
	subpath string // the mount's source relative to key, for a file mount
	inline  []byte // for a config or secret
}

// root returns the path of the file or directory itself.
func (c content) root() string { return filepath.Join(c.dir, "root") }

// locate determines where the content behind a mount is stored.
func (s *Store) locate(rev Revision, m api.Mount) (c content, err error) {
	salt, err := s.loadSalt()
	if err != nil {
		return c, fmt.Errorf("initialize storage for mounted files: %w", err)
	}
	id, defined := hmac.New(sha256.New, salt), false
	if m.Type == api.MountFile {
		c.key, defined = rev.Spec.FileKey(m.Source)
		c.subpath, err = filepath.Rel(c.key, m.Source)
		source := rev.Spec.Files[c.key]
		defined = defined && err == nil && fs.ValidPath(m.Source) && !(source.SingleFile && c.key == ".")
		fmt.Fprintln(id, m.Type, c.key, source.SingleFile, valueOr(source.Archive, api.Archive{}).SHA256)
		fmt.Fprintln(id, rev.keepsPrivateModes(c.key))
	} else {
		files := rev.Spec.Configs
		if m.Type == api.MountSecret {
			files = rev.Spec.SecretFiles
		}
		source, ok := files[m.Source]
		c.inline, defined = source.Content, ok && !source.KeepExisting
		fmt.Fprintln(id, m.Type, valueOr(m.Mode, -1), valueOr(m.UID, -1), valueOr(m.GID, -1))
		id.Write(c.inline)
	}
	if !defined {
		return c, fmt.Errorf("the spec has no content for %s mount %q", m.Type, m.Source)
	}
	c.dir = filepath.Join(s.dir, rev.App, contentDir, hex.EncodeToString(id.Sum(nil)[:16]))
	return c, nil
}

func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}

// loadSalt returns the salt, creating it and the store's directory if needed.
func (s *Store) loadSalt() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.salt != nil {
		return s.salt, nil
	}
	path := filepath.Join(s.dir, saltFile)
	salt, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) || err == nil && len(salt) == 0 {
		salt = []byte(rand.Text())
		if err = durable.EnsurePrivateDir(s.dir); err == nil {
			err = durable.Write(path, salt, 0o600)
		}
	}
	if err != nil {
		return nil, err
	}
	s.salt = salt
	return salt, nil
}

// ensureContent ensures that the content behind a mount exists.
func (s *Store) ensureContent(ctx context.Context, rev Revision, m api.Mount, c content) error {
	isDir := m.Type == api.MountFile && !rev.Spec.Files[c.key].SingleFile
	if info, err := os.Lstat(c.root()); err != nil || info.IsDir() != isDir {
		if err := s.create(ctx, rev, m, c); err != nil {
			return err
		}
	}
	if !isDir || rev.isWritableData(m) {
		return nil
	}
	// As in Compose, a source that does not exist is an empty directory. The
	// symlinks of an upload are safe to follow, because they cannot point outside
	// it.
	t, err := openTree(c.root())
	if err != nil {
		return err
	}
	defer t.Close()
	if _, err := t.Stat(c.subpath); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return t.mkdirAll(c.subpath, 0o755)
}

// create writes content atomically.
func (s *Store) create(ctx context.Context, rev Revision, m api.Mount, c content) error {
	temp := content{dir: c.dir + ".new"}
	err := errors.Join(os.RemoveAll(c.dir), os.RemoveAll(temp.dir), os.MkdirAll(temp.dir, 0o700))
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp.dir)
	if m.Type == api.MountFile {
		err = s.extract(ctx, rev, c.key, temp.root())
	} else {
		err = writeInline(temp.root(), c.inline, m)
	}
	if err == nil {
		err = disk.Sync(temp.dir)
	}
	if err == nil {
		err = os.Rename(temp.dir, c.dir)
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(c.dir))
}

// writeInline writes a config or secret with the owner and mode of its mount.
func writeInline(path string, data []byte, m api.Mount) error {
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return err
	}
	if err := os.Chown(path, valueOr(m.UID, -1), valueOr(m.GID, -1)); err != nil {
		return fmt.Errorf("set owner: %w; remove uid and gid, or run the agent as root", errors.Unwrap(err))
	}
	return os.Chmod(path, fs.FileMode(valueOr(m.Mode, 0o444)).Perm())
}

// extract writes the upload with the given key to dest and normalizes its modes.
func (s *Store) extract(ctx context.Context, rev Revision, key, dest string) error {
	source, keepPrivate := rev.Spec.Files[key], rev.keepsPrivateModes(key)
	dir := dest + ".extracted"
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.Remove(dir)
	if a := source.Archive; a != nil {
		r, err := s.cache.Open(rev.App, *a, rev.FileKeys[a.FileID])
		if err != nil {
			return err
		}
		defer r.Close()
		limits, err := archive.DefaultLimits(dir, a.SizeBytes)
		if err != nil {
			return err
		}
		if err := archive.Unpack(ctx, r, dir, limits, nil); err != nil {
			return err
		}
	}
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&fs.ModeSymlink != 0 || keepPrivate && isPrivate(info.Mode()) {
			return err
		}
		return os.Chmod(path, withExec(0o644, info.Mode()&0o100 != 0))
	})
	if err != nil {
		return err
	}
	if !source.SingleFile {
		return os.Rename(dir, dest)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if len(entries) != 1 || !entries[0].Type().IsRegular() {
		return errors.New("the archive of a single_file source must contain exactly one regular file")
	}
	return os.Rename(filepath.Join(dir, entries[0].Name()), dest)
}

// isPrivate reports whether mode is that of a file that only its owner can access.
func isPrivate(mode fs.FileMode) bool { return mode.IsRegular() && mode&0o077 == 0 }

// withExec returns mode with execute permission for all readers, or for none.
func withExec(mode fs.FileMode, exec bool) fs.FileMode {
	if exec {
		return mode | mode&0o444>>2
	}
	return mode &^ 0o111
}

// manifest maps the project-relative path of every entry in an upload to its [version]
// (file type, checksum and permissions). The result is cached on disk.
func (c content) manifest() (map[string]version, error) {
	cache := filepath.Join(c.dir, "manifest.json")
	versions, err := load[map[string]version](cache)
	if err != nil || versions != nil {
		return versions, err
	}
	t, err := openTree(c.dir)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	versions = map[string]version{}
	err = filepath.Walk(c.root(), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		name := filepath.Join(c.key, path[len(c.root()):])
		if !utf8.ValidString(name) {
			return fmt.Errorf("file name %q is not valid UTF-8: rename the file", name)
		}
		versions[name], err = t.version(path[len(c.dir)+1:], info)
		return err
	})
	if err != nil {
		return nil, err
	}
	return versions, save(cache, versions)
}
