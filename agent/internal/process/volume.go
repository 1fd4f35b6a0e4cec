package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// DataVolume is the volume key of an app's data directory.
	DataVolume = "process:data"

	// dataEnv is the environment variable that names the data directory.
	dataEnv = "BECKON_DATA_DIR"
	// volumesDir holds the data directories as APP/data. The group ID of the APP
	// directory is also the app's user ID, so that ID stays allocated exactly as
	// long as the data exists.
	volumesDir = ".volumes"
)

func (d *Driver) dataDir(app string) string { return filepath.Join(d.dir, volumesDir, app, "data") }

// ensureData creates an app's data directory if necessary and returns the app's
// user, which is nil unless the agent is root.
func (d *Driver) ensureData(app string) (*Owner, error) {
	d.dirMu.Lock()
	defer d.dirMu.Unlock()
	data := d.dataDir(app)
	err := errors.Join(mkdirTraversable(d.dir), mkdirTraversable(filepath.Join(d.dir, volumesDir)))
	if err == nil {
		err = os.MkdirAll(data, 0o700)
	}
	if err != nil || os.Geteuid() != 0 {
		return nil, err
	}
	id, err := d.appUID(app)
	if err != nil {
		return nil, err
	}
	owner := Owner{id, id}
	if ownerOf(data) != owner { // new, or restored from a backup
		if err := chownTree(data, owner); err != nil {
			return nil, err
		}
	}
	return &owner, restrictToApp(filepath.Dir(data), owner)
}

// EnsureDataDir creates an app's data directory if necessary, and returns it with
// the user that the app runs as. owner is nil if that is the agent's user.
func (d *Driver) EnsureDataDir(app string) (dir string, owner *Owner, err error) {
	owner, err = d.ensureData(app)
	return d.dataDir(app), owner, err
}

// appUID returns the Unix user and group ID of an app. It reuses the ID of the
// app's existing instances or data directory, or else allocates a new one.
func (d *Driver) appUID(app string) (int, error) {
	instances, err := d.instanceDirs(app)
	if err != nil {
		return 0, err
	}
	for _, inst := range instances {
		if s, err := load[spec](inst, specFile); err == nil && s.Owner != nil && isAppUID(s.Owner.UID) {
			return s.Owner.UID, nil
		}
	}
	if id := ownerOf(filepath.Dir(d.dataDir(app))).GID; isAppUID(id) {
		return id, nil
	}
	return d.allocateUID()
}

// chownTree changes the owner of everything in dir, and finally of dir itself.
func chownTree(dir string, owner Owner) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		return root.Lchown(path[len(dir)+1:], owner.UID, owner.GID)
	})
	if err != nil {
		return err
	}
	return os.Chown(dir, owner.UID, owner.GID)
}

// Volumes lists the data directories of all apps, including removed ones. The
// InUse field is not set.
func (r *Runtime) Volumes(ctx context.Context, withSizes bool) (all []api.VolumeStatus, err error) {
	apps, err := subdirNames(filepath.Join(r.driver.dir, volumesDir))
	if err != nil {
		return nil, fmt.Errorf("list data directories: %w", err)
	}
	for _, app := range apps {
		v := api.VolumeStatus{App: app, Key: DataVolume, Location: r.driver.dataDir(app)}
		if withSizes {
			v.SizeBytes = disk.Size(ctx, v.Location)
		}
		all = append(all, v)
	}
	return all, nil
}

// VolumeFiles locates an app's data directory. It returns [workload.ErrNotFound]
// if there is no such volume.
func (r *Runtime) VolumeFiles(_ context.Context, app, key string) (files workload.VolumeFiles, err error) {
	data := r.driver.dataDir(app)
	if _, err := os.Lstat(data); key != DataVolume || !validName(app) || errors.Is(err, fs.ErrNotExist) {
		return files, fmt.Errorf("volume %s: %w", key, workload.ErrNotFound)
	}
	return workload.VolumeFiles{
		Path: data, StagingDir: filepath.Join(filepath.Dir(data), "restore"),
		Owner: new(workload.Owner(ownerOf(data))),
	}, nil
}

// CreateVolume creates an app's data directory and allocates its user ID.
func (r *Runtime) CreateVolume(_ context.Context, app, key string, _ api.VolumeSpec) error {
	if key != DataVolume || !validName(app) {
		return fmt.Errorf("volume %s: %w", key, workload.ErrNotFound)
	}
	_, err := r.driver.ensureData(app)
	return err
}

// RemoveVolume deletes an app's data directory and releases its user ID. It
// fails while the app has instances, and returns [workload.ErrNotFound] if
// there is no such volume.
func (r *Runtime) RemoveVolume(_ context.Context, app, key string) error {
	dir := filepath.Dir(r.driver.dataDir(app))
	if _, err := os.Lstat(dir); key != DataVolume || !validName(app) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("volume %s: %w", key, workload.ErrNotFound)
	}
	instances, err := r.driver.instanceDirs(app)
	if err != nil {
		return fmt.Errorf("list instances: %w", err)
	}
	if len(instances) > 0 {
		return fmt.Errorf("volume %s is in use: remove app %s first", key, app)
	}
	if err := disk.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove volume %s: %w", key, err)
	}
	return nil
}
