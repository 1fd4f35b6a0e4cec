package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A restore makes what is new in a folder within the data folder. How far it is,
// is that folder's name: each step is one rename, and whoever finds it goes on from
// there. So a crash leaves the old or the new, and never some of both.
const (
	unpacking = ".restore-unpacking" // worth nothing yet
	waiting   = ".restore-waiting-"  // for the timeline that its name ends with, in a database elsewhere
	decided   = ".restore-decided"   // what was there is being moved into it
	arriving  = ".restore-arriving"  // all in it is being moved to where it belongs

	// PreviousDirPrefix begins the name of the folder that keeps what was there.
	PreviousDirPrefix = "before-restore-"
)

// stays are in a data folder whatever is restored there: who has it now, what disks
// have, and what earlier restores have put aside.
func stays(name string) bool {
	return name == store.DirLockFile || name == DatabaseFile+store.LockSuffix || name == "lost+found" ||
		strings.HasPrefix(name, PreviousDirPrefix) || strings.HasPrefix(name, ".restore-")
}

// inTheWay lists what is in a data folder and would have to give way.
func inTheWay(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("look into the data folder: %w", err)
	}
	for _, e := range entries {
		if !stays(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Interrupted reports whether a restore has not come to its end in a data folder.
func Interrupted(dir string) (bool, error) {
	found, err := filepath.Glob(filepath.Join(dir, ".restore-[!u]*"))
	return len(found) > 0, err
}

// Recover brings a restore that was cut off to its end: what had not been decided is
// forgotten. Only who has locked the folder may do that. has says whether the
// server's database has a timeline.
func Recover(dir string, has func(timeline string) (bool, error)) error {
	if err := os.RemoveAll(filepath.Join(dir, unpacking)); err != nil {
		return fmt.Errorf("forget an unfinished restore: %w", err)
	}
	found, err := filepath.Glob(filepath.Join(dir, waiting+"*"))
	if err != nil {
		return err
	}
	for _, path := range found {
		yes, err := has(strings.TrimPrefix(filepath.Base(path), waiting))
		if err != nil {
			return fmt.Errorf("ask whether a restore was finished: %w", err)
		}
		if !yes {
			err = os.RemoveAll(path)
		} else if err = removeAll(filepath.Join(path, DatabaseFile+"*")); err == nil { // it has its place elsewhere
			err = step(path, filepath.Join(dir, decided))
		}
		if err != nil {
			return fmt.Errorf("finish a restore: %w", err)
		}
	}
	if err := exchange(dir); err != nil {
		return fmt.Errorf("finish a restore: %w", err)
	}
	return nil
}

// exchange puts what was decided in the place of what is there.
func exchange(dir string) error {
	from, to := filepath.Join(dir, decided), filepath.Join(dir, arriving)
	if there(from) {
		if err := moveAside(dir, from); err != nil {
			return err
		}
		if err := step(from, to); err != nil {
			return err
		}
	}
	if !there(to) {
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
		fault.At(string(movingIn))
	}
	if err := durable.SyncDir(dir); err != nil {
		return err
	}
	return os.Remove(to)
}

// moveAside moves what is there into the folder that the new one brings for it.
func moveAside(dir, stage string) error {
	old, err := inTheWay(dir)
	if err != nil || len(old) == 0 {
		return err
	}
	aside, err := filepath.Glob(filepath.Join(stage, PreviousDirPrefix+"*"))
	if err != nil {
		return err
	}
	if len(aside) != 1 {
		return fmt.Errorf("%s has no place for what is there: %s", stage, strings.Join(old, ", "))
	}
	for _, name := range old {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside[0], name)); err != nil {
			return err
		}
		fault.At(string(movingAway))
	}
	return durable.SyncDir(aside[0])
}

// step takes one, once all before it is durable.
func step(from, to string) error {
	err := durable.SyncDir(from)
	if err == nil {
		err = os.Rename(from, to)
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(to))
	}
	return err
}

func there(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func removeAll(pattern string) error {
	found, err := filepath.Glob(pattern)
	for _, path := range found {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
