// Package volumetar converts between the files of a volume and a tar.gz stream.
//
// Unlike package archive, which sanitizes uploads, it reproduces files exactly:
// numeric owners, all mode bits, modification times, symlinks with any target, hard
// links, FIFOs and extended attributes. The first entry, named ".", is the volume
// itself, which is a directory or a regular file. The rest follow in depth-first
// order. Both the files and the archives are untrusted.
package volumetar

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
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

	"golang.org/x/sys/unix"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
)

const (
	// maxNameBytes leaves room for the destination directory within PATH_MAX.
	maxNameBytes = 3 << 10
	maxWarnings  = 10
	bufferBytes  = 1 << 20

	// PAX records. Package tar cannot write sparse entries, so sparseRecord marks a
	// regular entry whose runs of zeros are to become holes.
	xattrRecordPrefix = "SCHILY.xattr."
	sparseRecord      = "BECKON.sparse"
)

// isPortableXattr excludes attributes that describe the host, such as SELinux labels.
func isPortableXattr(name string) bool {
	return strings.HasPrefix(name, "user.") && !strings.Contains(name, "=") ||
		strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

// Write archives the directory or regular file at location. It never reads anything
// outside location, even if the files change meanwhile. It leaves out sockets and
// devices. It returns up to 10 warnings, each about a device that was left out or a
// file that changed while it was read.
func Write(ctx context.Context, dst io.Writer, location string) (warnings []string, err error) {
	if info, err := os.Lstat(location); err != nil {
		return nil, err
	} else if !info.IsDir() && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is a symlink or special file", location)
	}
	parent, err := os.OpenRoot(filepath.Dir(location))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	compressed, _ := gzip.NewWriterLevel(dst, gzip.BestSpeed) // the level is valid
	w := writer{tar: tar.NewWriter(compressed), links: map[inode]string{}, buffer: make([]byte, bufferBytes)}
	if err := w.add(ctx, parent, filepath.Base(location), "."); err != nil {
		return nil, err
	}
	return w.warnings, cmp.Or(w.tar.Close(), compressed.Close())
}

type inode struct{ device, number uint64 }

type writer struct {
	tar      *tar.Writer
	links    map[inode]string // first archive path of each file that has several hard links
	buffer   []byte
	warnings []string
}

func (w *writer) warn(name, problem string) {
	if len(w.warnings) < maxWarnings {
		w.warnings = append(w.warnings, fmt.Sprintf("%.200q %s", name, problem))
	}
}

// add archives the file called base in dir, using name as its path in the archive. A
// running app can replace the file with a FIFO or device after add has checked its
// type, so addDir and addFile open it with functions that reject those types.
func (w *writer) add(ctx context.Context, dir *os.Root, base, name string) error {
	if len(name) > maxNameBytes {
		return fmt.Errorf("path %.200q is longer than %d bytes", name, maxNameBytes)
	}
	info, err := dir.Lstat(base)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return readError(name, err)
	}
	switch mode := info.Mode(); {
	case mode.IsDir():
		return w.addDir(ctx, dir, base, name)
	case mode.IsRegular():
		return w.addFile(ctx, dir, base, name)
	case mode&fs.ModeSymlink != 0:
		h := newHeader(name, tar.TypeSymlink, info)
		if h.Linkname, err = dir.Readlink(base); err != nil {
			return readError(name, err)
		}
		return w.tar.WriteHeader(h)
	case mode&fs.ModeNamedPipe != 0:
		return w.tar.WriteHeader(newHeader(name, tar.TypeFifo, info))
	case mode&fs.ModeDevice != 0:
		w.warn(name, "is a device and was left out")
	}
	return nil
}

// readError adds the file name to err. It returns nil if the file no longer exists,
// because a running app may delete files, unless the file is the volume itself.
func readError(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) && name != "." {
		return nil
	}
	return fmt.Errorf("read %.200q: %w", name, err)
}

