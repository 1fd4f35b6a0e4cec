package docker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

var (
	namedKeyPattern     = regexp.MustCompile(`^[\w.-]+$`)
	anonymousKeyPattern = regexp.MustCompile(`^([\w.-]+)\.(\d+):(/.*)$`)

	errCustomStorage = errors.New("the volume is external or has a custom driver or driver options, " +
		"so its data is not in the engine's directory; use the tools of its storage system")
)

// VolumeFiles locates the files of a volume that the agent created. It returns
// [NotFound] if there is no such volume. It fails unless the files are in the
// engine's own directory and the agent can access them there. key identifies the
// volume within the app; see [api.VolumeStatus.Key].
func (d *Driver) VolumeFiles(ctx context.Context, app, key string) (files workload.VolumeFiles, err error) {
	name, err := d.findVolume(ctx, app, key)
	if err != nil {
		return files, err
	}
	resp, err := requestFor(ctx, d, (*client.Client).VolumeInspect, name, client.VolumeInspectOptions{})
	if err != nil {
		return files, err
	}
	if volumeDriver(resp.Volume.Driver) != "local" || len(resp.Volume.Options) > 0 {
		return files, errCustomStorage
	}
	files.Path = resp.Volume.Mountpoint
	if _, err := os.Stat(files.Path); err != nil {
		return files, fmt.Errorf("cannot access the engine's files (%v); "+
			"the agent must run as root on the same host as the engine", err)
	}
	// The engine deletes the parent directory along with the volume.
	files.StagingDir = filepath.Join(filepath.Dir(files.Path), "beckon-restore")
	all, err := d.listContainers(ctx, nil)
	isVolume := func(m container.MountPoint) bool { return m.Name == name }
	for _, c := range all {
		if isActive(c.State) && slices.ContainsFunc(c.Mounts, isVolume) {
			files.MountedBy = append(files.MountedBy, strings.TrimPrefix(strings.Join(c.Names, ","), "/"))
		}
	}
	return files, err
}

// CreateVolume creates a named or anonymous volume, exactly as a container of the
// app that mounts it would. spec is the app's definition of a named volume, if any.
func (d *Driver) CreateVolume(ctx context.Context, app, key string, spec api.VolumeSpec) error {
	if spec.External || volumeDriver(spec.Driver) != "local" || len(spec.DriverOpts) > 0 {
		return errCustomStorage
	}
	instance := workload.InstanceSpec{Identity: workload.Identity{App: app}}
	var m api.Mount
	if parts := anonymousKeyPattern.FindStringSubmatch(key); parts != nil {
		instance.Service, m.Target = parts[1], parts[3]
		instance.Replica, _ = strconv.Atoi(parts[2]) // a bad number fails the v.key check below
	} else if namedKeyPattern.MatchString(key) {
		m.Source, instance.Volumes = key, map[string]api.VolumeSpec{key: spec}
	}
	v := planVolume(d.namespace, instance, m)
	if v.key != key {
		return errorf(Refused, "invalid key for a new volume (examples: data, web.1:/cache, ./uploads)")
	}
	return d.ensureVolumes(ctx, app, []volumePlan{v})
}
