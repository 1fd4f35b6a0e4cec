package docker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// jsonFileDriver is Docker's default log driver, which has no size limit
// unless one is configured.
const jsonFileDriver = "json-file"

// A containerPlan holds the options, volumes and metadata of a container to create.
type containerPlan struct {
	options  client.ContainerCreateOptions
	volumes  []volumePlan
	metadata metadata
}

// translate converts an instance to the configuration that Docker Compose would
// use, with three deliberate differences: there is a default pids limit, logs
// are rotated, and the restart policy "always" is replaced by "unless-stopped".
// imageVolumes lists the paths of the image's VOLUME instructions.
//
// Errors name the setting but not its value, which may be confidential.
func translate(ns namespace, f features, spec workload.InstanceSpec, imageVolumes []string) (*containerPlan, error) {
	s := spec.Config
	warnings, err := f.check(s)
	if err != nil {
		return nil, err
	}
	config, host := containerConfig(f, s), hostConfig(f, s)
	p := &containerPlan{
		options: client.ContainerCreateOptions{
			Name: ns.containerName(spec.Identity), Config: config, HostConfig: host,
			Platform: parsePlatform(s.Platform),
		},
		metadata: metadata{Name: s.Container.Name, Restart: host.RestartPolicy, Ports: s.Ports, Warnings: warnings},
	}
	if err := cmp.Or(p.addPorts(s), p.addNetworks(ns, spec), p.addMounts(ns, spec, imageVolumes)); err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(p.metadata)
	if err != nil {
		return nil, fmt.Errorf("encode container metadata: %w", err)
	}
	config.Labels = ns.labels(spec.App, s.Container.Labels, map[string]string{
		labelService: spec.Service, labelReplica: strconv.Itoa(spec.Replica), labelConfigHash: spec.ConfigHash,
		labelAppID: spec.AppID, labelDeployment: spec.DeploymentID,
		labelRevision: strconv.FormatInt(spec.Revision, 10),
		labelImage:    spec.ImageID, labelMetadata: string(encoded),
	})
	return p, nil
}

func containerConfig(f features, s api.Service) *container.Config {
	o := s.Container
	config := &container.Config{
		Image: s.Image, Entrypoint: s.Entrypoint, Cmd: s.Command,
		Hostname: o.Hostname, Domainname: o.Domainname, User: o.User, WorkingDir: o.WorkingDir,
		Tty: o.TTY, OpenStdin: o.StdinOpen, AttachStdout: true, AttachStderr: true,
		StopSignal: s.StopSignal, StopTimeout: s.StopGracePeriodS,
	}
	for _, name := range slices.Sorted(maps.Keys(s.Env)) {
		config.Env = append(config.Env, name+"="+s.Env[name])
	}
	if h := s.HealthCheck; h != nil {
		config.Healthcheck = &container.HealthConfig{
			Test: h.Test, Retries: h.Retries,
			Interval:    time.Duration(h.IntervalMS) * time.Millisecond,
			Timeout:     time.Duration(h.TimeoutMS) * time.Millisecond,
			StartPeriod: time.Duration(h.StartPeriodMS) * time.Millisecond,
		}
		if f.podman {
			config.Healthcheck.Test = podmanHealthTest(h.Test)
		}
		if f.supports(apiEngine25) {
			config.Healthcheck.StartInterval = time.Duration(h.StartIntervalMS) * time.Millisecond
		}
	}
	return config
}

func hostConfig(f features, s api.Service) *container.HostConfig {
	o := s.Container
	host := &container.HostConfig{
		RestartPolicy: restartPolicy(s), LogConfig: logConfig(f, o.Logging), Resources: resources(f, s),
		NetworkMode: container.NetworkMode(o.NetworkMode), PidMode: container.PidMode(o.PID),
		IpcMode: container.IpcMode(o.IPC), UTSMode: container.UTSMode(o.UTS),
		CgroupnsMode: container.CgroupnsMode(o.Cgroup), UsernsMode: container.UsernsMode(o.UsernsMode),
		DNSSearch: o.DNSSearch, DNSOptions: o.DNSOpt, ExtraHosts: o.ExtraHosts,
		Privileged: o.Privileged, CapAdd: o.CapAdd, CapDrop: o.CapDrop, GroupAdd: o.GroupAdd,
		ReadonlyRootfs: o.ReadOnly, Tmpfs: o.Tmpfs, ShmSize: o.ShmSizeBytes,
		Init: o.Init, Sysctls: o.Sysctls, OomScoreAdj: o.OOMScoreAdj, Runtime: o.Runtime,
	}
	for _, option := range o.SecurityOpt {
		if option == "systempaths=unconfined" || option == "systempaths:unconfined" {
			// The Docker CLI translates this option itself, and the engine rejects it.
			host.MaskedPaths, host.ReadonlyPaths = []string{}, []string{}
		} else {
			host.SecurityOpt = append(host.SecurityOpt, option)
		}
	}
	return host
}

