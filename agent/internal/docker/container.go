package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// defaultStopTimeoutS is the grace period of a container that does not set one.
const defaultStopTimeoutS = 10

// Create creates a container and its missing networks and volumes. It replaces
// a stopped container with the same app, service, replica number and config hash.
// The container has a generated name; [Driver.Start] applies its container_name.
// Create returns [ImageUnknown] if the image is gone.
func (d *Driver) Create(ctx context.Context, spec workload.InstanceSpec) (workload.Instance, error) {
	p, err := d.plan(ctx, spec)
	if err != nil {
		return workload.Instance{}, err
	}
	if err := d.removeDuplicate(ctx, spec.Identity); err != nil {
		return workload.Instance{}, err
	}
	if err := d.ensureNetworks(ctx, spec.App, p.metadata.Networks, ""); err != nil {
		return workload.Instance{}, err
	}
	if err := d.ensureVolumes(ctx, spec.App, p.volumes); err != nil {
		return workload.Instance{}, err
	}
	instance, err := d.create(ctx, p.options)
	if errors.Is(err, NotFound) { // The tag has moved or was removed since d.plan ran.
		p.options.Config.Image = spec.ImageID
		instance, err = d.create(ctx, p.options)
	}
	if err == nil && len(p.metadata.Networks) > 1 {
		err = d.ensureNetworks(ctx, spec.App, p.metadata.Networks, instance.ID)
	}
	return instance, err
}

// plan gathers the inputs of [translate] and calls it.
func (d *Driver) plan(ctx context.Context, spec workload.InstanceSpec) (*containerPlan, error) {
	img, err := d.findImage(ctx, spec.ImageID)
	if err != nil {
		return nil, err
	}
	if img == nil {
		return nil, errorf(ImageUnknown, "image %s was removed from this node: deploy again", spec.Config.Image)
	}
	f, err := d.detectWithLogRotation(ctx, img.ID, parsePlatform(spec.Config.Platform))
	if err != nil {
		return nil, err
	}
	imageVolumes, err := d.imageVolumes(ctx, f, img, parsePlatform(spec.Config.Platform))
	if err != nil {
		return nil, err
	}
	spec.ImageID, spec.Config.Image = img.ID, d.namespace.displayName(img, spec.Config.Image)
	return translate(d.namespace, f, spec, imageVolumes)
}

// create creates a container. If the image reference resolved to an image other
// than the pinned one, it removes the container and returns [NotFound].
func (d *Driver) create(ctx context.Context, options client.ContainerCreateOptions) (workload.Instance, error) {
	created, err := request(ctx, d, (*client.Client).ContainerCreate, options)
	if err != nil {
		return workload.Instance{}, fmt.Errorf("create container: %w", err)
	}
	d.cache.setWarnings(created.ID, created.Warnings)
	instance, err := d.Inspect(ctx, created.ID)
	if errors.Is(err, NotFound) {
		err = cmp.Or(d.remove(ctx, created.ID), err)
	}
	return instance, err
}

func (d *Driver) removeDuplicate(ctx context.Context, id workload.Identity) error {
	all, err := d.listOwnContainers(ctx, id.App)
	for _, c := range all {
		other := identityOf(c.Labels)
		if other.Service != id.Service || other.Replica != id.Replica || other.ConfigHash != id.ConfigHash {
			continue
		}
		if isActive(c.State) {
			return errorf(NameInUse, "replica %d of service %s is already running", id.Replica, id.Service)
		}
		return d.remove(ctx, c.ID)
	}
	return err
}

// Start starts or unpauses a container. It first restores the container's name,
// networks and restart policy, which may have changed while it was stopped.
func (d *Driver) Start(ctx context.Context, id string) error {
	c, err := d.inspect(ctx, id)
	if err != nil {
		return err
	}
	m := metadataOf(c.Config.Labels)
	if !m.Restart.IsNone() {
		if err := d.setRestartPolicy(ctx, c, m.Restart); err != nil {
			return err
		}
	}
	if isActive(c.State.Status) {
		return d.unpause(ctx, c)
	}
	if err := d.claimName(ctx, c, m.Name); err != nil {
		return err
	}
	if err := d.ensureNetworks(ctx, c.Config.Labels[labelApp], m.Networks, c.ID); err != nil {
		return err
	}
	_, err = requestFor(ctx, d, (*client.Client).ContainerStart, c.ID, client.ContainerStartOptions{})
	return err
}

