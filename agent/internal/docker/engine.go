package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// featuresTTL is how long the engine's features are cached. It limits how long an
// engine upgrade goes unnoticed if the upgrade does not change the boot ID (see
// readBootID), as with live restore or socket activation.
const featuresTTL = 15 * time.Minute

// features holds the properties of an engine that change only when it restarts.
type features struct {
	detectedAt          time.Time
	version, apiVersion string
	platform            ocispec.Platform
	podman              bool
	desktop             bool     // Docker Desktop
	storageDirs         []string // where the engine may store images, if it is on the agent's machine
	routable            bool     // the agent can connect directly to container IP addresses
	pidsLimit           bool     // the pids cgroup controller is available
	customPools         bool     // default-address-pools is set
	logDriver           string   // the default log driver
	logsProbed          bool     // whether logsRotate is known
	logsRotate          bool     // the default log options include max-size
}

// API versions that introduced settings.
const (
	apiEngine23 = "1.42"
	apiEngine25 = "1.44"
	apiEngine26 = "1.45"

	apiInspectPlatform = "1.49" // Engine 28.1
)

func (f features) supports(apiVersion string) bool {
	return !versions.LessThan(f.apiVersion, apiVersion)
}

// check returns [Unsupported] if the engine would ignore a setting that the service
// depends on. It returns a warning for each ignored setting that is not essential.
func (f features) check(s api.Service) (warnings []string, err error) {
	requires := func(setting string, version int) string {
		return fmt.Sprintf("%s requires Docker Engine %d, but this node's engine is version %s",
			setting, version, f.version)
	}
	const remedy = ": upgrade the engine or remove the setting"
	for _, m := range s.Mounts {
		if m.Subpath != "" && !f.supports(apiEngine26) {
			return nil, &Error{Unsupported, requires("volume.subpath", 26) + remedy}
		}
	}
	for _, a := range s.Networks {
		if a.MACAddress != "" && !f.supports(apiEngine25) && !f.podman {
			return nil, &Error{Unsupported, requires("mac_address", 25) + remedy}
		}
	}
	if f.podman && len(s.Container.DeviceRequests) > 0 {
		return nil, errorf(Unsupported,
			"device reservations are not supported on Podman: list the device under devices")
	}
	if s.HealthCheck != nil && s.HealthCheck.StartIntervalMS != 0 && !f.supports(apiEngine25) {
		warnings = append(warnings, requires("healthcheck.start_interval", 25)+": using interval instead")
	}
	return warnings, nil
}

// Info returns the engine's version, health and boot ID.
func (d *Driver) Info(ctx context.Context) (workload.Info, error) {
	info, err := d.readInfo(ctx)
	if err != nil {
		health := api.RuntimeHealth{Reason: string(Unresponsive), Message: err.Error()}
		if e, ok := errors.AsType[*Error](err); ok {
			health.Reason = string(Refused)
			if errors.Is(e, workload.ErrUnavailable) {
				health.Reason = string(e.Reason)
			}
		}
		return workload.Info{Health: health}, err
	}
	info.Health.Available = true
	return info, nil
}

// readInfo is called often, so it pings the engine and uses the cached version.
func (d *Driver) readInfo(ctx context.Context) (info workload.Info, err error) {
	err = d.call(ctx, connectTimeout, func(ctx context.Context, engine *client.Client) error {
		_, err := engine.Ping(ctx, client.PingOptions{})
		return err
	})
	if err != nil {
		return info, err
	}
	if info.BootID, err = d.readBootID(ctx); err != nil {
		return info, err
	}
	d.setBootID(info.BootID)
	f, err := d.detectFeatures(ctx)
	info.Version = trimVersion(f.version)
	return info, err
}

// setBootID discards the client and the features after a restart, because the
// engine may have been upgraded or reconfigured.
func (d *Driver) setBootID(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bootID != "" && d.bootID != id && d.engine != nil {
		_ = d.engine.Close()
		d.engine, d.features = nil, nil
	}
	d.bootID = id
}

// readBootID combines the kernel's boot ID with the ID of the default bridge
// network. Docker recreates that network on every start, unless live restore
// kept the containers running. For Podman, and for Docker without a bridge, the
// creation time of the API socket takes the place of the network ID.
func (d *Driver) readBootID(ctx context.Context) (string, error) {
	kernel, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // Linux only
	id := strings.TrimSpace(string(kernel)) + "/"
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return id, err
	}
	if !f.podman {
		bridge, err := requestFor(ctx, d, (*client.Client).NetworkInspect, "bridge", client.NetworkInspectOptions{})
		if !errors.Is(err, NotFound) {
			return id + bridge.Network.ID, err
		}
	}
	if socket, err := os.Stat(d.hostURL.Host); err == nil {
		id += strconv.FormatInt(socket.ModTime().UnixNano(), 10)
	}
	return id, nil
}

// detectFeatures returns the engine's features, which are cached until it restarts or
// featuresTTL has passed.
//
// Podman searches the package database to report its version. That takes about
// a second of CPU time and continues after the client disconnects, so retries
// would pile up on a slow node. Callers therefore share one request, which runs
// for up to requestTimeout even if they stop waiting.
func (d *Driver) detectFeatures(ctx context.Context) (features, error) {
	if f, ok := d.cachedFeatures(); ok {
		return f, nil
	}
	load := func() (any, error) { return d.loadFeatures(context.WithoutCancel(ctx)) }
	select {
	case result := <-d.detection.DoChan("", load):
		f, _ := result.Val.(features)
		return f, result.Err
	case <-ctx.Done():
		return features{}, d.translateError(ctx, ctx.Err())
	}
}

