package docker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// Spec describes a container to create. Every container gets size-limited log
// files and the no-new-privileges option.
type Spec struct {
	Name        string
	Image       string
	Command     []string // overrides the image's CMD
	Env         []string // NAME=value
	Labels      map[string]string
	Port        int    // container TCP port, or 0 for none
	Publish     string // host ADDR:PORT mapped to Port
	NanoCPUs    int64  // 0 for no limit
	MemBytes    int64  // 0 for no limit
	StopTimeout time.Duration
}

// RestartPolicy is a Docker restart policy.
type RestartPolicy string

// Restart policies.
const (
	Never         RestartPolicy = "no"
	OnFailure     RestartPolicy = "on-failure" // at most five times in a row
	UnlessStopped RestartPolicy = "unless-stopped"
)

// Container is a container's configuration and state as reported by the engine.
type Container struct {
	ID         string
	Name       string
	Image      string // image ID
	Labels     map[string]string
	State      State
	Restart    RestartPolicy
	Restarts   int       // automatic restarts since the last explicit start
	StartedAt  time.Time // zero if never started
	Exit       *Exit     // most recent exit; nil if none or unknown
	StartError string    // why the engine could not start it
	Unhealthy  bool      // the image's health check is failing
	MemLimit   int64     // bytes, 0 for none
}

// State is a container's lifecycle state.
type State string

// Container states. A paused container counts as Running.
const (
	Created    State = "created" // never started
	Running    State = "running"
	Restarting State = "restarting" // exited; the engine will start it again
	Exited     State = "exited"
)

// Exit describes how a container's main process exited.
type Exit struct {
	Code int
	OOM  bool // killed for exceeding its memory limit
	At   time.Time
}

// Create creates a stopped container with the restart policy [Never]. It
// returns [NameInUse] if the name is taken.
func (d *Driver) Create(ctx context.Context, s Spec) (id string, err error) {
	seconds := int(s.StopTimeout.Seconds())
	config := &container.Config{
		Image: s.Image, Cmd: s.Command, Env: s.Env, Labels: s.Labels, StopTimeout: &seconds,
	}
	host := &container.HostConfig{
		LogConfig: container.LogConfig{
			Type: "json-file", Config: map[string]string{"max-size": "10m", "max-file": "3"},
		},
		RestartPolicy: policy(Never),
		SecurityOpt:   []string{"no-new-privileges"},
		Resources:     container.Resources{NanoCPUs: s.NanoCPUs, Memory: s.MemBytes},
	}
	if s.Port != 0 {
		config.ExposedPorts, host.PortBindings, err = portBindings(s.Port, s.Publish)
		if err != nil {
			return "", err
		}
	}
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		resp, err := engine.ContainerCreate(ctx, client.ContainerCreateOptions{
			Name: s.Name, Config: config, HostConfig: host,
		})
		id = resp.ID
		return err
	})
	return id, err
}

func portBindings(port int, publish string) (network.PortSet, network.PortMap, error) {
	containerPort, ok := network.PortFrom(uint16(port), network.TCP)
	addr, err := netip.ParseAddrPort(publish)
	if err != nil || !ok {
		return nil, nil, fmt.Errorf("cannot publish port %d on %q: expected ADDR:PORT", port, publish)
	}
	binding := network.PortBinding{HostIP: addr.Addr(), HostPort: strconv.Itoa(int(addr.Port()))}
	return network.PortSet{containerPort: {}}, network.PortMap{containerPort: {binding}}, nil
}

func policy(r RestartPolicy) container.RestartPolicy {
	p := container.RestartPolicy{Name: container.RestartPolicyMode(r)}
	if r == OnFailure {
		p.MaximumRetryCount = 5
	}
	return p
}

// SetRestartPolicy changes the restart policy of a container, which may be running.
func (d *Driver) SetRestartPolicy(ctx context.Context, id string, r RestartPolicy) error {
	return d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		p := policy(r)
		_, err := engine.ContainerUpdate(ctx, id, client.ContainerUpdateOptions{RestartPolicy: &p})
		return err
	})
}

