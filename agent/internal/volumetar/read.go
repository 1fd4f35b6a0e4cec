package volumetar

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
)

// Verify reads a whole archive and checks its structure and checksum.
func Verify(ctx context.Context, src io.Reader) error {
	return walk(ctx, src, discarder{})
}

// Extract recreates an archived volume at location, which must not exist. Only the
// caller may have access to its parent directory. If owner is not nil, it replaces
// the archived owners. Extract fails before the disk is completely full. It neither
// syncs the files nor deletes them after an error.
func Extract(ctx context.Context, src io.Reader, location string, owner *workload.Owner) error {
	return walk(ctx, src, extractor{location: location, owner: owner, buffer: make([]byte, bufferBytes)})
}

// A visitor receives the entries of an archive.
type visitor interface {
	create(h *tar.Header, content io.Reader) error
	// finish is called after create. For a directory, it is called after all the
	// entries inside the directory have been finished.
	finish(h *tar.Header) error
}

// walk passes only valid entries to v. In particular, the parent of each entry is a
// directory from the same archive, so no entry can be written through a symlink.
func walk(ctx context.Context, src io.Reader, v visitor) error {
	uncompressed, err := gzip.NewReader(src)
	if err != nil {
		return fmt.Errorf("read archive: %w", err)
	}
	stream := contextReader{ctx, uncompressed}
	entries := tar.NewReader(stream)
	var unfinished []*tar.Header // the latest entry and its ancestors
	finishUpTo := func(name string) error {
		for n := len(unfinished); n > 0 && unfinished[n-1].Name != name; n-- {
			if err := v.finish(unfinished[n-1]); err != nil {
				return entryError(unfinished[n-1], err)
			}
			unfinished = unfinished[:n-1]
		}
		return nil
	}
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) && len(unfinished) > 0 {
			break
		} else if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if err := checkEntry(h, unfinished); err != nil {
			return entryError(h, err)
		}
		if err := finishUpTo(path.Dir(h.Name)); err != nil {
			return err
		}
		if err := v.create(h, entries); err != nil {
			return entryError(h, err)
		}
		unfinished = append(unfinished, h)
	}
	if _, err := io.Copy(io.Discard, stream); err != nil { // verifies the gzip checksum
		return fmt.Errorf("read archive: %w", err)
	}
	return finishUpTo("")
}

func entryError(h *tar.Header, err error) error {
	return fmt.Errorf("archive entry %.200q: %w", h.Name, err)
}

func checkEntry(h *tar.Header, unfinished []*tar.Header) error {
	isParent := func(p *tar.Header) bool { return p.Typeflag == tar.TypeDir && p.Name == path.Dir(h.Name) }
	switch {
	case len(unfinished) == 0:
		if h.Name != "." || h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg {
			return errors.New(`the first entry must be a directory or file named "."`)
		}
	case !isLocalName(h.Name):
		return errors.New("the name is not a path inside the volume")
	case !slices.ContainsFunc(unfinished, isParent):
		return errors.New("its parent is not a directory that precedes it")
	case h.Typeflag == tar.TypeLink && !isLocalName(h.Linkname):
		return errors.New("the target of the hard link is not inside the volume")
	case !slices.Contains([]byte{tar.TypeDir, tar.TypeReg, tar.TypeSymlink, tar.TypeLink, tar.TypeFifo}, h.Typeflag):
		return fmt.Errorf("unsupported type %q", h.Typeflag)
	}
	return nil
}

func isLocalName(name string) bool {
	return name != "." && name == path.Clean(name) && filepath.IsLocal(name) && len(name) <= maxNameBytes
}

type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

type discarder struct{}

func (discarder) create(*tar.Header, io.Reader) error { return nil }
func (discarder) finish(*tar.Header) error            { return nil }

type extractor struct {
	location string
	owner    *workload.Owner
	buffer   []byte
}

// create fails if the name exists, so a directory can never become a symlink.
func (x extractor) create(h *tar.Header, content io.Reader) error {
	name := filepath.Join(x.location, h.Name)
	if _, err := disk.Available(filepath.Dir(x.location), 1); err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return os.Mkdir(name, 0o700)
	case tar.TypeSymlink:
		return os.Symlink(h.Linkname, name)
	case tar.TypeFifo:
		return unix.Mkfifo(name, 0o600)
	case tar.TypeLink:
		root, err := os.OpenRoot(x.location) // the target's path may contain symlinks
		if err != nil {
			return err
		}
		return errors.Join(root.Link(h.Linkname, h.Name), root.Close())
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(x.fill(f, h, content), f.Close())
}

func (x extractor) fill(f *os.File, h *tar.Header, content io.Reader) error {
	sparse, chunkBytes := h.PAXRecords[sparseRecord] != "", int64(bufferBytes)
	if sparse {
		chunkBytes = 64 << 10
	}
	for offset := int64(0); offset < h.Size; offset += chunkBytes {
		chunk := x.buffer[:min(h.Size-offset, chunkBytes)]
		if _, err := io.ReadFull(content, chunk); err != nil {
			return err
		}
		if sparse && !slices.ContainsFunc(chunk, func(b byte) bool { return b != 0 }) {
			continue
		}
		if _, err := disk.Available(filepath.Dir(x.location), int64(len(chunk))); err != nil {
			return err
		}
		if _, err := f.WriteAt(chunk, offset); err != nil {
			return err
		}
	}
	return f.Truncate(h.Size) // the file may end with a hole
}

// finish sets an entry's owner, extended attributes, mode and times. The owner is set
// first, because changing it clears setuid bits and capabilities.
func (x extractor) finish(h *tar.Header) error {
	if h.Typeflag == tar.TypeLink {
		return nil
	}
	name := filepath.Join(x.location, h.Name)
	owner := cmp.Or(x.owner, &workload.Owner{UID: h.Uid, GID: h.Gid})
	if err := os.Lchown(name, owner.UID, owner.GID); err != nil {
		return err
	}
	if h.Typeflag != tar.TypeSymlink {
		for key, value := range h.PAXRecords {
			attr, ok := strings.CutPrefix(key, xattrRecordPrefix)
			// An app that runs on the host as its own user must not gain capabilities.
			if !ok || !isPortableXattr(attr) || x.owner != nil && !strings.HasPrefix(attr, "user.") {
				continue
			}
			if err := unix.Lsetxattr(name, attr, []byte(value), 0); err != nil {
				return fmt.Errorf("set extended attribute %.100q: %w", attr, err)
			}
		}
		if err := os.Chmod(name, h.FileInfo().Mode()); err != nil {
			return err
		}
	}
	modTime, err := unix.TimeToTimespec(h.ModTime)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{modTime, modTime}, unix.AT_SYMLINK_NOFOLLOW)
}