func restartPolicy(s api.Service) container.RestartPolicy {
	switch s.Restart {
	case api.RestartAlways:
		return container.RestartPolicy{Name: container.RestartPolicyUnlessStopped}
	case api.RestartOnFailure:
		return container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: s.MaxRestarts}
	default:
		return container.RestartPolicy{Name: container.RestartPolicyMode(s.Restart)}
	}
}

func logConfig(f features, logging *api.Logging) (config container.LogConfig) {
	if logging != nil {
		config = container.LogConfig{Type: logging.Driver, Config: logging.Options}
	}
	if cmp.Or(config.Type, f.logDriver) != jsonFileDriver || f.logsRotate || config.Config["max-size"] != "" {
		return config
	}
	options := map[string]string{"max-size": "10m", "max-file": "3"}
	maps.Copy(options, config.Config)
	return container.LogConfig{Type: jsonFileDriver, Config: options}
}

func resources(f features, s api.Service) container.Resources {
	limits, o := s.Resources, s.Container
	r := container.Resources{
		NanoCPUs: int64(math.Round(limits.CPUCores * 1e9)), CPUShares: limits.CPUShares, CpusetCpus: limits.CPUSet,
		Memory: limits.MemBytes, MemoryReservation: limits.MemReservationBytes, MemorySwap: limits.MemSwapBytes,
		DeviceCgroupRules: o.DeviceCgroupRules,
	}
	if limits.Pids != 0 || f.pidsLimit {
		r.PidsLimit = new(cmp.Or(limits.Pids, api.DefaultPidsLimit))
	}
	for _, name := range slices.Sorted(maps.Keys(o.Ulimits)) {
		limit := o.Ulimits[name]
		r.Ulimits = append(r.Ulimits, &container.Ulimit{Name: name, Soft: limit.Soft, Hard: limit.Hard})
	}
	for _, req := range o.DeviceRequests {
		r.DeviceRequests = append(r.DeviceRequests, container.DeviceRequest{
			Driver: req.Driver, Count: req.Count, DeviceIDs: req.DeviceIDs,
			Capabilities: [][]string{req.Capabilities}, Options: req.Options,
		})
	}
	var cdiNames []string // such as nvidia.com/gpu=all
	for _, device := range o.Devices {
		if !f.podman && !path.IsAbs(device.Source) && strings.Contains(device.Source, "=") {
			cdiNames = append(cdiNames, device.Source)
			continue
		}
		r.Devices = append(r.Devices, container.DeviceMapping{
			PathOnHost: device.Source, PathInContainer: cmp.Or(device.Target, device.Source),
			CgroupPermissions: cmp.Or(device.Permissions, "rwm"),
		})
	}
	if len(cdiNames) > 0 {
		r.DeviceRequests = append(r.DeviceRequests, container.DeviceRequest{Driver: "cdi", DeviceIDs: cdiNames})
	}
	return r
}

func (p *containerPlan) addPorts(s api.Service) (err error) {
	exposed, bindings := network.PortSet{}, network.PortMap{}
	for _, text := range s.Container.Expose {
		for port := range parseSetting(&err, "expose", text, network.ParsePortRange).All() {
			exposed[port] = struct{}{}
		}
	}
	for _, port := range s.Ports {
		target := parseSetting(&err, "ports",
			fmt.Sprintf("%d/%s", port.Target, cmp.Or(port.Protocol, "tcp")), network.ParsePort)
		exposed[target] = struct{}{}
		bindings[target] = append(bindings[target], network.PortBinding{
			HostIP: parseSetting(&err, "host_ip", port.HostIP, netip.ParseAddr), HostPort: strconv.Itoa(port.Published),
		})
	}
	p.options.Config.ExposedPorts, p.options.HostConfig.PortBindings = exposed, bindings
	return err
}

