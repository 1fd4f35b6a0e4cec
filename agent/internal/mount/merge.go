package mount

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// dataDirMode lets any container user create files in a writable mount.
const dataDirMode = 0o777

// dataFileMode returns the mode of a new file in a writable mount.
func dataFileMode(name string, v version) fs.FileMode {
	if v.Private {
		return withExec(0o600, v.Exec)
	}
	if path.Ext(name) == ".cnf" {
		// MySQL and MariaDB skip a world-writable option file and start anyway.
		return withExec(0o644, v.Exec)
	}
	return withExec(0o666, v.Exec)
}

// A merge applies the changes in a deployment's uploaded files to the data of the
// app's writable mounts, which containers may also have modified. File paths and
// mount sources are relative to the Compose project directory.
type merge struct {
	dir           string // the app's directory
	id            string // the subdirectory of replacedDir for this merge's backups
	data, backups tree   // dataDir and replacedDir

	sources      []string // the mount sources to merge
	allSources   []string // the mount sources of all services
	knownSources []string // every source that has been mounted, from sources.json

	spec       api.AppSpec
	contents   map[string]content // by key of spec.Files
	upload     map[string]version // the uploaded version of each path
	pathStates pathStates         // the merge state of each path
}

func openMerge(dir string, rev Revision, services []string, contents map[string]content) (*merge, error) {
	m := &merge{
		dir: dir, id: time.Now().UTC().Format("20060102T150405Z-") + rand.Text()[:6],
		sources: rev.writableSources(services...), allSources: rev.writableSources(rev.Spec.ServiceNames()...),
		spec: rev.Spec, contents: contents, upload: map[string]version{}, pathStates: pathStates{},
	}
	for _, c := range contents {
		manifest, err := c.manifest()
		if err != nil {
			return nil, err
		}
		maps.Copy(m.upload, manifest)
	}
	for _, source := range m.allSources { // as in Compose, a missing source is a directory
		for name := source; m.upload[name].Kind == kindAbsent; name = path.Dir(name) {
			m.upload[name] = version{Kind: kindDir}
		}
	}
	stored, err := load[pathStates](filepath.Join(dir, baseFile))
	if err != nil {
		return nil, err
	}
	maps.Copy(m.pathStates, stored)
	if m.knownSources, err = loadSources(dir); err != nil {
		return nil, err
	}
	if m.data, err = openTree(filepath.Join(dir, dataDir)); err != nil {
		return nil, err
	}
	if m.backups, err = openTree(filepath.Join(dir, replacedDir)); err != nil {
		return nil, errors.Join(err, m.data.Close())
	}
	return m, nil
}

func (m *merge) close() {
	_ = m.data.Close()
	_ = m.backups.Close()
}

// apply carries out a plan. It stores the new path states first, marked dirty, so
// that the next merge can complete or undo the work after a crash.
func (m *merge) apply(ctx context.Context, steps []step) error {
	if err := m.registerSources(); err != nil {
		return err
	}
	if len(steps) == 0 {
		return nil
	}
	before := maps.Clone(m.pathStates)
	if err := m.saveIntent(steps); err != nil {
		return err
	}
	var failure error
	for _, s := range steps {
		if failure == nil {
			failure = ctx.Err()
		}
		if failure != nil {
			m.pathStates.set(s.name, before[s.name]) // not attempted
			continue
		}
		if err := m.execute(s); err != nil {
			failure = fmt.Errorf("update ./%s: %w", s.name, err)
			continue
		}
		fault.CrashPoint("mount-merge")
		s.newState.Dirty = false
		if s.newState.undoneBy(s.newState.Base) {
			s.newState.Undo = nil
		}
		m.pathStates.set(s.name, s.newState)
	}
	if err := disk.Sync(m.dir); err != nil {
		return errors.Join(failure, err)
	}
	if err := errors.Join(failure, save(filepath.Join(m.dir, baseFile), m.pathStates)); err != nil {
		return err
	}
	for _, source := range m.sources { // a restored backup may be a symlink
		if _, err := m.checkSource(source); err != nil {
			return err
		}
	}
	return nil
}