// Start starts a container. It does nothing if the container is running.
func (d *Driver) Start(ctx context.Context, id string) error {
	return d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		_, err := engine.ContainerStart(ctx, id, client.ContainerStartOptions{})
		return err
	})
}

// Stop signals a container to exit and kills it after grace. It does nothing if
// the container is not running.
func (d *Driver) Stop(ctx context.Context, id string, grace time.Duration) error {
	return d.call(ctx, grace+requestTimeout, func(ctx context.Context, engine *client.Client) error {
		seconds := int(grace.Seconds())
		_, err := engine.ContainerStop(ctx, id, client.ContainerStopOptions{Timeout: &seconds})
		return err
	})
}

// Remove deletes a container, killing it first if it is running. The
// container's volumes, including anonymous ones, are retained. Removing a
// container that does not exist is not an error.
func (d *Driver) Remove(ctx context.Context, id string) error {
	err := d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		_, err := engine.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true})
		return err
	})
	if errors.Is(err, NotFound) || err != nil && strings.Contains(err.Error(), "is already in progress") {
		return nil
	}
	return err
}

// List returns the containers, running or not, that have all the given labels.
func (d *Driver) List(ctx context.Context, labels map[string]string) (found []Container, err error) {
	filters := client.Filters{}
	for name, value := range labels {
		filters.Add("label", name+"="+value)
	}
	var ids []string
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		list, err := engine.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters})
		for _, c := range list.Items {
			ids = append(ids, c.ID)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		c, err := d.Inspect(ctx, id)
		if errors.Is(err, NotFound) {
			continue // removed since it was listed
		}
		if err != nil {
			return nil, err
		}
		found = append(found, c)
	}
	return found, nil
}

// Inspect returns the container with the given ID or name, or [NotFound].
func (d *Driver) Inspect(ctx context.Context, id string) (c Container, err error) {
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		resp, err := engine.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err != nil {
			return err
		}
		if c, err = fromInspect(resp.Container); err != nil {
			return err
		}
		if c.State == Running && c.Restarts > 0 {
			c.Exit = lastExit(ctx, engine, c.ID, resp.Container.State)
		}
		return nil
	})
	return c, err
}

func fromInspect(resp container.InspectResponse) (Container, error) {
	if resp.State == nil || resp.Config == nil || resp.HostConfig == nil {
		return Container{}, fmt.Errorf("inspect container %s: incomplete response from Docker", resp.ID)
	}
	c := Container{
		ID: resp.ID, Name: strings.TrimPrefix(resp.Name, "/"), Image: resp.Image, Labels: resp.Config.Labels,
		State: Exited, Restart: RestartPolicy(resp.HostConfig.RestartPolicy.Name), Restarts: resp.RestartCount,
		StartedAt: parseTime(resp.State.StartedAt), StartError: resp.State.Error, MemLimit: resp.HostConfig.Memory,
	}
	switch {
	case resp.State.Restarting:
		c.State = Restarting
	case resp.State.Running:
		c.State = Running
	case c.StartedAt.IsZero():
		c.State = Created
	}
	if finishedAt := parseTime(resp.State.FinishedAt); c.State != Running && !finishedAt.IsZero() {
		c.Exit = &Exit{Code: resp.State.ExitCode, OOM: resp.State.OOMKilled, At: finishedAt}
	}
	c.Unhealthy = resp.State.Health != nil && resp.State.Health.Status == container.Unhealthy
	return c, nil
}

// lastExit finds a restarted container's previous exit in the engine's event
// log, because a restart resets the exit code. It returns nil if the events are
// no longer available.
func lastExit(ctx context.Context, engine *client.Client, id string, state *container.State) (last *Exit) {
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
				last = &Exit{Code: code, OOM: oom, At: finishedAt}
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
