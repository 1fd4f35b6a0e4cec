package blob

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// DirBucket is a [Bucket] in the named directory, which is created on first use.
// It relies on atomic renames, but not on file locks, so it works on NFS.
type DirBucket string

const (
	// MinFreeBytes is the disk space that staging files leave for the server's
	// database. A write that would use it fails with [syscall.ENOSPC].
	MinFreeBytes = 256 << 20
	// dirBlockSize is how much is written between checks of the free space.
	dirBlockSize = 256 << 10

	// An object is written as NAME.RANDOM.partial and then renamed. A partial file that
	// a crash left behind is removed when the same object is written again or deleted.
	// There is no periodic cleanup, which could delete a file that another server is
	// still writing.
	partialSuffix = ".partial"
	// partialMaxIdle is how long a partial file must be unchanged before a retry removes
	// it.
	partialMaxIdle = 30 * time.Second
)

func (d DirBucket) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// String implements [Bucket].
func (d DirBucket) String() string { return string(d) }

// Sub implements [Bucket].
func (d DirBucket) Sub(dir string) Bucket { return DirBucket(d.path(dir)) }

// Check implements [Bucket]. A missing directory is an empty bucket, but a broken
// symbolic link is probably a disk that is not mounted.
func (d DirBucket) Check(context.Context) error {
	if _, err := os.Lstat(string(d)); err != nil {
		return ignoreNotExist(err)
	}
	_, err := os.ReadDir(string(d))
	return err
}

// Put implements [Bucket].
func (d DirBucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	path := d.path(name)
	dir, partial := filepath.Dir(path), path+"."+rand.Text()+partialSuffix
	if err := cmp.Or(mkdirAll(dir), removePartial(path, partialMaxIdle)); err != nil {
		return err
	}
	defer os.Remove(partial)
	if !hardLink(content, size, partial) {
		if err := copyToFile(ctx, partial, fromStart(content, size), size); err != nil {
			return err
		}
	}
	if err := durable.Rename(partial, path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// mkdirAll is like [os.MkdirAll], but makes new directories durable.
func mkdirAll(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := mkdirAll(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.SyncDir(parent)
}

// removePartial removes the unfinished versions of the object at path.
func removePartial(path string, minIdle time.Duration) error {
	return removeIdle(filepath.Dir(path), minIdle, func(name string) bool {
		return strings.HasPrefix(name, filepath.Base(path)+".") && strings.HasSuffix(name, partialSuffix)
	})
}

// removeIdle removes the matching files in dir that have not changed for minIdle.
func removeIdle(dir string, minIdle time.Duration, match func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	err = ignoreNotExist(err)
	for _, entry := range entries {
		if !match(entry.Name()) {
			continue
		}
		info, fileErr := entry.Info()
		if fileErr == nil && (minIdle == 0 || time.Since(info.ModTime()) > minIdle) {
			fileErr = os.Remove(filepath.Join(dir, entry.Name()))
		}
		err = errors.Join(err, ignoreNotExist(fileErr))
	}
	return err
}

// fromStart returns a reader that starts at offset 0 of content if content supports
// random access. Otherwise it returns content unchanged.
func fromStart(content io.Reader, size int64) io.Reader {
	if at, ok := content.(io.ReaderAt); ok {
		return io.NewSectionReader(at, 0, size)
	}
	return content
}

// hardLink creates path as a hard link to content, to avoid a copy, and reports whether
// it succeeded. That requires content to be a whole file on the same file system.
func hardLink(content io.Reader, size int64, path string) bool {
	f, ok := content.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Size() == size && f.Sync() == nil && os.Link(f.Name(), path) == nil
}

func copyToFile(ctx context.Context, path string, content io.Reader, size int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })() // interrupts the copy
	if _, err := io.CopyN(f, content, size); err != nil {
		return fmt.Errorf("copy to %s: %w", path, err)
	}
	return f.Sync()
}

// Open implements [Bucket].
func (d DirBucket) Open(_ context.Context, name string) (io.ReadSeekCloser, int64, error) {
	f, size, err := d.open(name)
	if err != nil {
		return nil, 0, err
	}
	return f, size, nil
}

func (d DirBucket) open(name string) (*os.File, int64, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, 0, dirError(err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%w: %s is not a file", ErrCorrupt, f.Name())
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}

// Get implements [Bucket].
func (d DirBucket) Get(_ context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	f, size, err := d.open(name)
	switch {
	case err != nil:
		return nil, err
	case size < offset+length:
		return nil, errors.Join(fmt.Errorf("%w: %s is truncated", ErrCorrupt, f.Name()), f.Close())
	case size == length:
		return f, nil // Put can hard-link an *os.File instead of copying it
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, offset, length), f}, nil
}

// Stat implements [Bucket]. It also describes directories.
func (d DirBucket) Stat(_ context.Context, name string) (Object, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return Object{}, dirError(err)
	}
	return Object{name, info.Size(), info.ModTime()}, nil
}

