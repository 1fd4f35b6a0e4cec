package git

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// Modes are set explicitly, so that archives do not depend on the umask.
	dirMode        fs.FileMode = 0o755
	executableMode fs.FileMode = 0o755
	fileMode       fs.FileMode = 0o644

	maxPathBytes = 1024
	maxTreeBytes = 8 << 20

	lfsPointerPrefix   = "version https://git-lfs.github.com/spec/"
	maxLFSPointerBytes = 1024
)

// treeWriter writes the files of one commit to the checkout. Each entry is created
// exclusively in a new directory, so nothing is written through a symbolic link.
type treeWriter struct {
	*fetcher
	pack       *packfile.Packfile
	location   location
	submodules []submodule
}

func (w *treeWriter) writeTree(ctx context.Context, hash plumbing.Hash, dir string) error {
	var tree object.Tree
	encoded, err := w.pack.Get(hash)
	if err != nil || encoded.Size() > maxTreeBytes || tree.Decode(encoded) != nil {
		return corruptError(w.location)
	}
	// Count the entries before writing them, because nested trees stay in memory.
	if w.writtenEntries += int64(len(tree.Entries)); w.writtenEntries > w.limits.Objects {
		return tooLargeError(w.location, "it has more than %d files", w.limits.Objects)
	}
	for _, entry := range tree.Entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := dir + "/" + entry.Name
		err := fs.ErrInvalid
		if validName(entry.Name) && len(name) <= maxPathBytes {
			err = w.writeEntry(ctx, entry, path.Clean(name))
		}
		if errors.Is(err, fs.ErrInvalid) || errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.ENAMETOOLONG) {
			return api.Errorf(api.Invalid, "%s contains the invalid or duplicate path %.200q; remove it",
				w.location, strings.TrimPrefix(name, "./"))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func validName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.EqualFold(name, ".git") &&
		!strings.Contains(name, "/")
}

func (w *treeWriter) writeEntry(ctx context.Context, entry object.TreeEntry, name string) error {
	if entry.Mode != filemode.Dir && entry.Mode != filemode.Submodule {
		return w.writeBlob(entry, name)
	}
	if err := w.checkout.root.Mkdir(name, dirMode); err != nil {
		return err
	}
	if err := w.checkout.root.Chmod(name, dirMode); err != nil {
		return err
	}
	if entry.Mode == filemode.Submodule {
		w.submodules = append(w.submodules, submodule{dir: name, commit: entry.Hash})
		return nil
	}
	return w.writeTree(ctx, entry.Hash, name)
}

func (w *treeWriter) writeBlob(entry object.TreeEntry, name string) error {
	blob, err := w.pack.Get(entry.Hash)
	if err != nil || blob.Type() != plumbing.BlobObject {
		return corruptError(w.location)
	}
	if w.writtenBytes += blob.Size(); w.writtenBytes > w.limits.TotalBytes {
		return tooLargeError(w.location, "its files exceed %d MiB", w.limits.TotalBytes>>20)
	}
	reader, err := blob.Reader()
	if err != nil {
		return corruptError(w.location)
	}
	defer reader.Close()
	content := bufio.NewReader(reader)
	start, _ := content.Peek(maxPathBytes) // returns fewer bytes for a short blob
	if entry.Mode == filemode.Symlink {
		if len(start) == 0 || blob.Size() > maxPathBytes {
			return fs.ErrInvalid
		}
		return w.checkout.root.Symlink(string(start), name)
	}
	if blob.Size() < maxLFSPointerBytes && strings.HasPrefix(string(start), lfsPointerPrefix) {
		w.lfsPointers = append(w.lfsPointers, name)
	}
	mode := fileMode
	if entry.Mode == filemode.Executable {
		mode = executableMode
	}
	file, err := w.checkout.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Chmod(mode), file.Close())
}