// saveIntent saves the path states of steps before any of them is executed.
func (m *merge) saveIntent(steps []step) error {
	for _, s := range steps {
		m.pathStates.set(s.name, s.newState)
	}
	return save(filepath.Join(m.dir, baseFile), m.pathStates)
}

// registerSources adds the mount sources to sources.json, so that they are listed as
// volumes before they can hold any data.
func (m *merge) registerSources() error {
	all := sortedSet(m.knownSources, m.sources)
	if slices.Equal(all, m.knownSources) {
		return nil
	}
	if slices.Contains(all, ".") && !slices.Contains(m.knownSources, ".") {
		if err := os.Chmod(m.data.Name(), dataDirMode); err != nil {
			return err
		}
	}
	m.knownSources = all
	return save(filepath.Join(m.dir, sourcesFile), all)
}

// isMountedFile reports whether name is a file that may be the source of a
// single-file bind mount. Such a mount refers to the inode, so the file must be
// updated in place.
func (m *merge) isMountedFile(name string) bool {
	return slices.Contains(m.knownSources, name) && m.data.statRegular(name) != nil
}

func (m *merge) execute(s step) error {
	if s.action == actionKeep {
		return nil
	}
	if s.backup != "" {
		if err := m.backUp(s.backup, s.backup == s.name && m.isMountedFile(s.name)); err != nil {
			return fmt.Errorf("back up the node's version: %w", err)
		}
	}
	want := s.newState.Base
	if s.action == actionDelete {
		return m.data.remove(s.name)
	}
	if err := m.data.mkdirAll(path.Dir(s.name), dataDirMode); err != nil {
		return err
	}
	if s.action == actionRestore {
		return m.restore(s.name, s.newState.Undo.Backup)
	}
	if want.Kind != kindFile || m.data.statRegular(s.name) == nil {
		if err := m.data.remove(s.name); err != nil {
			return err
		}
	}
	switch want.Kind {
	case kindDir:
		return m.data.mkdirAll(s.name, dataDirMode)
	case kindSymlink:
		return m.data.Symlink(want.Target, s.name)
	}
	err := m.writeFile(s.name, want)
	if change := s.newState.Undo; err == nil && change.Base.Private != change.Merged.Private {
		// If the upload changes the file's mode, that overrides its mode on the node.
		err = m.data.setMode(s.name, dataFileMode(s.name, want))
	}
	return err
}

// writeFile copies a file from the upload to dataDir.
func (m *merge) writeFile(name string, v version) error {
	key, _ := m.spec.FileKey(name)
	subpath, err := filepath.Rel(key, name)
	if err != nil {
		return err
	}
	file, err := os.Open(filepath.Join(m.contents[key].root(), subpath))
	if err != nil {
		return err
	}
	defer file.Close()
	if m.isMountedFile(name) {
		return m.data.overwrite(name, file, v.Exec)
	}
	return m.data.replace(name, file, dataFileMode(name, v))
}

// backUp moves a file or directory from dataDir to replacedDir. If keepInode is set,
// it copies the file instead, so that a bind mount of the file remains valid.
func (m *merge) backUp(name string, keepInode bool) error {
	backup := path.Join(m.id, name)
	if err := m.backups.mkdirAll(path.Dir(backup), 0o700); err != nil {
		return err
	}
	defer m.backups.removeEmptyParents(backup) // a failure may leave empty directories
	if !keepInode {
		return m.data.move(name, m.backups, backup)
	}
	file, err := m.data.openRegular(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if _, err := disk.Available(m.dir, info.Size()); err != nil {
		return err
	}
	if err := m.backups.replace(backup, io.LimitReader(file, info.Size()), info.Mode().Perm()); err != nil {
		return err
	}
	return disk.Sync(m.dir)
}

// restore reverses backUp.
func (m *merge) restore(name, backup string) error {
	defer m.backups.removeEmptyParents(backup)
	info := m.backups.statRegular(backup)
	if info == nil || !m.isMountedFile(name) {
		if err := m.data.remove(name); err != nil {
			return err
		}
		return m.backups.move(backup, m.data, name)
	}
	file, err := m.backups.openRegular(backup, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := m.data.overwrite(name, file, info.Mode()&0o100 != 0); err != nil {
		return err
	}
	return m.backups.Remove(backup)
}