// claimName gives c its container_name, if it has one. If another container of the app
// has that name, claimName first gives that container its generated name.
func (d *Driver) claimName(ctx context.Context, c container.InspectResponse, name string) error {
	if name == "" || c.Name == name {
		return nil
	}
	rename := func(id, name string) error {
		_, err := requestFor(ctx, d, (*client.Client).ContainerRename, id, client.ContainerRenameOptions{NewName: name})
		return err
	}
	holder, err := d.nameHolder(ctx, c.Config.Labels[labelApp], name)
	if holder != nil {
		err = rename(holder.ID, d.namespace.containerName(identityOf(holder.Labels)))
	}
	if err != nil {
		return err
	}
	return rename(c.ID, name)
}

// nameHolder returns the app's container with the given name, or nil if the name
// is free. It returns [NameInUse] if any other container has it.
func (d *Driver) nameHolder(ctx context.Context, app, name string) (*container.Summary, error) {
	// A list is needed because inspect would treat a name such as "db" as the
	// prefix of an ID.
	all, err := d.listContainers(ctx, client.Filters{}.Add("name", name))
	i := slices.IndexFunc(all, func(c container.Summary) bool { return slices.Contains(c.Names, "/"+name) })
	if i < 0 {
		return nil, err
	}
	if !d.namespace.ownsContainer(app, all[i].Labels, all[i].ImageID) {
		return nil, errorf(NameInUse, "container name %s is used by container %.12s, which does not belong to app %s: "+
			"remove that container or change container_name", name, all[i].ID, app)
	}
	return &all[i], nil
}

// Stop signals a container to exit, and kills it after its grace period.
func (d *Driver) Stop(ctx context.Context, id string) error {
	c, err := d.inspect(ctx, id)
	if err != nil {
		return err
	}
	if err := d.unpause(ctx, c); err != nil { // A frozen process cannot handle signals.
		return err
	}
	seconds := cmp.Or(c.Config.StopTimeout, new(defaultStopTimeoutS))
	timeout := time.Duration(*seconds)*time.Second + requestTimeout
	err = d.call(ctx, timeout, func(ctx context.Context, engine *client.Client) error {
		_, err := engine.ContainerStop(ctx, c.ID, client.ContainerStopOptions{Timeout: seconds})
		return err
	})
	if err != nil || c.HostConfig.RestartPolicy.IsNone() {
		return err
	}
	// When Docker starts, it applies the on-failure restart policy even to stopped
	// containers.
	return d.setRestartPolicy(ctx, c, container.RestartPolicy{Name: container.RestartPolicyDisabled})
}

func (d *Driver) unpause(ctx context.Context, c container.InspectResponse) (err error) {
	if c.State.Paused {
		_, err = requestFor(ctx, d, (*client.Client).ContainerUnpause, c.ID, client.ContainerUnpauseOptions{})
	}
	return err
}

// setRestartPolicy updates a container's restart policy. It does nothing on Podman,
// which cannot update the policy and does not apply it at boot.
func (d *Driver) setRestartPolicy(
	ctx context.Context, c container.InspectResponse, policy container.RestartPolicy,
) error {
	f, err := d.detectFeatures(ctx)
	if err != nil || f.podman || c.HostConfig.RestartPolicy == policy {
		return err
	}
	_, err = requestFor(ctx, d, (*client.Client).ContainerUpdate, c.ID,
		client.ContainerUpdateOptions{RestartPolicy: &policy})
	return err
}

// Remove deletes a container, if it exists, killing it first if it is running.
// Its volumes are retained.
func (d *Driver) Remove(ctx context.Context, id string) error {
	c, err := d.inspectAny(ctx, id)
	if err != nil || !d.namespace.ownsContainer("", c.Config.Labels, c.Image) {
		return ignore(err, NotFound)
	}
	return d.remove(ctx, c.ID)
}

// remove deletes a container. If it is already being deleted, remove waits
// until its name and volumes are released.
func (d *Driver) remove(ctx context.Context, id string) error {
	d.cache.setWarnings(id, nil)
	return ignore(d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		for {
			_, err := engine.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true})
			if err == nil || !strings.Contains(err.Error(), "is already in progress") {
				return err
			}
			time.Sleep(100 * time.Millisecond)
		}
	}), NotFound)
}

// Cleanup removes the app's dead containers and unused networks. It also
// restores the networks of running containers, which a failed deploy may have
// replaced.
func (d *Driver) Cleanup(ctx context.Context, app string) error {
	all, err := d.listOwnContainers(ctx, app)
	if err != nil {
		return err
	}
	var needed []attachment
	for _, c := range all {
		if isDead(c.State) {
			err = errors.Join(err, d.remove(ctx, c.ID))
		}
		for _, a := range metadataOf(c.Labels).Networks {
			if isActive(c.State) && !slices.ContainsFunc(needed, a.sameNetwork) {
				needed = append(needed, a)
			}
		}
	}
	return errors.Join(err, d.ensureNetworks(ctx, app, needed, ""), d.removeUnusedNetworks(ctx, app))
}
