package blob

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Bucket stores objects by name. Unlike a [Store], it can be read without the
// database. Several servers may use it at once. A name is a slash-separated relative
// path. Implementations are safe for concurrent use.
//
// Methods that need an object return [ErrCorrupt] if it is missing or too short.
type Bucket interface {
	// Put atomically and durably stores the first size bytes of content, replacing
	// any object with that name. If content is an [io.ReaderAt], its position is
	// ignored. If it is a file, it must never change again, because the object may be a
	// hard link to it.
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Get opens length bytes of an object, starting at offset. length must be
	// positive.
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	// Open opens an object and returns its size in bytes. Reads may fail once the
	// object is deleted.
	Open(ctx context.Context, name string) (content io.ReadSeekCloser, size int64, err error)
	// Stat describes an object.
	Stat(ctx context.Context, name string) (Object, error)
	// Touch sets the modification time of a small object to now. S3 ignores now and
	// uses its own clock.
	Touch(ctx context.Context, name string, now time.Time) error
	// Delete deletes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// DeleteAll deletes a staging file, or a directory and all that it contains.
	DeleteAll(ctx context.Context, name string) error
	// List returns the objects in dir and its subdirectories, sorted by name.
	List(ctx context.Context, dir string) ([]Object, error)

	// WriteStaged writes to a staging file, which is a file that is uploaded in several
	// requests. It durably replaces the content from offset on, and returns the number
	// of bytes that it stored, even on failure. The caller must serialize the writes
	// and record the file's size. offset must be either 0, which creates the file, or
	// the recorded size.
	WriteStaged(ctx context.Context, name string, offset int64, content io.Reader) (int64, error)
	// GetStaged is like Get for a staging file. offset must be the offset of an
	// earlier WriteStaged call. length may be 0. Reads may also return [ErrCorrupt].
	GetStaged(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)

	// Sub returns the bucket whose root is dir.
	Sub(dir string) Bucket
	// Check returns an error if the bucket cannot be read.
	Check(ctx context.Context) error
	// String returns the location of the bucket, for messages.
	String() string
}

// Object is an entry of a [Bucket].
type Object struct {
	Name    string
	Size    int64 // in bytes
	ModTime time.Time
}

// ReadRange is like [Bucket.Get], but reads the bytes into memory.
func ReadRange(ctx context.Context, b Bucket, name string, offset, length int64) ([]byte, error) {
	r, err := b.Get(ctx, name, offset, length)
	if err != nil {
		return nil, err
	}
	return readFull(r, name, length)
}

// ReadStaged is like [Bucket.GetStaged], but reads the bytes into memory.
func ReadStaged(ctx context.Context, b Bucket, name string, offset, length int64) ([]byte, error) {
	r, err := b.GetStaged(ctx, name, offset, length)
	if err != nil {
		return nil, err
	}
	return readFull(r, name, length)
}

func readFull(r io.ReadCloser, name string, length int64) ([]byte, error) {
	defer r.Close()
	data := make([]byte, length)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}

// ReadObject returns at most the first limit bytes of an object.
func ReadObject(ctx context.Context, b Bucket, name string, limit int64) ([]byte, error) {
	content, _, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	return io.ReadAll(io.LimitReader(content, limit))
}

// WriteObject is like [Bucket.Put] for content that is in memory.
func WriteObject(ctx context.Context, b Bucket, name string, data []byte) error {
	return b.Put(ctx, name, bytes.NewReader(data), int64(len(data)))
}

// OpenSized is like [Bucket.Open], but returns [ErrCorrupt] unless the object has
// the given size.
func OpenSized(ctx context.Context, b Bucket, name string, size int64) (io.ReadSeekCloser, error) {
	content, actual, err := b.Open(ctx, name)
	if err == nil && actual != size {
		return nil, errors.Join(fmt.Errorf("%w: %s is not a file of %d bytes", ErrCorrupt, name, size), content.Close())
	}
	return content, err
}

// writeBlocks passes content to write in blocks of at most size bytes, and returns
// how many bytes were written. If reading fails, it writes what was read.
func writeBlocks(
	ctx context.Context, content io.Reader, size int64, write func(position int64, block []byte) error,
) (written int64, err error) {
	var block bytes.Buffer
	for {
		block.Reset()
		n, readErr := block.ReadFrom(io.LimitReader(content, size))
		if err = ctx.Err(); err == nil && n > 0 {
			err = write(written, block.Bytes())
		}
		if err == nil {
			written += n
		}
		if err = cmp.Or(err, readErr); err != nil || n < size {
			return written, err
		}
	}
}