func (w *writer) addDir(ctx context.Context, parent *os.Root, base, name string) error {
	dir, err := disk.OpenDir(parent, base)
	if err != nil {
		return readError(name, err)
	}
	defer dir.Close()
	f, err := dir.Open(".")
	if err != nil {
		return readError(name, err)
	}
	h, _, err := headerOf(f, name, tar.TypeDir)
	if err != nil {
		return readError(name, errors.Join(err, f.Close()))
	}
	children, err := f.Readdirnames(0)
	if err = cmp.Or(err, f.Close()); err != nil {
		return readError(name, err)
	}
	if err := w.tar.WriteHeader(h); err != nil {
		return err
	}
	slices.Sort(children)
	for _, child := range children {
		if err := w.add(ctx, dir, child, path.Join(name, child)); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) addFile(ctx context.Context, dir *os.Root, base, name string) error {
	f, err := disk.OpenRegular(dir, base, os.O_RDONLY|syscall.O_NONBLOCK) // do not wait for a file lease
	if err != nil {
		return readError(name, err)
	}
	defer f.Close()
	h, info, err := headerOf(f, name, tar.TypeReg)
	if err != nil {
		return readError(name, err)
	}
	stat := info.Sys().(*syscall.Stat_t)
	if id := (inode{uint64(stat.Dev), stat.Ino}); stat.Nlink > 1 {
		if first, ok := w.links[id]; ok {
			h.Typeflag, h.Linkname, h.PAXRecords = tar.TypeLink, first, nil
			return w.tar.WriteHeader(h)
		}
		w.links[id] = name
	}
	if h.Size = info.Size(); stat.Blocks*512 < h.Size-bufferBytes {
		h.PAXRecords[sparseRecord] = "1"
	}
	if err := w.tar.WriteHeader(h); err != nil {
		return err
	}
	for remaining := h.Size; remaining > 0; remaining -= bufferBytes {
		chunk := w.buffer[:min(remaining, bufferBytes)]
		n, err := io.ReadFull(f, chunk)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			clear(chunk[n:]) // the file shrank, but the header has been written
		} else if err != nil {
			return readError(name, err)
		}
		if _, err := w.tar.Write(chunk); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	after, err := f.Stat()
	if err == nil && (after.Size() != h.Size || !after.ModTime().Equal(h.ModTime)) {
		w.warn(name, "changed during the backup and may be inconsistent")
	}
	return err
}

// headerOf describes an open file or directory.
func headerOf(f *os.File, name string, typeflag byte) (*tar.Header, fs.FileInfo, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, nil, err
	}
	h := newHeader(name, typeflag, info)
	if err := addXattrs(h, int(f.Fd())); err != nil {
		return nil, nil, fmt.Errorf("extended attributes: %w", err)
	}
	return h, info, nil
}

func newHeader(name string, typeflag byte, info fs.FileInfo) *tar.Header {
	stat := info.Sys().(*syscall.Stat_t)
	return &tar.Header{
		Format: tar.FormatPAX, Typeflag: typeflag, Name: name, ModTime: info.ModTime(),
		Mode: int64(stat.Mode & 0o7777), Uid: int(stat.Uid), Gid: int(stat.Gid), PAXRecords: map[string]string{},
	}
}

func addXattrs(h *tar.Header, fd int) error {
	size, err := unix.Flistxattr(fd, nil)
	if errors.Is(err, unix.ENOTSUP) || err == nil && size == 0 {
		return nil
	}
	buffer := make([]byte, 64<<10) // Linux's limit for both the list and a value
	if size, err = unix.Flistxattr(fd, buffer); err != nil {
		return err
	}
	for name := range strings.SplitSeq(string(buffer[:size]), "\x00") {
		if isPortableXattr(name) {
			if size, err = unix.Fgetxattr(fd, name, buffer); err != nil {
				return err
			}
			h.PAXRecords[xattrRecordPrefix+name] = string(buffer[:size])
		}
	}
	return nil
}