// addNetworks puts only the primary network in the create request, because
// engines before 25 accept no more. The others are connected afterward.
func (p *containerPlan) addNetworks(ns namespace, spec workload.InstanceSpec) (err error) {
	host, joined := p.options.HostConfig, spec.Config.Attachments()
	for _, server := range spec.Config.Container.DNS {
		host.DNS = append(host.DNS, parseSetting(&err, "dns", server, netip.ParseAddr))
	}
	keys := slices.SortedFunc(maps.Keys(joined), func(a, b string) int {
		return cmp.Or(cmp.Compare(joined[b].Priority, joined[a].Priority), cmp.Compare(a, b))
	})
	for i, key := range keys {
		a := attachment{Name: spec.Networks[key].Name, Network: spec.Networks[key], Endpoint: joined[key]}
		if a.Network.External {
			a.Name = cmp.Or(a.Name, key)
		}
		a.Name = cmp.Or(a.Name, ns.resourceName(spec.App, key))
		a.Endpoint.Aliases = append([]string{cmp.Or(p.metadata.Name, p.options.Name), spec.Service},
			a.Endpoint.Aliases...)
		p.metadata.Networks = append(p.metadata.Networks, a)

		endpoint, endpointErr := a.endpointSettings()
		_, networkErr := a.createOptions(ns, spec.App)
		err = cmp.Or(err, endpointErr, networkErr)
		if i == 0 {
			host.NetworkMode = container.NetworkMode(a.Name)
			p.options.NetworkingConfig = &network.NetworkingConfig{
				EndpointsConfig: map[string]*network.EndpointSettings{a.Name: endpoint},
			}
		}
	}
	for _, id := range spec.DatabaseIDs {
		// Join the database's network without DNS aliases, so that apps that share a
		// database cannot resolve each other's service names.
		p.metadata.Networks = append(p.metadata.Networks, attachment{
			Name:    namespace{name: DatabaseNamespace(ns.name)}.resourceName(id, api.DefaultNetwork),
			Network: api.NetworkSpec{External: true},
		})
	}
	return err
}

func (p *containerPlan) addMounts(ns namespace, spec workload.InstanceSpec, imageVolumes []string) error {
	host := p.options.HostConfig
	for _, target := range imageVolumes {
		// The path becomes part of a volume key, which the server validates when the
		// agent reports its volumes.
		if len(target) > 1024 || strings.ContainsFunc(target, unicode.IsControl) {
			return errorf(Refused, "VOLUME %.100q is too long or has control characters: fix the image", target)
		}
	}
	for _, m := range withImageVolumes(spec.Config, imageVolumes) {
		out := mount.Mount{Type: mount.Type(m.Type), Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly}
		switch {
		case m.Type == api.MountVolume:
			v := planVolume(ns, spec, m)
			p.volumes, out.Source = append(p.volumes, v), v.name
			out.VolumeOptions = &mount.VolumeOptions{NoCopy: m.NoCopy, Subpath: m.Subpath}
		case m.Type == api.MountTmpfs:
			if m.SizeBytes != 0 || m.Mode != nil {
				out.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: m.SizeBytes}
			}
			if m.Mode != nil {
				out.TmpfsOptions.Mode = os.FileMode(*m.Mode)
			}
		case m.Type != api.MountBind:
			return errorf(Refused, "%s mount at %s was not resolved to a path", m.Type, m.Target)
		case m.CreateHostPath || m.SELinux != "":
			// Only the colon-separated syntax has these options on every engine.
			if strings.Contains(m.Source+m.Target, ":") {
				return errorf(Refused,
					"mount at %s: create_host_path and selinux require paths without a colon", m.Target)
			}
			host.Binds = append(host.Binds, bindString(m))
			continue
		case m.Propagation != "":
			out.BindOptions = &mount.BindOptions{Propagation: mount.Propagation(m.Propagation)}
		}
		host.Mounts = append(host.Mounts, out)
	}
	return nil
}

// withImageVolumes returns the service's mounts plus an anonymous volume for
// each of the image's volumes that they do not replace.
func withImageVolumes(s api.Service, imageVolumes []string) []api.Mount {
	mounts, mounted := slices.Clone(s.Mounts), map[string]bool{}
	for _, m := range mounts {
		mounted[path.Clean(m.Target)] = true
	}
	for target := range s.Container.Tmpfs {
		mounted[path.Clean(target)] = true
	}
	for _, target := range imageVolumes {
		if target = path.Join("/", target); !mounted[target] {
			mounted[target] = true
			mounts = append(mounts, api.Mount{Type: api.MountVolume, Target: target})
		}
	}
	return mounts
}

func bindString(m api.Mount) string {
	options := []string{"rw", m.SELinux, m.Propagation}
	if m.ReadOnly {
		options[0] = "ro"
	}
	options = slices.DeleteFunc(options, func(option string) bool { return option == "" })
	return m.Source + ":" + m.Target + ":" + strings.Join(options, ",")
}

// parseSetting parses text, the value of the named setting. If text is neither empty
// nor valid, it stores an error in *failure.
func parseSetting[T any](failure *error, setting, text string, parser func(string) (T, error)) T {
	value, err := parser(text)
	if err != nil && text != "" {
		*failure = errorf(Refused, "invalid value for %s", setting)
	}
	return value
}
