package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// OwnsKey reports whether a [Store] manages the volume with the given key: either a
// writable mount, whose key is a path such as ./uploads, or [ReplacedVolume].
func OwnsKey(key string) bool { return strings.HasPrefix(key, "./") || key == ReplacedVolume }

// VolumeFiles locates the files of a volume. It returns [workload.ErrNotFound] if
// there is no such volume.
func (s *Store) VolumeFiles(_ context.Context, app, key string) (files workload.VolumeFiles, err error) {
	unlock, err := s.lock(app)
	if err != nil {
		return files, err
	}
	defer unlock()
	dir := filepath.Join(s.dir, app)
	locations, err := volumeLocations(dir)
	if err != nil {
		return files, err
	}
	if _, err := os.Lstat(locations[key]); errors.Is(err, fs.ErrNotExist) {
		return files, workload.ErrNotFound
	}
	return workload.VolumeFiles{
		Path: locations[key], MayBeFile: key != "./" && key != ReplacedVolume,
		StagingDir: filepath.Join(dir, restoreDir),
	}, nil
}

// CreateVolume creates an empty writable mount, into which a later deploy merges its
// uploaded files. The key is a path such as ./uploads. It must not be a parent or a
// subdirectory of another volume's path.
func (s *Store) CreateVolume(_ context.Context, app, key string, _ api.VolumeSpec) error {
	source := path.Clean(key)
	if key != "./" && (key != "./"+source || source == "." || !filepath.IsLocal(source)) {
		return errors.New("invalid key for a new writable mount (example: ./uploads)")
	}
	unlock, err := s.lock(app)
	if err != nil {
		return err
	}
	defer unlock()
	dir := filepath.Join(s.dir, app)
	locations, err := volumeLocations(dir)
	if err != nil {
		return err
	}
	for other := range locations {
		if other != key && (Includes(other, key) || Includes(key, other)) {
			return fmt.Errorf("the key overlaps the app's volume %s; choose another key or app", other)
		}
	}
	sources, err := loadSources(dir)
	if err != nil {
		return err
	}
	location := filepath.Join(dir, dataDir, source)
	if err := os.MkdirAll(location, 0o700); err != nil {
		return err
	}
	if err := os.Chmod(location, dataDirMode); err != nil {
		return err
	}
	return save(filepath.Join(dir, sourcesFile), sortedSet(sources, []string{source}))
}
