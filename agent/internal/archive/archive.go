// Package archive extracts untrusted tar and tar.gz archives. It never writes
// outside the destination directory and limits the extracted size.
package archive

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
)

// Limits bound an archive's extracted size. They are enforced during extraction
// because the sizes an archive declares cannot be trusted.
type Limits struct {
	Bytes   int64 // uncompressed size, including tar headers
	Entries int
}

// DefaultLimits returns the limits for extracting an archive of the given size
// in bytes into dir: the larger of 64 MiB and 20 times its size, up to 4 GiB or
// the available disk space. It fails if the archive clearly does not fit.
func DefaultLimits(dir string, size int64) (Limits, error) {
	free, err := disk.Available(dir, size)
	return Limits{Bytes: min(max(20*size, 64<<20), 4<<30, free), Entries: 100_000}, err
}

// Owner is the user and group that own the extracted files. Ownership recorded
// in the archive is ignored.
type Owner struct{ UID, GID int }

// Unpack extracts a tar or tar.gz stream into dir, which must exist, be empty,
// and be writable only by the caller. If owner is nil, the caller owns the
// files.
//
// If an entry is rejected, the error names it. After any error the contents of
// dir should be discarded.
func Unpack(ctx context.Context, src io.Reader, dir string, limits Limits, owner *Owner) error {
	return extractor{owner: owner}.unpack(ctx, src, dir, limits)
}

// UnpackBuildContext is like [Unpack] for a Docker build context, which may be
// empty and may contain symlinks to any path. Nothing is written through them.
// The caller must not follow them either, so it should read dir with [os.Root].
func UnpackBuildContext(ctx context.Context, src io.Reader, dir string, limits Limits) error {
	return extractor{buildContext: true}.unpack(ctx, src, dir, limits)
}

func (x extractor) unpack(ctx context.Context, src io.Reader, dir string, limits Limits) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open directory: %w", err)
	}
	defer root.Close()
	uncompressed, err := decompress(src)
	if err != nil {
		return err
	}
	x.root = root
	x.src = &limitedReader{ctx: ctx, src: uncompressed, remaining: limits.Bytes, limit: limits.Bytes}
	return x.extractAll(limits.Entries)
}

// decompress returns a reader that decompresses src if it starts with the gzip
// magic number and passes it through otherwise.
func decompress(src io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(src, 64<<10)
	magic, err := buffered.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read archive: %w", err)
	}
	if len(magic) < 2 || magic[0] != 0x1f || magic[1] != 0x8b {
		return buffered, nil
	}
	uncompressed, err := gzip.NewReader(buffered)
	if err != nil {
		return nil, fmt.Errorf("read archive: invalid gzip header: %w", err)
	}
	return uncompressed, nil
}

// errTooLarge is returned when an archive exceeds Limits.Bytes.
var errTooLarge = errors.New("uncompressed archive is too large")

// limitedReader fails once it reaches its limit or its context is done.
type limitedReader struct {
	ctx              context.Context // from the enclosing Unpack call
	src              io.Reader
	remaining, limit int64
}

func (r *limitedReader) Read(p []byte) (n int, err error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.remaining <= 0 {
		return 0, fmt.Errorf("%w: more than %d bytes", errTooLarge, r.limit)
	}
	n, err = r.src.Read(p[:min(int64(len(p)), r.remaining)])
	r.remaining -= int64(n)
	return n, err
}

// extractor holds the state of one Unpack call.
type extractor struct {
	root  *os.Root
	owner *Owner
	src   *limitedReader

	buildContext bool // see UnpackBuildContext
}

func (x extractor) extractAll(maxEntries int) error {
	entries := tar.NewReader(x.src)
	for n := 0; ; n++ {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return x.finish(n)
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return readError(err)
		}
		if n == maxEntries {
			return fmt.Errorf("archive has more than %d entries", maxEntries)
		}
		if err := x.extractEntry(h, entries); errors.Is(err, io.ErrUnexpectedEOF) {
			return readError(err)
		} else if err != nil {
			return fmt.Errorf("archive entry %.200q: %w", h.Name, err)
		}
	}
}

// finish rejects an empty archive and drains the stream so that the gzip
// checksum is verified.
func (x extractor) finish(entries int) error {
	if entries == 0 && !x.buildContext {
		return errors.New("archive is empty")
	}
	if _, err := io.Copy(io.Discard, x.src); err != nil {
		return readError(err)
	}
	return nil
}

// readError adds the likely cause to an error from reading the archive.
func readError(err error) error {
	switch {
	case errors.Is(err, tar.ErrHeader):
		return fmt.Errorf("not a valid tar or tar.gz archive: %w", err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("archive is truncated: %w", err)
	}
	return fmt.Errorf("read archive: %w", err)
}
