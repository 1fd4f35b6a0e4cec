package docker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// List returns the containers of an app, or of all apps if app is empty. It
// omits dead containers, which cannot be started and must be replaced.
func (d *Driver) List(ctx context.Context, app string) (instances []workload.Instance, err error) {
	all, err := d.listOwnContainers(ctx, app)
	if err != nil {
		return nil, err
	}
	d.cache.expire()
	for _, c := range all {
		instance, ok := d.cache.get(c)
		if !ok {
			if instance, err = d.Inspect(ctx, c.ID); errors.Is(err, NotFound) {
				continue
			} else if err != nil {
				return nil, err
			}
			d.cache.put(c, instance)
		}
		instance.Addresses = addressesOf(c)
		instances = append(instances, instance)
	}
	return instances, nil
}

func addressesOf(c container.Summary) string {
	var addresses []string
	for _, e := range cmp.Or(c.NetworkSettings, &container.NetworkSettingsSummary{}).Networks {
		if e != nil && cmp.Or(e.IPAddress, e.GlobalIPv6Address).IsValid() {
			addresses = append(addresses, cmp.Or(e.IPAddress, e.GlobalIPv6Address).String())
		}
	}
	slices.Sort(addresses)
	return strings.Join(addresses, " ")
}

// Inspect returns the current state of a container, or [NotFound]. A paused
// container is reported as running and unhealthy.
func (d *Driver) Inspect(ctx context.Context, id string) (workload.Instance, error) {
	c, err := d.inspect(ctx, id)
	if err != nil {
		return workload.Instance{}, err
	}
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return workload.Instance{}, err
	}
	instance := instanceOf(c)
	instance.Warnings = append(instance.Warnings, d.cache.warningsOf(c.ID)...)
	if instance.State != workload.Running {
		return instance, nil
	}
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		if f.podman && healthCheckOverdue(c, time.Now()) {
			d.healthChecks.start(engine, c.ID)
		}
		if !f.podman && instance.Restarts > 0 {
			instance.Exit = lastExit(ctx, engine, c.ID, c.State)
		}
		return nil
	})
	return instance, err
}

// listOwnContainers returns the agent's containers for an app, or for all apps.
func (d *Driver) listOwnContainers(ctx context.Context, app string) ([]container.Summary, error) {
	all, err := d.listContainers(ctx, d.namespace.filter(app))
	return slices.DeleteFunc(all, func(c container.Summary) bool {
		return !d.namespace.ownsContainer(app, c.Labels, c.ImageID)
	}), err
}

// listContainers lists containers regardless of their owner and state.
func (d *Driver) listContainers(ctx context.Context, filters client.Filters) ([]container.Summary, error) {
	resp, err := request(ctx, d, (*client.Client).ContainerList,
		client.ContainerListOptions{All: true, Filters: filters})
	return resp.Items, err
}

// inspect inspects one of the agent's containers. It returns [NotFound] if the
// container is dead or has another owner.
func (d *Driver) inspect(ctx context.Context, id string) (container.InspectResponse, error) {
	c, err := d.inspectAny(ctx, id)
	if err == nil && (isDead(c.State.Status) || !d.namespace.ownsContainer("", c.Config.Labels, c.Image)) {
		err = errorf(NotFound, "container %.12s is being removed or does not belong to this agent", id)
	}
	return c, err
}

// inspectAny inspects a container regardless of its owner and state.
func (d *Driver) inspectAny(ctx context.Context, id string) (container.InspectResponse, error) {
	resp, err := requestFor(ctx, d, (*client.Client).ContainerInspect, id, client.ContainerInspectOptions{})
	c := resp.Container
	if err == nil && (c.State == nil || c.Config == nil || c.HostConfig == nil) {
		err = errorf(Refused, "inspect container %.12s: incomplete response from Docker", id)
	}
	c.Name = strings.TrimPrefix(c.Name, "/")
	c.NetworkSettings = cmp.Or(c.NetworkSettings, &container.NetworkSettings{})
	return c, err
}

func isActive(s container.ContainerState) bool {
	return s == container.StateRunning || s == container.StatePaused || s == container.StateRestarting
}

func isDead(s container.ContainerState) bool {
	return s == container.StateDead || s == container.StateRemoving
}

func instanceOf(c container.InspectResponse) workload.Instance {
	m := metadataOf(c.Config.Labels)
	instance := workload.Instance{
		Identity: identityOf(c.Config.Labels), ID: c.ID, Name: c.Name, Runtime: api.RuntimeDocker,
		ImageID: c.Config.Labels[labelImage], Ports: m.Ports, Warnings: m.Warnings,
		State: workload.Exited, Restarts: c.RestartCount, StartedAt: parseTime(c.State.StartedAt),
		Error: c.State.Error, PID: c.State.Pid, MemLimitBytes: c.HostConfig.Memory,
	}
	switch {
	case c.State.Restarting:
		instance.State = workload.Restarting
	case c.State.Running || c.State.Paused:
		instance.State = workload.Running
		instance.Health, instance.HealthOutput = healthOf(c)
	case instance.StartedAt.IsZero():
		instance.State = workload.Created
	}
	if at := parseTime(c.State.FinishedAt); instance.State != workload.Running && !at.IsZero() {
		instance.Exit = &workload.Exit{Code: c.State.ExitCode, OOM: c.State.OOMKilled, At: at}
	}
	return instance
}

// lastExit finds a restarted container's previous exit in the engine's event
// log, because a restart resets the exit code. It returns nil if the events are
// no longer available.
func lastExit(ctx context.Context, engine *client.Client, id string, state *container.State) (last *workload.Exit) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	finishedAt := parseTime(state.FinishedAt)
	events := engine.Events(ctx, client.EventsListOptions{
		Since:   finishedAt.Add(-time.Second).Format(time.RFC3339Nano),
		Until:   state.StartedAt,
		Filters: client.Filters{}.Add("container", id).Add("event", "die", "oom"),
	})
	oom := false
	for {
		select {
		case e := <-events.Messages:
			if e.Action == "oom" {
				oom = true
				continue
			}
			if code, err := strconv.Atoi(e.Actor.Attributes["exitCode"]); err == nil {
				last = &workload.Exit{Code: code, OOM: oom, At: finishedAt}
			}
		case <-events.Err:
			return last
		}
	}
}

// parseTime parses an engine timestamp. It returns the zero time if the
// timestamp is unset or invalid.
func parseTime(text string) time.Time {
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return time.Time{}
	}
	return at
}
