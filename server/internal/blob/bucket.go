package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// Bucket stores objects by name. Unlike a [Store], it can be read without the
// database, and may be shared with other servers. A name has the form DIR/FILE.
// Implementations are safe for concurrent use.
type Bucket interface {
	// Put atomically and durably stores the first size bytes of content, replacing
	// any object with that name. If content is a file, it must never change again.
	Put(ctx context.Context, name string, content io.ReaderAt, size int64) error
	// Get opens length bytes of an object, starting at offset. length must be
	// positive. It returns [ErrCorrupt] if the object is missing or too short.
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	// Delete deletes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// List returns the objects in dir, sorted by name.
	List(ctx context.Context, dir string) ([]Object, error)
	// String returns the location of the bucket, for messages.
	String() string
}

// Object is an entry of a [Bucket].
type Object struct {
	Name string // DIR/FILE
	Size int64  // in bytes
}

// ReadRange is like [Bucket.Get], but reads the bytes into memory.
func ReadRange(ctx context.Context, b Bucket, name string, offset, length int64) ([]byte, error) {
	r, err := b.Get(ctx, name, offset, length)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data := make([]byte, length)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}

// DirBucket is a [Bucket] in the named directory, which is created on first use.
type DirBucket string

// partialSuffix marks an object that is being written. The name is predictable
// so that a retry or a deletion removes what a crash left behind, without a sweep
// that could disturb another server.
const partialSuffix = ".partial"

func (d DirBucket) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// String implements [Bucket].
func (d DirBucket) String() string { return string(d) }

// Put implements [Bucket].
func (d DirBucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	path := d.path(name)
	dir, partial := filepath.Dir(path), path+partialSuffix
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	defer os.Remove(partial)
	if !hardLink(content, size, partial) {
		if err := copyToFile(ctx, partial, content, size); err != nil {
			return err
		}
	}
	if err := os.Rename(partial, path); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(dir), durable.SyncDir(string(d)))
}

// hardLink avoids a copy if content is a whole file on the same file system.
func hardLink(content io.ReaderAt, size int64, path string) bool {
	f, ok := content.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Size() == size && f.Sync() == nil && os.Link(f.Name(), path) == nil
}

func copyToFile(ctx context.Context, path string, content io.ReaderAt, size int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })() // interrupts the copy
	if _, err := io.CopyN(f, io.NewSectionReader(content, 0, size), size); err != nil {
		return fmt.Errorf("copy to %s: %w", path, err)
	}
	return f.Sync()
}

// Get implements [Bucket].
func (d DirBucket) Get(_ context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	f, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && (!info.Mode().IsRegular() || info.Size() < offset+length) {
		err = fmt.Errorf("%w: %s is truncated", ErrCorrupt, f.Name())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, offset, length), f}, nil
}

// Delete implements [Bucket].
func (d DirBucket) Delete(_ context.Context, name string) error {
	return errors.Join(os.RemoveAll(d.path(name)), os.RemoveAll(d.path(name)+partialSuffix))
}

// List implements [Bucket].
func (d DirBucket) List(_ context.Context, dir string) (objects []Object, err error) {
	entries, err := os.ReadDir(d.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		info, err := entry.Info()
		switch {
		case errors.Is(err, fs.ErrNotExist): // just deleted
		case err != nil:
			return nil, err
		case info.Mode().IsRegular() && !strings.HasSuffix(entry.Name(), partialSuffix):
			objects = append(objects, Object{dir + "/" + entry.Name(), info.Size()})
		}
	}
	return objects, nil
}