// Touch implements [Bucket].
func (d DirBucket) Touch(_ context.Context, name string, now time.Time) error {
	return dirError(os.Chtimes(d.path(name), now, now))
}

// Delete implements [Bucket].
func (d DirBucket) Delete(_ context.Context, name string) error {
	return errors.Join(os.RemoveAll(d.path(name)), removePartial(d.path(name), 0))
}

// DeleteAll implements [Bucket].
func (d DirBucket) DeleteAll(_ context.Context, name string) error { return os.RemoveAll(d.path(name)) }

// List implements [Bucket].
func (d DirBucket) List(_ context.Context, dir string) (objects []Object, err error) {
	err = fs.WalkDir(os.DirFS(d.path(dir)), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || strings.HasSuffix(name, partialSuffix) {
			return ignoreNotExist(err)
		}
		info, err := entry.Info()
		if err == nil {
			objects = append(objects, Object{path.Join(dir, name), info.Size(), info.ModTime()})
		}
		return ignoreNotExist(err) // just deleted
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", d.path(dir), err)
	}
	slices.SortFunc(objects, compareObjects)
	return objects, nil
}

func compareObjects(a, b Object) int { return cmp.Compare(a.Name, b.Name) }

// WriteStaged implements [Bucket]. A staging file is a regular file.
func (d DirBucket) WriteStaged(ctx context.Context, name string, offset int64, content io.Reader) (int64, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	f, err := openStaged(d.path(name), offset)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	n, err := writeBlocks(ctx, content, dirBlockSize, func(position int64, block []byte) error {
		var stat syscall.Statfs_t
		if err := syscall.Statfs(f.Name(), &stat); err != nil {
			return fmt.Errorf("check free disk space: %w", err)
		}
		if int64(stat.Bavail)*int64(stat.Bsize) < MinFreeBytes+int64(len(block)) {
			return syscall.ENOSPC
		}
		_, err := f.WriteAt(block, offset+position)
		return err
	})
	if syncErr := f.Sync(); syncErr != nil {
		return 0, syncErr
	}
	return n, err
}

// openStaged opens a staging file and truncates it to size.
func openStaged(path string, size int64) (*os.File, error) {
	if size == 0 {
		// An earlier file is not reused, because an object may be a hard link to it.
		if err := cmp.Or(mkdirAll(filepath.Dir(path)), os.RemoveAll(path)); err != nil {
			return nil, err
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return nil, err
		}
		if err := durable.SyncDir(filepath.Dir(path)); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, dirError(err)
	}
	actual, err := f.Seek(0, io.SeekEnd)
	if err == nil && actual < size {
		err = fmt.Errorf("%w: %s is truncated", ErrCorrupt, path)
	} else if err == nil && actual > size {
		err = f.Truncate(size)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// GetStaged implements [Bucket].
func (d DirBucket) GetStaged(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	return d.Get(ctx, name, offset, length)
}

// dirError reports a missing file as [ErrCorrupt].
func dirError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
