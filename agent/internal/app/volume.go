package app

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// RemoveVolume deletes a volume and its data. It succeeds if there is no such
// volume, and returns [api.VolumeInUse] if a deployed service mounts it.
func (m *Manager) RemoveVolume(ctx context.Context, p api.RemoveVolumePayload) (api.RemoveVolumeResult, error) {
	w := m.worker(p.App)
	release, err := w.acquire(ctx)
	if err != nil {
		return api.RemoveVolumeResult{}, err
	}
	defer release()
	return api.RemoveVolumeResult{}, w.removeVolumes(ctx, p.Key)
}

// removeVolumes deletes the app's volume with the given key, or all of its volumes if
// key is empty.
func (w *worker) removeVolumes(ctx context.Context, key string) error {
	instances, err := w.list(ctx, "")
	if err != nil {
		return err
	}
	state := w.state()
	for _, store := range w.m.volumeStores(api.RuntimeProcess, api.RuntimeDocker) {
		volumes, err := store.Volumes(ctx, false)
		if err := w.m.ignoreUnusedDocker(err); err != nil {
			return fmt.Errorf("list volumes: %w", err)
		}
		for _, v := range volumes {
			if v.App != w.name || key != "" && v.Key != key {
				continue
			}
			if volumeInUse(state, len(instances) > 0, v) {
				return api.Errorf(api.VolumeInUse,
					"volume %s of %s is in use; remove the app or the mount first", v.Key, v.App)
			}
			if err := store.RemoveVolume(ctx, v.App, v.Key); err != nil && !errors.Is(err, workload.ErrNotFound) {
				return fmt.Errorf("remove volume %s: %w", v.Key, err)
			}
			w.log.Info("removed volume", "volume", v.Key)
			fault.CrashPoint("volume removed")
		}
	}
	return nil
}

// volumeStores returns the stores that hold the data of the given runtimes.
func (m *Manager) volumeStores(runtimes ...api.Runtime) (stores []workload.VolumeStore) {
	for _, name := range runtimes {
		stores = append(stores, m.cfg.Runtimes[name])
		if name == api.RuntimeDocker {
			stores = append(stores, m.cfg.Mounts)
		}
	}
	return stores
}

// listVolumes returns the volumes of all apps that use a runtime.
func (m *Manager) listVolumes(ctx context.Context, runtime api.Runtime, sizes bool) ([]api.VolumeStatus, error) {
	var all []api.VolumeStatus
	for _, store := range m.volumeStores(runtime) {
		volumes, err := store.Volumes(ctx, sizes)
		if err != nil {
			return nil, fmt.Errorf("list volumes: %w", err)
		}
		all = append(all, volumes...)
	}
	return all, nil
}

// volumeInUse reports whether an app needs a volume, even if no instance mounts
// it right now. If the app has instances but the agent has no current revision for it,
// the app is assumed to need every volume.
func volumeInUse(state desired.App, hasInstances bool, v api.VolumeStatus) bool {
	for _, rev := range state.Revisions() {
		if slices.Contains(rev.Volumes, v.Key) || specMountsVolume(rev.Spec, v.Key) {
			return true
		}
	}
	return v.InUse || state.Current == nil && hasInstances
}

func specMountsVolume(spec api.AppSpec, key string) bool {
	return slices.ContainsFunc(spec.ServiceNames(), func(name string) bool { return mountsVolume(spec, name, key) })
}

// mountsVolume reports whether a service mounts the volume with the given key (see
// [api.VolumeStatus.Key]). It returns false for anonymous volumes.
func mountsVolume(spec api.AppSpec, service, key string) bool {
	for _, m := range spec.Services[service].Mounts {
		overlaps := api.PathContains(m.Source, path.Clean(key)) || api.PathContains(path.Clean(key), m.Source)
		if m.Type == api.MountVolume && m.Source == key ||
			m.Type == api.MountFile && overlaps && mount.InUse(spec, key) {
			return true
		}
	}
	return key == process.DataVolume && spec.Runtime() == api.RuntimeProcess
}

// usedVolumes returns the keys of the existing volumes that rev mounts.
func (w *worker) usedVolumes(ctx context.Context, rev *desired.Revision) (keys []string, err error) {
	volumes, err := w.m.listVolumes(ctx, rev.Spec.Runtime(), false)
	for _, v := range volumes {
		if v.App == w.name && (v.InUse || specMountsVolume(rev.Spec, v.Key)) {
			keys = append(keys, v.Key)
		}
	}
	return keys, err
}

// lostVolumes returns the keys of rev's volumes that no longer exist.
func (w *worker) lostVolumes(ctx context.Context, rev *desired.Revision) ([]string, error) {
	if rev == nil || len(rev.Volumes) == 0 {
		return nil, nil
	}
	volumes, err := w.m.listVolumes(ctx, rev.Spec.Runtime(), false)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(rev.Volumes), func(key string) bool {
		return slices.ContainsFunc(volumes, func(v api.VolumeStatus) bool {
			return v.App == w.name && (v.Key == key || mount.Includes(v.Key, key)) &&
				!slices.Contains(rev.AwaitingRestore, v.Key)
		})
	}), nil
}

// requireVolumes returns an error if spec needs one of the lost volumes.
func requireVolumes(spec api.AppSpec, lost []string) error {
	for _, key := range lost {
		for service := range spec.Services {
			anonymous := strings.HasPrefix(key, service+".") && strings.Contains(key, ":")
			if anonymous || mountsVolume(spec, service, key) {
				return lostVolumeError(key)
			}
		}
	}
	return nil
}

func lostVolumeError(key string) error {
	return fmt.Errorf("volume %s no longer exists; restore it, or run `beckon deploy` to start with an empty one", key)
}

// warnAboutLostVolumes reports the volumes that deploying rev may recreate.
func (w *worker) warnAboutLostVolumes(rev *desired.Revision, lost []string) {
	for _, key := range lost {
		warning := "volume " + key + " no longer exists; services that mount it start with an empty one"
		rev.Warnings = append(rev.Warnings, warning)
		w.reportWarning("app_volume_lost", warning)
	}
}
