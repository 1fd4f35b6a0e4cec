package mount

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// kind is the type of a directory entry.
type kind string

const (
	kindAbsent  kind = ""
	kindFile    kind = "file"
	kindDir     kind = "dir"
	kindSymlink kind = "symlink"
	kindOther   kind = "other" // an entry on the node that cannot match any upload
)

// version identifies the content of a path. The zero value means absent.
type version struct {
	Kind      kind   `json:"kind,omitempty"`
	SHA256    string `json:"sha256,omitempty"`
	SizeBytes int64  `json:"size_bytes,omitempty"`
	Exec      bool   `json:"exec,omitempty"`
	Private   bool   `json:"private,omitempty"` // accessible only to its owner
	Target    string `json:"target,omitempty"`  // of a symlink
}

// sameContent ignores permissions, which many images change on startup.
func (v version) sameContent(other version) bool {
	v.Exec, v.Private = other.Exec, other.Private
	return v == other
}

// pathState is the entry for one path in base.json. It holds the state needed to
// merge a new upload with the changes made to that path on the node.
type pathState struct {
	// Base is the last uploaded version. The file on the node may differ from it.
	Base version `json:"base,omitzero"`
	// Dropped is the last version before the path stopped being uploaded. It is
	// the base of the merge if the path is uploaded again.
	Dropped version `json:"dropped,omitzero"`
	// Dirty is set while the node's file is being changed.
	Dirty bool `json:"dirty,omitempty"`
	// Undo is set from the time Base changes until Store.Prune makes the merge final.
	Undo *undoRecord `json:"undo,omitempty"`
}

// undoRecord describes how to revert the last change to a path.
type undoRecord struct {
	Base   version `json:"base,omitzero"`    // before the change
	Merged version `json:"merged,omitzero"`  // after the change
	Wrote  bool    `json:"wrote,omitempty"`  // the merge changed the node's file
	Absent bool    `json:"absent,omitempty"` // the node had no such file
	Backup string  `json:"backup,omitempty"` // backup of the node's file, in replacedDir
}

// undoneBy reports whether merging the given version reverts the last change.
func (state pathState) undoneBy(want version) bool {
	return state.Undo != nil && state.Undo.Base == want
}

// uploadedVersions returns the versions that a merge may have left on the node.
func (state pathState) uploadedVersions() []version {
	if state.Dirty && state.Undo != nil {
		return []version{state.Undo.Base, state.Undo.Merged}
	}
	return []version{state.Base}
}

// pathStates is the content of base.json, by project-relative path.
type pathStates map[string]pathState

func (states pathStates) set(name string, state pathState) {
	states[name] = state
	if state == (pathState{}) {
		delete(states, name)
	}
}

// discardUndoRecords discards the undo records of the app in dir.
func discardUndoRecords(dir string) error {
	path := filepath.Join(dir, baseFile)
	states, err := load[pathStates](path)
	changed := false
	for name, state := range states {
		if state.Undo != nil && !state.Dirty {
			states.set(name, pathState{Base: state.Base, Dropped: state.Dropped})
			changed = true
		}
	}
	if !changed {
		return err
	}
	return save(path, states)
}

// load reads a JSON file, and returns the zero value if it is missing or
// corrupt. That is safe for base.json: without a base, every file that differs
// from the upload counts as changed on the node.
func load[T any](path string) (T, error) {
	var v, zero T
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EISDIR) {
		return zero, err
	}
	if json.Unmarshal(data, &v) != nil {
		return zero, nil
	}
	return v, nil
}

func save[T any](path string, v T) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.Write(path, data, 0o600)
}

// loadSources returns the paths that the app in dir has mounted. If sourcesFile is
// missing or corrupt, it returns the top-level entries of dataDir, so that all data
// is still listed as volumes.
func loadSources(dir string) ([]string, error) {
	sources, err := load[[]string](filepath.Join(dir, sourcesFile))
	if err != nil || len(sources) > 0 {
		return sources, err
	}
	return entryNames(filepath.Join(dir, dataDir))
}

// entryNames lists a directory that may not exist.
func entryNames(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// within reports whether name is one of dirs or is inside one.
func within(dirs []string, name string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return api.PathContains(dir, name) })
}

// sortedSet returns the sorted union of lists.
func sortedSet(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
