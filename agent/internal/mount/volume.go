package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// ReplacedVolume is the key of the volume that holds backups of the files that
// were overwritten when a new upload was merged into a writable mount. No service
// mounts this volume.
const ReplacedVolume = "files:replaced"

var _ workload.VolumeStore = (*Store)(nil)

// InUse reports whether spec mounts any of the data in the volume with the
// given key. It returns false for keys that do not belong to a [Store].
func InUse(spec api.AppSpec, key string) bool {
	dir, sources := path.Clean(key), Revision{Spec: spec}.writableSources(spec.ServiceNames()...)
	return strings.HasPrefix(key, "./") && slices.ContainsFunc(sources, func(source string) bool {
		return api.PathContains(dir, source) || api.PathContains(source, dir)
	})
}

// Includes reports whether the volume with the key outer contains the volume
// with the key inner, which happens when a parent directory is mounted.
func Includes(outer, inner string) bool {
	return strings.HasPrefix(outer, "./") && strings.HasPrefix(inner, "./") &&
		api.PathContains(path.Clean(outer), path.Clean(inner))
}

// Volumes lists the writable data of all apps. Each mount source (a path relative
// to the Compose project) that is not inside another source is a volume with the key
// ./PATH. The InUse field is not set.
func (s *Store) Volumes(ctx context.Context, withSizes bool) (all []api.VolumeStatus, err error) {
	apps, err := entryNames(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list writable mounts: %w", err)
	}
	for _, app := range apps {
		if !api.ValidName(app) {
			continue
		}
		locations, err := volumeLocations(filepath.Join(s.dir, app))
		if err != nil {
			return nil, fmt.Errorf("list writable mounts: %w", err)
		}
		for _, key := range slices.Sorted(maps.Keys(locations)) {
			v := api.VolumeStatus{App: app, Key: key, Location: locations[key]}
			if _, err := os.Lstat(v.Location); errors.Is(err, fs.ErrNotExist) {
				continue // deleted on the node
			}
			if withSizes {
				v.SizeBytes = disk.Size(ctx, v.Location)
			}
			all = append(all, v)
		}
	}
	return all, nil
}

// volumeLocations maps the key of each volume to its path on the node, for the app
// whose directory is dir. No container has had access to the parent directories of
// these paths.
func volumeLocations(dir string) (map[string]string, error) {
	sources, err := loadSources(dir)
	if err != nil {
		return nil, err
	}
	locations := map[string]string{}
	for _, source := range sources {
		if source == "." {
			locations["./"] = filepath.Join(dir, dataDir)
		} else if !within(sources, path.Dir(source)) {
			locations["./"+source] = filepath.Join(dir, dataDir, source)
		}
	}
	backups, err := entryNames(filepath.Join(dir, replacedDir))
	if len(backups) > 0 {
		locations[ReplacedVolume] = filepath.Join(dir, replacedDir)
	}
	return locations, err
}

// RemoveVolume deletes a volume and its data, so that the next deploy starts
// from the upload. It returns [workload.ErrNotFound] for an unknown key.
func (s *Store) RemoveVolume(_ context.Context, app, key string) error {
	unlock, err := s.lock(app)
	if err != nil {
		return err
	}
	defer unlock()
	dir := filepath.Join(s.dir, app)
	locations, err := volumeLocations(dir)
	switch {
	case err != nil:
	case locations[key] == "":
		err = workload.ErrNotFound
	case key == ReplacedVolume:
		err = disk.RemoveAll(locations[key])
	default:
		err = removeSource(dir, path.Clean(key))
	}
	if err != nil {
		return fmt.Errorf("remove volume %s: %w", key, explainPermission(err))
	}
	removeIfEmpty(dir)
	return nil
}

// removeSource deletes the data first, which works on a full disk, and the
// entry in sources.json last, so that an interrupted removal can be repeated.
func removeSource(dir, source string) error {
	sources, err := loadSources(dir)
	if err != nil {
		return err
	}
	if err := disk.RemoveAll(filepath.Join(dir, dataDir, source)); err != nil {
		return err
	}
	for parent := path.Dir(source); parent != "."; parent = path.Dir(parent) {
		_ = os.Remove(filepath.Join(dir, dataDir, parent)) // fails unless it is empty
	}
	states, err := load[pathStates](filepath.Join(dir, baseFile))
	if err != nil {
		return err
	}
	maps.DeleteFunc(states, func(name string, _ pathState) bool { return api.PathContains(source, name) })
	if err := save(filepath.Join(dir, baseFile), states); err != nil {
		return err
	}
	sources = slices.DeleteFunc(sources, func(name string) bool { return api.PathContains(source, name) })
	return save(filepath.Join(dir, sourcesFile), sources)
}

// removeIfEmpty deletes what remains of an app's directory once it has no
// volumes. Directories that are not empty stay.
func removeIfEmpty(dir string) {
	if locations, err := volumeLocations(dir); err != nil || len(locations) > 0 {
		return
	}
	for _, name := range []string{baseFile, sourcesFile, dataDir, replacedDir, "."} {
		_ = os.Remove(filepath.Join(dir, name))
	}
}
