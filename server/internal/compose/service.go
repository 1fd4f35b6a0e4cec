package compose

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

func (c *converter) convertServices(services map[string]any) {
	configs := types.Services{}
	for name, raw := range services {
		at := "services." + name
		s := types.ServiceConfig{Name: name}
		var ext serviceExtension
		c.decode(at, raw, &s)
		c.decode(joinKey(at, extensionKey), asMap(raw)[extensionKey], &ext)
		if c.allowsLocalFiles() {
			s = c.readServiceFiles(at, s)
		}
		configs[name], c.spec.Services[name] = s, c.service(at, s, ext)
	}
	c.shareBuilds(configs)
	aliases := map[networkAlias]string{}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		c.addLinks(configs[name], aliases)
		c.addVolumesFrom(configs[name], configs)
	}
}

// service converts one service. Here and below, at is the path of the Compose key
// to name in errors and warnings, such as "services.web".
func (c *converter) service(at string, s types.ServiceConfig, ext serviceExtension) api.Service {
	deploy := deref(s.Deploy)
	service := api.Service{
		Image:         s.Image,
		Build:         c.build(at, s, ext.Build),
		Archive:       ext.Archive.archive(),
		Platform:      s.Platform,
		PullPolicy:    c.pullPolicy(at+".pull_policy", s.PullPolicy),
		Entrypoint:    s.Entrypoint,
		Command:       s.Command,
		Env:           s.Environment.Resolve(c.env.Resolve).ToMapping(),
		NodeEnv:       ext.NodeEnv,
		Secrets:       ext.Secrets,
		Databases:     ext.Databases,
		Replicas:      cmp.Or(s.Scale, deploy.Replicas),
		Job:           ext.Job,
		DependsOn:     c.dependencies(at+".depends_on", s.DependsOn),
		Ports:         c.ports(at+".ports", s.Ports),
		Mounts:        c.mounts(at, s),
		Networks:      c.attachments(at, s),
		HealthCheck:   healthCheck(s.HealthCheck),
		Readiness:     ext.Readiness,
		MinReadyS:     int(roundUp(ext.MinReady, time.Second)),
		ReadyTimeoutS: int(roundUp(ext.ReadyTimeout, time.Second)),
		UpdateOrder:   api.UpdateOrder(deref(deploy.UpdateConfig).Order),
		StopSignal:    s.StopSignal,
		Resources:     c.resources(at, s),
		Container:     containerOptions(s),
	}
	if service.Build != nil {
		service.Image = "" // Beckon names the images that it builds.
	}
	service.Restart, service.MaxRestarts = c.restartPolicy(at, s)
	if s.StopGracePeriod != nil {
		service.StopGracePeriodS = new(int(roundUp(*s.StopGracePeriod, time.Second)))
	}
	if ext.DrainTimeout != nil {
		service.DrainTimeoutS = new(int(roundUp(*ext.DrainTimeout, time.Second)))
	}
	for _, r := range ext.Routes {
		service.Routes = append(service.Routes, api.Route(r))
	}
	if s.Scale != nil && deploy.Replicas != nil && *s.Scale != *deploy.Replicas {
		c.refuse(at+".scale", "conflicts with deploy.replicas; set only one")
	}
	// Files written for Swarm often combine start-first with a fixed port. Docker
	// Compose ignores the order, so this is only a warning.
	if service.UpdateOrder == api.StartFirst && !canOverlap(service) {
		service.UpdateOrder = ""
		c.warn(at+".deploy.update_config.order",
			"ignored: two instances cannot share a fixed port, container name or address")
	}
	return service
}

// canOverlap reports whether an old and a new instance can run at the same time.
func canOverlap(s api.Service) bool {
	for _, n := range s.Networks {
		if cmp.Or(n.IPv4Address, n.IPv6Address, n.MACAddress) != "" {
			return false
		}
	}
	return s.Container.Name == "" && !slices.ContainsFunc(s.Ports, func(p api.Port) bool {
		return p.Published != 0 && p.PublishedEnd <= p.Published
	})
}

