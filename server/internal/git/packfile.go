package git

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"path/filepath"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"

	"github.com/beckon-fleet/beckon/api"
)

// openPack checks a packfile against the limits and indexes it.
func openPack(ctx context.Context, path string, l location, limits Limits) (*packfile.Packfile, error) {
	file, err := osfs.New(filepath.Dir(path)).Open(filepath.Base(path))
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { file.Close() })() // the library takes no context
	var index *idxfile.MemoryIndex
	if err = checkPack(file, l, limits); err == nil {
		index, err = indexPack(file)
	}
	if err != nil {
		file.Close()
		if !errors.Is(err, api.Invalid) {
			err = corruptError(l)
		}
		return nil, err
	}
	return packfile.NewPackfileWithCache(index, nil, file, cache.NewObjectLRU(16*cache.MiByte), 0), nil
}

func corruptError(l location) error {
	return api.Errorf(api.Invalid, "cannot fetch %s: the host sent incomplete or corrupt data; try again", l)
}

// checkPack returns an error if the number or uncompressed size of a packfile's objects
// exceeds the limits. It does not hold the objects in memory, because a small packfile
// can expand to any size.
func checkPack(file io.Reader, l location, limits Limits) error {
	scanner := packfile.NewScanner(file)
	_, count, err := scanner.Header()
	if err != nil {
		return err
	}
	if int64(count) > limits.Objects {
		return tooLargeError(l, "it has more than %d objects", limits.Objects)
	}
	var total uint64
	for range count {
		header, err := scanner.NextObjectHeader()
		if err != nil {
			return err
		}
		size := uint64(header.Length)
		if size <= uint64(limits.ObjectBytes) {
			content := &prefixWriter{remaining: header.Length}
			if _, _, err := scanner.NextObject(content); err != nil {
				return err
			}
			if header.Type.IsDelta() {
				size = max(size, deltaResultSize(content.prefix))
			}
		}
		if size > uint64(limits.ObjectBytes) {
			return tooLargeError(l, "a file exceeds %d MiB", limits.ObjectBytes>>20)
		}
		if total += size; total > uint64(limits.TotalBytes) {
			return tooLargeError(l, "its content exceeds %d MiB", limits.TotalBytes>>20)
		}
	}
	return nil
}

// deltaResultSize returns the size of the object that a delta produces. A delta
// starts with the sizes of its base and its result.
func deltaResultSize(delta []byte) uint64 {
	if _, n := binary.Uvarint(delta); n > 0 {
		if size, n := binary.Uvarint(delta[n:]); n > 0 {
			return size
		}
	}
	return ^uint64(0)
}

// prefixWriter retains the start of an object and fails if the object is longer
// than declared.
type prefixWriter struct {
	prefix    []byte
	remaining int64
}

func (w *prefixWriter) Write(p []byte) (int, error) {
	if w.remaining -= int64(len(p)); w.remaining < 0 {
		return 0, packfile.ErrMalformedPackFile
	}
	w.prefix = append(w.prefix, p[:min(len(p), 2*binary.MaxVarintLen64-len(w.prefix))]...)
	return len(p), nil
}

func indexPack(file io.ReadSeeker) (*idxfile.MemoryIndex, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	var writer idxfile.Writer
	parser, err := packfile.NewParser(packfile.NewScanner(file), &writer)
	if err != nil {
		return nil, err
	}
	if _, err := parser.Parse(); err != nil {
		return nil, err
	}
	return writer.Index()
}
