package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/storage"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A restore prepares the new files in a staging directory inside the data
// directory. The staging directory's name records the current phase, and each
// transition is a single rename. After a crash, [Recover] therefore produces
// either the old state or the new one, never a mixture.
const (
	unpackingDir     = ".restore-unpacking"  // incomplete; safe to delete
	pendingDirPrefix = ".restore-pending-"   // awaiting the PostgreSQL commit; suffixed with the restore's ID
	committedDir     = ".restore-committed"  // existing files are being archived
	installingDir    = ".restore-installing" // new files are being moved into place

	// verifyDirPrefix is the name prefix of the scratch directory into which
	// [Storage.Verify] restores a backup to test it.
	verifyDirPrefix = ".verify-"

	// PreviousDirPrefix starts the name of the directory that preserves the
	// files a restore replaced.
	PreviousDirPrefix = "before-restore-"
)

// isPreserved reports whether a restore leaves the named directory entry alone.
func isPreserved(name string) bool {
	return name == store.DirLockFile || name == DatabaseFile+store.LockSuffix || name == "lost+found" ||
		name == storage.BackupsDir || name == storage.RegistryDir || name == string(blob.Releases) ||
		strings.HasPrefix(name, PreviousDirPrefix) || strings.HasPrefix(name, ".restore-")
}

// existingFiles lists the entries of dir that a restore would replace.
func existingFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read data directory: %w", err)
	}
	for _, e := range entries {
		if !isPreserved(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Interrupted reports whether dir holds an unfinished restore that got past the
// unpacking phase.
func Interrupted(dir string) (bool, error) {
	// Match every staging directory except unpackingDir.
	matches, err := glob(dir, ".restore-[^u]*")
	return len(matches) > 0, err
}

// Recover completes an interrupted restore if it had committed, and discards it
// otherwise. The caller must hold the lock on dir. Each restore has an ID, called its
// timeline. hasTimeline reports whether the restore with that ID was committed to the
// server's database; see [TimelineChecker].
func Recover(dir string, hasTimeline func(timeline string) (bool, error)) error {
	if err := os.RemoveAll(filepath.Join(dir, unpackingDir)); err != nil {
		return fmt.Errorf("discard incomplete restore: %w", err)
	}
	if err := removeGlob(dir, verifyDirPrefix+"*"); err != nil {
		return fmt.Errorf("discard incomplete test restore: %w", err)
	}
	matches, err := glob(dir, pendingDirPrefix+"*")
	if err != nil {
		return err
	}
	for _, path := range matches {
		committed, err := hasTimeline(strings.TrimPrefix(filepath.Base(path), pendingDirPrefix))
		if err != nil {
			return fmt.Errorf("check whether the restore committed: %w", err)
		}
		if !committed {
			err = os.RemoveAll(path)
		} else if err = removeGlob(path, DatabaseFile+"*"); err == nil { // already imported into PostgreSQL
			err = durableRename(path, filepath.Join(dir, committedDir))
		}
		if err != nil {
			return fmt.Errorf("finish restore: %w", err)
		}
	}
	if err := install(dir); err != nil {
		return fmt.Errorf("finish restore: %w", err)
	}
	return nil
}

// install replaces the contents of dir with those of a committed restore, if
// any.
func install(dir string) error {
	from, to := filepath.Join(dir, committedDir), filepath.Join(dir, installingDir)
	if exists(from) {
		if err := archiveExisting(dir, from); err != nil {
			return err
		}
		if err := durableRename(from, to); err != nil {
			return err
		}
	}
	if !exists(to) {
		return nil
	}
	entries, err := os.ReadDir(to)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(to, e.Name()), filepath.Join(dir, e.Name())); err != nil {
			return err
		}
		fault.CrashPoint(string(crashInstalling))
	}
	if err := durable.SyncDir(dir); err != nil {
		return err
	}
	return os.Remove(to)
}

// archiveExisting moves the existing files in dir into the before-restore
// directory within stagingDir.
func archiveExisting(dir, stagingDir string) error {
	existing, err := existingFiles(dir)
	if err != nil || len(existing) == 0 {
		return err
	}
	previousDir, err := glob(stagingDir, PreviousDirPrefix+"*")
	if err != nil {
		return err
	}
	if len(previousDir) != 1 {
		return fmt.Errorf("%s has no directory in which to archive the existing files: %s",
			stagingDir, strings.Join(existing, ", "))
	}
	for _, name := range existing {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(previousDir[0], name)); err != nil {
			return err
		}
		fault.CrashPoint(string(crashArchiving))
	}
	return durable.SyncDir(previousDir[0])
}

// durableRename syncs a directory, renames it and syncs its new parent.
func durableRename(from, to string) error {
	err := durable.SyncDir(from)
	if err == nil {
		err = os.Rename(from, to)
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(to))
	}
	return err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// glob returns the paths of the entries in dir whose names match pattern.
// Pattern characters in dir itself have no special meaning.
func glob(dir, pattern string) ([]string, error) {
	matches, err := fs.Glob(os.DirFS(filepath.Clean(dir)), pattern)
	for i, name := range matches {
		matches[i] = filepath.Join(dir, name)
	}
	return matches, err
}

func removeGlob(dir, pattern string) error {
	matches, err := glob(dir, pattern)
	for _, path := range matches {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