// roundUp returns d divided by unit, rounded up.
func roundUp(d types.Duration, unit time.Duration) int64 {
	return int64(math.Ceil(float64(d) / float64(unit)))
}

func (c *converter) pullPolicy(at, policy string) api.PullPolicy {
	switch policy {
	case "", types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever:
		return api.PullPolicy(policy)
	case types.PullPolicyIfNotPresent:
		return api.PullMissing
	case types.PullPolicyBuild: // see shareBuilds
	default:
		c.warn(at, "ignored: each deploy resolves the tag")
	}
	return ""
}

func (c *converter) restartPolicy(at string, s types.ServiceConfig) (api.RestartPolicy, int) {
	if p := deref(s.Deploy).RestartPolicy; p != nil {
		switch p.Condition {
		case "on-failure":
			return api.RestartOnFailure, int(deref(p.MaxAttempts))
		case "none":
			return api.RestartNo, 0
		case "any", "":
			if p.MaxAttempts != nil {
				c.warn(at+".deploy.restart_policy.max_attempts", "ignored: applies only to on-failure")
			}
			return api.RestartAlways, 0
		}
		return api.RestartPolicy(p.Condition), 0
	}
	policy, limit, limited := strings.Cut(s.Restart, ":")
	attempts, err := strconv.Atoi(limit)
	if limited && err != nil {
		c.refuse(at+".restart", "invalid restart limit (example: on-failure:3)")
	}
	return api.RestartPolicy(policy), attempts
}

func (c *converter) ports(at string, configs []types.ServicePortConfig) (ports []api.Port) {
	number := func(text string) int {
		n, err := strconv.Atoi(text)
		if err != nil {
			c.refuse(at, "published must be a port or a range (example: 8000-8009)")
		}
		return n
	}
	for _, p := range configs {
		first, last, isRange := strings.Cut(cmp.Or(p.Published, "0"), "-")
		port := api.Port{
			Target: int(p.Target), Published: number(first),
			HostIP: p.HostIP, Protocol: strings.ToLower(p.Protocol),
		}
		if isRange {
			port.PublishedEnd = number(last)
		}
		ports = append(ports, port)
	}
	return ports
}

func (c *converter) attachments(at string, s types.ServiceConfig) map[string]api.NetworkAttachment {
	networks := map[string]api.NetworkAttachment{}
	for key, config := range s.Networks {
		n := deref(config)
		networks[key] = api.NetworkAttachment{
			Aliases: n.Aliases, IPv4Address: n.Ipv4Address, IPv6Address: n.Ipv6Address,
			MACAddress: n.MacAddress, Priority: n.Priority,
		}
	}
	if s.MacAddress != "" {
		if s.NetworkMode != "" {
			c.refuse(at+".mac_address", "cannot be combined with network_mode")
		}
		key := append(s.NetworksByPriority(), api.DefaultNetwork)[0]
		primary := networks[key]
		primary.MACAddress = cmp.Or(primary.MACAddress, s.MacAddress)
		networks[key] = primary
	}
	return networks
}

func healthCheck(h *types.HealthCheckConfig) *api.HealthCheck {
	if h == nil {
		return nil
	}
	check := &api.HealthCheck{
		Test:            h.Test,
		IntervalMS:      roundUp(deref(h.Interval), time.Millisecond),
		TimeoutMS:       roundUp(deref(h.Timeout), time.Millisecond),
		StartPeriodMS:   roundUp(deref(h.StartPeriod), time.Millisecond),
		StartIntervalMS: roundUp(deref(h.StartInterval), time.Millisecond),
		Retries:         int(deref(h.Retries)),
	}
	if h.Disable {
		check.Test = []string{"NONE"}
	}
	return check
}

