package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// ConflictError lists the files that changed both in an upload and on the node.
type ConflictError struct {
	Paths []string // relative to the project directory, sorted
}

// Error names the first 20 files and explains how to proceed.
func (e *ConflictError) Error() string {
	return "files changed both locally and on the node: " + listPaths(e.Paths, 20) + "; deploy with " +
		"--file-conflicts local to overwrite them, or --file-conflicts node to keep them"
}

// listPaths joins up to limit project-relative paths and counts the rest.
func listPaths(paths []string, limit int) string {
	list := "./" + strings.Join(paths[:min(len(paths), limit)], ", ./")
	if len(paths) > limit {
		list += fmt.Sprintf(" and %d more", len(paths)-limit)
	}
	return list
}

// action is what a merge does with one path.
type action string

const (
	actionKeep     action = "keep"     // leave the node's version
	actionWrite    action = "write"    // write the uploaded version
	actionDelete   action = "delete"   // delete a file that the last merge created
	actionRestore  action = "restore"  // bring back the node's version from its backup
	actionConflict action = "conflict" // refuse the deploy
)

// decide performs the three-way merge of a path whose upload has changed or
// whose last merge was interrupted. It compares the previous upload (state.Base),
// the new upload (want) and the file on the node. It also reports whether the
// node's version exists nowhere else and must be backed up first.
//
// A merge is "undoing" if it reverts an earlier merge that [Store.Prune] has not yet
// made final, as when a failed deploy rolls back to the previous revision.
func decide(state pathState, want, node version, policy api.ConflictPolicy) (a action, backup bool) {
	undoing := state.undoneBy(want)
	unmodified := slices.ContainsFunc(append(state.uploadedVersions(), want), node.sameContent)
	backup = !unmodified && node.Kind != kindAbsent
	switch {
	case undoing && state.Undo.Backup != "":
		return actionRestore, backup
	case undoing && state.Undo.Absent && unmodified && want.Kind != kindDir:
		return actionDelete, false
	case undoing && (!state.Undo.Wrote || state.Undo.Absent), node == want:
		return actionKeep, false
	case node.sameContent(want) && want.Exec == state.Base.Exec && want.Private == state.Base.Private && !state.Dirty:
		return actionKeep, false
	case want.Kind == kindAbsent: // a file that is no longer uploaded stays on the node
		return actionKeep, false
	case unmodified:
		return actionWrite, false
	case state.Base.Kind == kindAbsent && node.sameContent(state.Dropped):
		// The file is uploaded again. Back it up, because the previous revision
		// does not include it and so could not restore it.
		return actionWrite, backup
	case state.Base.Kind == kindAbsent && want == state.Dropped:
		return actionKeep, false
	case state.Dirty: // the file may be half written
		return actionWrite, backup
	case undoing, policy == api.PreferNode:
		return actionKeep, false
	case policy == api.PreferLocal:
		return actionWrite, backup
	}
	return actionConflict, false
}

// step is the planned change to one path.
type step struct {
	name     string
	action   action
	backup   string    // path to back up first: name, a parent that is not a directory, or ""
	newState pathState // to store before making the change
	dropped  bool      // the node has the file, but it is no longer uploaded
}

// stepWarnings returns warnings about the files that steps keep or back up.
func stepWarnings(steps []step) (warnings []string) {
	var dropped, replaced []string
	for _, s := range steps {
		if s.dropped {
			dropped = append(dropped, s.name)
		}
		if s.backup != "" {
			replaced = append(replaced, s.backup)
		}
	}
	dropped = slices.DeleteFunc(dropped, func(name string) bool { return within(replaced, name) })
	if len(dropped) > 0 {
		warnings = append(warnings,
			"files that are no longer uploaded stay in their writable mount: "+listPaths(sortedSet(dropped), 5))
	}
	if len(replaced) > 0 {
		warnings = append(warnings,
			"overwritten files were saved in the volume "+ReplacedVolume+": "+listPaths(replaced, 5))
	}
	return warnings
}

// plan returns the steps of the merge in order. It changes nothing on disk.
func (m *merge) plan(ctx context.Context, policy api.ConflictPolicy) (steps []step, err error) {
	for _, source := range m.sources {
		exists, err := m.checkSource(source)
		if err != nil {
			return nil, err
		}
		if !exists { // if it was deleted on the node, start again from the upload
			maps.DeleteFunc(m.pathStates, func(name string, state pathState) bool {
				return api.PathContains(source, name) && !state.Dirty
			})
		}
	}
	var conflicts []string
	cleared := map[string]bool{} // paths that earlier steps delete or replace
	for _, name := range m.changedPaths() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s, err := m.planPath(name, policy, cleared)
		if err != nil {
			return nil, fmt.Errorf("compare ./%s with the node's copy: %w", name, err)
		}
		switch s.action {
		case actionConflict:
			conflicts = append(conflicts, name)
		case actionWrite, actionDelete, actionRestore:
			cleared[name], cleared[s.backup] = true, true
		}
		steps = append(steps, s)
	}
	if len(conflicts) > 0 {
		return nil, &ConflictError{conflicts}
	}
	return steps, nil
}

