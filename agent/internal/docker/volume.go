package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/client"
)

// diskUsageTimeout is long because the engine walks every volume's files.
const diskUsageTimeout = 5 * time.Minute

// A volumePlan describes a volume that a container mounts.
type volumePlan struct {
	name string // the volume's name in the engine
	key  string // see api.VolumeStatus
	spec api.VolumeSpec
}

// planVolume names the volume behind a mount. An anonymous volume gets a stable
// name, so that it carries over to the replica's next container.
func planVolume(ns namespace, spec workload.InstanceSpec, m api.Mount) volumePlan {
	if m.Source == "" {
		key := fmt.Sprintf("%s.%d:%s", spec.Service, spec.Replica, path.Clean(m.Target))
		suffix := fmt.Sprintf("%s.%d.%s", spec.Service, spec.Replica, shortHash(key))
		return volumePlan{name: ns.resourceName(spec.App, suffix), key: key}
	}
	v := volumePlan{name: ns.resourceName(spec.App, m.Source), key: m.Source, spec: spec.Volumes[m.Source]}
	if v.hasExplicitName() {
		v.name = cmp.Or(v.spec.Name, v.key)
	}
	return v
}

// hasExplicitName reports whether the volume's name comes from the spec instead
// of being generated. Only a deploy that is permitted to access the host may set
// it.
func (v volumePlan) hasExplicitName() bool { return v.spec.External || v.spec.Name != "" }

func (d *Driver) ensureVolumes(ctx context.Context, app string, wanted []volumePlan) error {
	if err := d.setupLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.setupLock.Release(1)
	for _, v := range wanted {
		if exists, err := d.checkVolume(ctx, app, v); err != nil {
			return err
		} else if exists {
			continue
		}
		_, err := request(ctx, d, (*client.Client).VolumeCreate, client.VolumeCreateOptions{
			Name: v.name, Driver: v.spec.Driver, DriverOpts: v.spec.DriverOpts,
			Labels: d.namespace.labels(app, v.spec.Labels, map[string]string{labelVolume: v.key}),
		})
		if err != nil {
			return fmt.Errorf("create volume %s: %w", v.key, err)
		}
	}
	return nil
}

// checkVolume reports whether a volume exists, and fails if the app cannot use
// it. Driver options must match: they can point at any path on the node, so a
// spec without host access must not inherit them from an earlier one.
func (d *Driver) checkVolume(ctx context.Context, app string, v volumePlan) (exists bool, err error) {
	resp, err := requestFor(ctx, d, (*client.Client).VolumeInspect, v.name, client.VolumeInspectOptions{})
	if errors.Is(err, NotFound) && v.spec.External {
		return false, errorf(Refused,
			"external volume %s does not exist: create it with 'docker volume create'", v.name)
	}
	if err != nil {
		return false, ignore(err, NotFound)
	}
	actual := resp.Volume
	for _, derived := range []string{"UID", "GID", "SIZE", "INODES", "NOQUOTA"} {
		if v.spec.DriverOpts[derived] == "" {
			delete(actual.Options, derived) // Podman extracts these from the option "o".
		}
	}
	switch {
	case v.hasExplicitName() && v.spec.Driver == "" && len(v.spec.DriverOpts) == 0:
	case !v.hasExplicitName() && (!d.namespace.owns(app, actual.Labels) || actual.Labels[labelVolume] != v.key):
		return true, errorf(NameInUse, "volume %s exists but does not belong to app %s: "+
			"declare it as external or use another key", v.name, app)
	case volumeDriver(actual.Driver) != volumeDriver(v.spec.Driver) || !maps.Equal(actual.Options, v.spec.DriverOpts):
		return true, errorf(Conflict, "volume %s exists with a different driver or driver options: restore them, "+
			"use another key, or delete the volume and its data with 'beckon volume remove'", v.key)
	}
	return true, nil
}

func volumeDriver(name string) string { return cmp.Or(strings.TrimSuffix(name, ":latest"), "local") }

// Volumes lists the volumes that the agent created. A volume is in use if any
// container, running or not, mounts it. Sizes are omitted if the engine fails
// to measure them.
func (d *Driver) Volumes(ctx context.Context, withSizes bool) ([]api.VolumeStatus, error) {
	volumes, err := d.listVolumes(ctx)
	if err != nil || len(volumes) == 0 {
		return nil, err
	}
	all, err := d.listContainers(ctx, nil)
	if err != nil {
		return nil, err
	}
	mounted := map[string]bool{}
	for _, c := range all {
		for _, m := range c.Mounts {
			mounted[m.Name] = true
		}
	}
	var sizes map[string]*int64
	if withSizes {
		sizes = d.volumeSizes(ctx)
	}
	for i, v := range volumes {
		volumes[i].InUse, volumes[i].SizeBytes = mounted[v.Location], sizes[v.Location]
	}
	return volumes, nil
}

// listVolumes returns the agent's volumes, sorted by name. Changing a volume's
// name in the spec leaves several with one key. Explicitly named ones are then
// listed as KEY@NAME, so that a removal never affects more than one.
func (d *Driver) listVolumes(ctx context.Context) (volumes []api.VolumeStatus, err error) {
	resp, err := request(ctx, d, (*client.Client).VolumeList, client.VolumeListOptions{Filters: d.namespace.filter("")})
	count := map[string]int{}
	for _, v := range resp.Items {
		if app, key := v.Labels[labelApp], v.Labels[labelVolume]; key != "" && d.namespace.owns("", v.Labels) {
			volumes = append(volumes, api.VolumeStatus{App: app, Key: key, Location: v.Name})
			count[d.namespace.resourceName(app, key)]++
		}
	}
	for i, v := range volumes {
		if name := d.namespace.resourceName(v.App, v.Key); count[name] > 1 && v.Location != name {
			volumes[i].Key += "@" + v.Location
		}
	}
	slices.SortFunc(volumes, func(a, b api.VolumeStatus) int { return cmp.Compare(a.Location, b.Location) })
	return volumes, err
}

func (d *Driver) volumeSizes(ctx context.Context) map[string]*int64 {
	sizes := map[string]*int64{}
	_ = d.call(ctx, diskUsageTimeout, func(ctx context.Context, engine *client.Client) error {
		usage, err := engine.DiskUsage(ctx, client.DiskUsageOptions{Volumes: true, Verbose: true})
		for _, v := range usage.Volumes.Items {
			if v.UsageData != nil && v.UsageData.Size >= 0 {
				sizes[v.Name] = &v.UsageData.Size
			}
		}
		return err
	})
	return sizes
}

// RemoveVolume deletes a volume that the agent created. It returns [NotFound]
// if there is none, and [Conflict] if a container mounts it.
func (d *Driver) RemoveVolume(ctx context.Context, app, key string) error {
	name, err := d.findVolume(ctx, app, key)
	if err == nil {
		_, err = requestFor(ctx, d, (*client.Client).VolumeRemove, name, client.VolumeRemoveOptions{})
	}
	return err
}

// findVolume returns the engine's name for a volume that the agent created.
func (d *Driver) findVolume(ctx context.Context, app, key string) (name string, err error) {
	volumes, err := d.listVolumes(ctx)
	if err != nil {
		return "", err
	}
	for _, v := range volumes {
		if v.App == app && (v.Key == key || v.Key+"@"+v.Location == key) {
			return v.Location, nil
		}
	}
	return "", errorf(NotFound, "app %s has no volume %s", app, key)
}
