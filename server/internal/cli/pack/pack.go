// Package pack creates reproducible tar.gz archives of directories.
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
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, fmt.Errorf("resolve directory: %w", err)
	}
	ignore, err := readIgnoreFile(dir)
	if err != nil {
		return nil, err
	}
	temp, err := os.CreateTemp("", "beckon-push-")
	if err != nil {
		return nil, fmt.Errorf("create temporary file: %w", err)
	}
	a := &Archive{File: temp}
	if err := a.write(ctx, dir, ignore); err != nil {
		a.Remove()
		return nil, fmt.Errorf("archive %s: %w", dir, err)
	}
	return a, nil
}

func readIgnoreFile(dir string) (*patternmatcher.PatternMatcher, error) {
	data, err := os.ReadFile(filepath.Join(dir, IgnoreFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	patterns, err := ignorefile.ReadAll(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", IgnoreFile, err)
	}
	// Check patterns individually because the library's error does not name them.
	for _, pattern := range patterns {
		if _, err := patternmatcher.New([]string{pattern}); err != nil {
			return nil, fmt.Errorf("%w: %s: %q: %w", ErrInvalid, IgnoreFile, pattern, err)
		}
	}
	return patternmatcher.New(append(patterns, IgnoreFile))
}

func (a *Archive) write(ctx context.Context, dir string, ignore *patternmatcher.PatternMatcher) error {
	hash := sha256.New()
	zw := gzip.NewWriter(io.MultiWriter(a.File, hash))
	w := &walker{dir: dir, ignore: ignore, tw: tar.NewWriter(zw)}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		return w.visit(path, entry)
	})
	if err != nil {
		return err
	}
	if w.fileCount == 0 {
		return fmt.Errorf("%w: no files found, or all are excluded by %s", ErrInvalid, IgnoreFile)
	}
	if err := errors.Join(w.tw.Close(), zw.Close()); err != nil {
		return err
	}
	a.FileCount, a.SHA256 = w.fileCount, hash.Sum(nil)
	if a.Size, err = a.File.Seek(0, io.SeekCurrent); err != nil {
		return err
	}
	_, err = a.File.Seek(0, io.SeekStart)
	return err
}

// walker writes directory entries to a tar stream.
type walker struct {
	dir       string
	ignore    *patternmatcher.PatternMatcher
	tw        *tar.Writer
	fileCount int
}

func (w *walker) visit(path string, entry fs.DirEntry) error {
	rel, err := filepath.Rel(w.dir, path)
	if err != nil || rel == "." {
		return err
	}
	name := filepath.ToSlash(rel)
	ignored, err := w.ignore.MatchesOrParentMatches(name)
	switch kind := entry.Type(); {
	case err != nil:
		return fmt.Errorf("%w: %s: %w", ErrInvalid, IgnoreFile, err)
	case ignored && kind.IsDir() && !w.mayHaveException(name):
		return fs.SkipDir
	case ignored:
		return nil
	case kind.IsDir():
		return w.tw.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755})
	case kind&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		if err != nil {
			return err
		}
		return w.tw.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777})
	case kind.IsRegular():
		w.fileCount++
		return w.addFile(name, path)
	}
	return fmt.Errorf("%s is not a regular file, directory or symbolic link; add it to %s", name, IgnoreFile)
}

// mayHaveException reports whether a "!" pattern could match a path under dir.
func (w *walker) mayHaveException(dir string) bool {
	return slices.ContainsFunc(w.ignore.Patterns(), func(p *patternmatcher.Pattern) bool {
		return p.Exclusion() && (strings.ContainsAny(p.String(), `*?[\`) || strings.HasPrefix(p.String(), dir+"/"))
	})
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
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: info.Size()}
	if info.Mode()&0o111 != 0 {
		header.Mode = 0o755
	}
	if err := w.tw.WriteHeader(header); err != nil {
		return err
	}
	n, err := io.Copy(w.tw, f)
	if err == nil && n < info.Size() || errors.Is(err, tar.ErrWriteTooLong) {
		return fmt.Errorf("%s changed while being archived; try again", name)
	}
	return err
}