// changedPaths returns the paths to merge: first the paths that are missing from
// the upload (children before parents), then the others (parents before children).
// No other file on the node is ever read.
func (m *merge) changedPaths() []string {
	// A mount source that is missing on the operator's machine is uploaded as an
	// empty directory, which must not replace a file.
	empty := slices.Clone(m.allSources)
	for name, v := range m.upload {
		if v.Kind != kindDir {
			empty = slices.DeleteFunc(empty, func(dir string) bool { return api.PathContains(dir, name) })
		}
	}
	var deleted, written []string
	for _, name := range sortedSet(slices.Collect(maps.Keys(m.upload)), slices.Collect(maps.Keys(m.pathStates))) {
		state, want := m.pathStates[name], m.upload[name]
		switch {
		case name == ".", !within(m.sources, name), want == state.Base && !state.Dirty:
		case want.Kind == kindDir && within(empty, name) &&
			state.Base.Kind != kindAbsent && want != state.Base && !state.undoneBy(want):
		case want.Kind == kindAbsent:
			deleted = append(deleted, name)
		default:
			written = append(written, name)
		}
	}
	slices.Reverse(deleted)
	return append(deleted, written...)
}

func (m *merge) planPath(name string, policy api.ConflictPolicy, cleared map[string]bool) (step, error) {
	state, want := m.pathStates[name], m.upload[name]
	if state.Undo != nil && state.Undo.Backup != "" {
		reached, info, err := m.backups.lookup(state.Undo.Backup)
		if err != nil {
			return step{}, err
		}
		if info == nil || reached != state.Undo.Backup {
			// Either the merge was interrupted before it touched the node's
			// version, or that version has been restored already.
			state.Undo = &undoRecord{Base: state.Undo.Base, Merged: state.Undo.Merged}
		}
	}
	reached, node, err := m.observe(name, state, cleared)
	if err != nil {
		return step{}, err
	}
	undo := undoRecord{Base: state.Base, Merged: want}
	if state.undoneBy(want) || state.Undo != nil && want == state.Base { // undoing or resuming
		undo = *state.Undo
	}
	a, backup := decide(state, want, node, policy)
	s := step{name: name, action: a, newState: pathState{Base: want, Dirty: a != actionKeep, Undo: &undo}}
	s.newState.Dropped = state.Dropped
	if want.Kind == kindAbsent && !state.undoneBy(want) && node.Kind != kindAbsent && state.Base.Kind != kindDir {
		s.newState.Dropped, s.dropped = state.Base, true
	}
	if backup {
		s.backup = reached
		// Undoing restores only what was there before the first write.
		if reached == name && !undo.Wrote {
			undo.Backup = path.Join(m.id, name)
		}
	}
	if a == actionWrite && !undo.Wrote {
		undo.Wrote, undo.Absent = true, node.Kind == kindAbsent
	}
	return s, nil
}

// observe returns the node's version of a path as it will be after earlier steps
// have deleted the paths in cleared. reached is name, unless a parent of name exists
// but is not a directory, in which case it is that parent.
func (m *merge) observe(name string, state pathState, cleared map[string]bool) (reached string, v version, err error) {
	want, other := m.upload[name], version{Kind: kindOther}
	reached, info, err := m.data.lookup(name)
	sameSize := func(v version) bool { return v.SizeBytes == info.Size() }
	switch {
	case err != nil, info == nil, cleared[reached]:
	case reached != name:
		v = other
	case info.IsDir() && want.Kind != kindDir && !m.data.containsOnly(name, cleared):
		v = other
	case info.Mode().IsRegular() &&
		!slices.ContainsFunc(append(state.uploadedVersions(), want, state.Dropped), sameSize):
		v = other // no need to read what may be a large database
	default:
		v, err = m.data.version(name, info)
	}
	if errors.Is(err, fs.ErrPermission) { // a container has made the file unreadable
		return name, other, nil
	}
	return reached, v, err
}

// checkSource verifies that the source of a bind mount is safe to mount. Docker
// follows symlinks as root, so a symlink could expose any file on the host.
func (m *merge) checkSource(source string) (exists bool, err error) {
	for name := source; name != "."; name = path.Dir(name) {
		if m.upload[name].Kind == kindSymlink {
			return false, fmt.Errorf("cannot mount ./%s: ./%s is a symlink in a writable mount; "+
				"mount its target instead", source, name)
		}
	}
	reached, info, err := m.data.lookup(source)
	if err != nil || info == nil {
		return false, err
	}
	problem := "a symlink or special file"
	switch {
	case info.IsDir(), info.Mode().IsRegular() && reached == source:
		return true, nil
	case info.Mode().IsRegular():
		problem = "not a directory"
	}
	return false, fmt.Errorf("cannot mount ./%s: %s is %s; remove it on the node",
		source, path.Join(m.data.Name(), reached), problem)
}