// loadFeatures returns the cached features, or requests and caches them.
func (d *Driver) loadFeatures(ctx context.Context) (f features, err error) {
	if f, ok := d.cachedFeatures(); ok { // another request has just finished
		return f, nil
	}
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		v, err := engine.ServerVersion(ctx, client.ServerVersionOptions{})
		if err != nil {
			return err
		}
		resp, err := engine.Info(ctx, client.InfoOptions{})
		info := resp.Info
		desktop := strings.Contains(info.OperatingSystem, "Docker Desktop")
		f = features{
			detectedAt: time.Now(), version: v.Version, apiVersion: engine.ClientVersion(),
			platform: ocispec.Platform{OS: v.Os, Architecture: v.Arch},
			podman: slices.ContainsFunc(v.Components, func(c system.ComponentVersion) bool {
				return strings.HasPrefix(c.Name, "Podman")
			}),
			desktop: desktop,
			routable: !desktop && !slices.Contains(info.SecurityOptions, "name=rootless") &&
				d.engineHost() == loopback,
			pidsLimit: info.PidsLimit, customPools: len(info.DefaultAddressPools) > 0, logDriver: info.LoggingDriver,
		}
		if !desktop && d.hostURL.Scheme == "unix" {
			f.storageDirs = storageDirs(info)
		}
		return err
	})
	if err == nil {
		d.setFeatures(f)
	}
	return f, err
}

func (d *Driver) cachedFeatures() (f features, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.features == nil {
		return f, false
	}
	return *d.features, time.Since(d.features.detectedAt) < featuresTTL
}

func (d *Driver) setFeatures(f features) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.features = &f
}

// detectWithLogRotation is like detectFeatures but also fills in logsRotate. That
// requires creating a temporary container from imageID, which can be any local
// image.
func (d *Driver) detectWithLogRotation(
	ctx context.Context, imageID string, platform *ocispec.Platform,
) (features, error) {
	if err := d.setupLock.Acquire(ctx, 1); err != nil {
		return features{}, err
	}
	defer d.setupLock.Release(1)
	f, err := d.detectFeatures(ctx)
	if err != nil || f.logsProbed || f.logDriver != jsonFileDriver {
		return f, err
	}
	if f.logsRotate, err = d.rotatesLogs(ctx, imageID, platform); err != nil {
		return f, fmt.Errorf("read the engine's log options: %w", err)
	}
	f.logsProbed = true
	d.setFeatures(f)
	return f, nil
}

// rotatesLogs reports whether the engine limits log size by default. The API
// reveals the default options only by applying them to a container, so rotatesLogs
// creates a temporary container. It then removes that container and any that a crash
// left behind.
func (d *Driver) rotatesLogs(ctx context.Context, imageID string, platform *ocispec.Platform) (bool, error) {
	created, err := request(ctx, d, (*client.Client).ContainerCreate, client.ContainerCreateOptions{
		Name: d.namespace.name + ".probe." + rand.Text(), Platform: platform,
		Config: &container.Config{
			Image: imageID, Cmd: []string{"never-started"}, Labels: map[string]string{labelProbe: d.namespace.name},
		},
		HostConfig: &container.HostConfig{NetworkMode: "none"},
	})
	if err != nil {
		return false, err
	}
	probe, err := d.inspectAny(ctx, created.ID)
	if err != nil {
		return false, err
	}
	probes, err := d.listContainers(ctx, client.Filters{}.Add("label", labelProbe+"="+d.namespace.name).
		Add("name", d.namespace.name+`\.probe\.`))
	for _, c := range probes {
		// If this fails, the next probe tries again.
		_, _ = requestFor(ctx, d, (*client.Client).ContainerRemove, c.ID,
			client.ContainerRemoveOptions{RemoveVolumes: true})
	}
	return probe.HostConfig.LogConfig.Config["max-size"] != "", err
}

// Validate checks that the engine supports the spec's settings and that its
// container names, networks and volumes are usable. It changes nothing.
func (d *Driver) Validate(ctx context.Context, app string, spec api.AppSpec) error {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return err
	}
	networks, err := d.listNetworks(ctx)
	if err != nil {
		return err
	}
	for _, name := range spec.ServiceNames() {
		instance := workload.InstanceSpec{
			Identity: workload.Identity{App: app, Service: name, Replica: 1},
			Config:   spec.Services[name], Volumes: spec.Volumes, Networks: spec.Networks,
		}
		if err := d.validateInstance(ctx, f, networks, instance); err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}
	}
	return nil
}

func (d *Driver) validateInstance(
	ctx context.Context, f features, networks []network.Summary, spec workload.InstanceSpec,
) error {
	// Uploaded files do not have a path on the node yet.
	spec.Config.Mounts = slices.DeleteFunc(slices.Clone(spec.Config.Mounts), func(m api.Mount) bool {
		return m.Type == api.MountFile || m.Type == api.MountConfig || m.Type == api.MountSecret
	})
	p, err := translate(d.namespace, f, spec, nil)
	if err != nil {
		return err
	}
	for _, v := range p.volumes {
		if _, err := d.checkVolume(ctx, spec.App, v); err != nil {
			return err
		}
	}
	for _, a := range p.metadata.Networks {
		if _, err := a.find(d.namespace, spec.App, networks); err != nil {
			return err
		}
	}
	if name := p.metadata.Name; name != "" {
		_, err = d.nameHolder(ctx, spec.App, name)
	}
	return err
}
