// Package pack creates reproducible tar.gz archives of files and directories.
package pack

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

// IgnoreFile lists the paths to exclude from an archive, in .dockerignore
// syntax. It is read from the top of the directory and is never archived.
const IgnoreFile = ".beckonignore"

// ErrInvalid is wrapped by the error for a path that is not a directory, has no
// files to archive, or has a malformed ignore pattern.
var ErrInvalid = errors.New("invalid source")

// Archive is a tar.gz archive in a temporary file.
type Archive struct {
	File      *os.File // positioned at the start
	Size      int64    // compressed size in bytes
	SHA256    []byte   // digest of the compressed data
	FileCount int      // number of regular files
	Warnings  []string // files that may have been included by mistake
}

// Remove closes and deletes the temporary file.
func (a *Archive) Remove() {
	a.File.Close()
	os.Remove(a.File.Name())
}

// Dir archives the contents of dir. The caller must call [Archive.Remove].
//
// The same files always produce the same bytes: entries are sorted, times and
// owners are omitted, and only the executable bit of a mode is preserved.
// Symbolic links other than dir itself are stored rather than followed.
func Dir(ctx context.Context, dir string) (*Archive, error) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%w: %q is not a directory", ErrInvalid, dir)
	}
	return create(dir, func(w *walker) error {
		if err := w.addTree(ctx, dir); err != nil || w.fileCount > 0 {
			return err
		}
		return fmt.Errorf("%w: no files found, or all are excluded by %s", ErrInvalid, IgnoreFile)
	})
}

// Mount archives the file or directory at path for use as a mount. It is like
// [Dir], but preserves permission bits and accepts an empty directory.
//
// If path is inside the project directory, rel is its slash-separated path relative
// to the project directory. In that case, if path is a directory, the project's ignore
// file also applies to its contents.
func Mount(ctx context.Context, path, rel string) (*Archive, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return create(path, func(w *walker) error {
		w.keepModes = true
		if info.Mode().IsRegular() {
			return w.addFile("file", path)
		}
		if !info.IsDir() {
			return fmt.Errorf("%w: not a regular file or directory", ErrInvalid)
		}
		if projectDir, ok := strings.CutSuffix(filepath.ToSlash(path), "/"+rel); ok {
			matcher, err := readIgnoreFile(projectDir+"/", IgnoreFile, IgnoreFile)
			if err != nil {
				return err
			}
			w.filters = append(w.filters, filter{matcher, rel + "/"})
		}
		if err := w.addDir(".", info); err != nil {
			return err
		}
		return w.addTree(ctx, path)
	})
}

// create creates an archive and calls fill to add its entries. source names the
// input in error messages.
func create(source string, fill func(*walker) error) (*Archive, error) {
	temp, err := os.CreateTemp("", "beckon-upload-")
	if err != nil {
		return nil, fmt.Errorf("create temporary file: %w", err)
	}
	a := &Archive{File: temp}
	if err := a.write(fill); err != nil {
		a.Remove()
		return nil, fmt.Errorf("archive %s: %w", source, err)
	}
	return a, nil
}

// maxIgnoreFileBytes bounds the memory and time that an ignore file can cost.
const maxIgnoreFileBytes = 256 << 10