func (c *converter) resources(at string, s types.ServiceConfig) api.Resources {
	const defaultCPUPeriod = 100_000 // microseconds
	deploy := deref(s.Deploy).Resources
	limits, reserved := deref(deploy.Limits), deref(deploy.Reservations)
	cpus := mergeLimit(c, at+".cpus", s.CPUS, float32(limits.NanoCPUs))
	quota := float32(max(s.CPUQuota, 0)) / float32(cmp.Or(s.CPUPeriod, defaultCPUPeriod))
	if math.IsNaN(float64(cpus)) || math.IsInf(float64(cpus), 0) {
		c.refuse(at+".cpus", "must be a finite number")
	}
	reservation := mergeLimit(c, at+".mem_reservation", s.MemReservation, reserved.MemoryBytes)
	return api.Resources{
		CPUCores:            float64(mergeLimit(c, at+".cpu_quota", quota, cpus)),
		CPUShares:           s.CPUShares,
		CPUSet:              s.CPUSet,
		MemBytes:            int64(mergeLimit(c, at+".mem_limit", s.MemLimit, limits.MemoryBytes)),
		MemReservationBytes: int64(reservation),
		MemSwapBytes:        int64(s.MemSwapLimit),
		Pids:                mergeLimit(c, at+".pids_limit", s.PidsLimit, limits.Pids),
	}
}

// mergeLimit returns a limit that can be set with two keys, which must agree.
func mergeLimit[T ~int64 | ~float32](c *converter, at string, a, b T) T {
	if a != 0 && b != 0 && a != b {
		c.refuse(at, "conflicts with another key for the same limit, such as deploy.resources")
	}
	return cmp.Or(a, b)
}

func containerOptions(s types.ServiceConfig) api.ContainerOptions {
	o := api.ContainerOptions{
		Name: s.ContainerName, Hostname: s.Hostname, Domainname: s.DomainName,
		User: s.User, GroupAdd: s.GroupAdd, WorkingDir: s.WorkingDir, Labels: s.Labels,
		Init: s.Init, ReadOnly: s.ReadOnly, TTY: s.Tty, StdinOpen: s.StdinOpen,
		ShmSizeBytes: int64(s.ShmSize), Sysctls: s.Sysctls, OOMScoreAdj: int(s.OomScoreAdj),
		Expose: s.Expose, DNS: s.DNS, DNSSearch: s.DNSSearch, DNSOpt: s.DNSOpts,
		ExtraHosts: s.ExtraHosts.AsList(":"), NetworkMode: s.NetworkMode,
		PID: s.Pid, IPC: s.Ipc, UTS: s.Uts, Cgroup: s.Cgroup, UsernsMode: s.UserNSMode,
		Privileged: s.Privileged, CapAdd: s.CapAdd, CapDrop: s.CapDrop, SecurityOpt: s.SecurityOpt,
		Runtime: s.Runtime, DeviceCgroupRules: s.DeviceCgroupRules,
		Tmpfs: map[string]string{}, Ulimits: map[string]api.Ulimit{},
	}
	for _, entry := range s.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		o.Tmpfs[containerPath("/", target)] = options
	}
	for name, u := range s.Ulimits {
		o.Ulimits[name] = api.Ulimit{
			Soft: int64(cmp.Or(u.Single, u.Soft)), Hard: int64(cmp.Or(u.Single, u.Hard)),
		}
	}
	if s.Logging != nil {
		o.Logging = &api.Logging{Driver: s.Logging.Driver, Options: s.Logging.Options}
	}
	requests := deref(deref(s.Deploy).Resources.Reservations).Devices
	for _, d := range s.Devices {
		// A Container Device Interface name looks like nvidia.com/gpu=all.
		if !strings.HasPrefix(d.Source, "/") && strings.Contains(d.Source, "=") {
			requests = append(requests, types.DeviceRequest{Driver: "cdi", IDs: []string{d.Source}})
			continue
		}
		o.Devices = append(o.Devices,
			api.Device{Source: d.Source, Target: d.Target, Permissions: d.Permissions})
	}
	for _, gpu := range s.Gpus {
		gpu.Capabilities = append(gpu.Capabilities, "gpu")
		requests = append(requests, gpu)
	}
	for _, r := range requests {
		o.DeviceRequests = append(o.DeviceRequests, api.DeviceRequest{
			Driver: r.Driver, Count: int(r.Count), DeviceIDs: r.IDs,
			Capabilities: r.Capabilities, Options: r.Options,
		})
	}
	return o
}