// readIgnoreFile returns a matcher for the patterns in the named file of dir, if
// it exists, followed by extra.
func readIgnoreFile(dir, name string, extra ...string) (*patternmatcher.PatternMatcher, error) {
	var data []byte
	f, err := os.Open(filepath.Join(dir, name))
	if err == nil {
		defer f.Close()
		data, err = io.ReadAll(io.LimitReader(f, maxIgnoreFileBytes+1))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(data) > maxIgnoreFileBytes {
		return nil, fmt.Errorf("%w: %s is larger than %d KiB", ErrInvalid, name, maxIgnoreFileBytes>>10)
	}
	patterns, err := ignorefile.ReadAll(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	// Check patterns individually because the library's error does not name them.
	for _, pattern := range patterns {
		if _, err := patternmatcher.New([]string{pattern}); err != nil {
			return nil, fmt.Errorf("%w: %s: %q: %w", ErrInvalid, name, pattern, err)
		}
	}
	return patternmatcher.New(append(patterns, extra...))
}

func (a *Archive) write(fill func(*walker) error) error {
	hash := sha256.New()
	zw := gzip.NewWriter(io.MultiWriter(a.File, hash))
	w := &walker{tw: tar.NewWriter(zw)}
	err := fill(w)
	if err != nil {
		return err
	}
	if err := errors.Join(w.tw.Close(), zw.Close()); err != nil {
		return err
	}
	a.FileCount, a.Warnings, a.SHA256 = w.fileCount, w.warnings, hash.Sum(nil)
	if a.Size, err = a.File.Seek(0, io.SeekCurrent); err != nil {
		return err
	}
	_, err = a.File.Seek(0, io.SeekStart)
	return err
}

// walker writes directory entries to a tar stream.
type walker struct {
	tw        *tar.Writer
	filters   []filter
	keepModes bool
	fileCount int
	warnings  []string
}

// filter holds the patterns of one ignore file.
type filter struct {
	*patternmatcher.PatternMatcher
	prefix string // path from the ignore file's directory to the archived one
}

// addTree adds everything below dir that is not ignored.
func (w *walker) addTree(ctx context.Context, dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	matcher, err := readIgnoreFile(dir, IgnoreFile, IgnoreFile)
	if err != nil {
		return err
	}
	w.filters = append(w.filters, filter{PatternMatcher: matcher})
	return walk(ctx, dir, w.visit)
}

// walk calls visit for each entry below dir, in lexical order. name is the
// slash-separated path from dir.
func walk(ctx context.Context, dir string, visit func(name, path string, entry fs.DirEntry) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		if err != nil || rel == "." {
			return err
		}
		return visit(filepath.ToSlash(rel), path, entry)
	})
}

func (w *walker) visit(name, path string, entry fs.DirEntry) error {
	for _, f := range w.filters {
		switch ignored, err := f.MatchesOrParentMatches(f.prefix + name); {
		case err != nil:
			return fmt.Errorf("%w: %s: %w", ErrInvalid, IgnoreFile, err)
		case ignored && entry.IsDir() && !f.mayReinclude(f.prefix+name):
			return fs.SkipDir
		case ignored:
			return nil
		}
	}
	switch kind := entry.Type(); {
	case kind.IsDir():
		info, err := entry.Info()
		if err != nil {
			return err
		}
		return w.addDir(name, info)
	case kind&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		if err != nil {
			return err
		}
		if api.SymlinkEscapes(name, target) {
			return fmt.Errorf("symbolic link %s points to %s, which may be outside the directory; "+
				"replace it with a copy or add it to %s", name, target, IgnoreFile)
		}
		return w.addSymlink(name, target)
	case kind.IsRegular():
		return w.addFile(name, path)
	}
	return fmt.Errorf("%s is not a regular file, directory or symbolic link; add it to %s", name, IgnoreFile)
}

// mayReinclude reports whether a "!" pattern could match a path under dir.
func (f filter) mayReinclude(dir string) bool {
	return slices.ContainsFunc(f.Patterns(), func(p *patternmatcher.Pattern) bool {
		return p.Exclusion() && (strings.ContainsAny(p.String(), `*?[\`) || strings.HasPrefix(p.String(), dir+"/"))
	})
}

// mode returns the permission bits to record for a file or directory.
func (w *walker) mode(info fs.FileInfo) int64 {
	switch {
	case w.keepModes:
		return int64(info.Mode().Perm())
	case info.IsDir() || info.Mode()&0o111 != 0:
		return 0o755
	}
	return 0o644
}

func (w *walker) addDir(name string, info fs.FileInfo) error {
	return w.tw.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: w.mode(info)})
}

func (w *walker) addSymlink(name, target string) error {
	return w.tw.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777})
}

func (w *walker) addFile(name, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s was replaced while being archived; try again", name)
	}
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: w.mode(info), Size: info.Size()}
	w.fileCount++
	if err := w.tw.WriteHeader(header); err != nil {
		return err
	}
	n, err := io.Copy(w.tw, f)
	if err == nil && n < info.Size() || errors.Is(err, tar.ErrWriteTooLong) {
		return fmt.Errorf("%s changed while being archived; try again", name)
	}
	return err
}
