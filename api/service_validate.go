package api

import (
	"math"
	"net"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

const containersOnlyMessage = "applies only to containers, not to a process"

var (
	imagePattern    = regexp.MustCompile(`^[a-zA-Z0-9\[][\w.:@/\[\]-]{0,254}$`)
	platformPattern = regexp.MustCompile(`^[\w-]{1,32}(/[\w.-]{1,32}){0,2}$`)
	signalPattern   = regexp.MustCompile(`^[a-zA-Z0-9+-]{1,16}$`)
	cpuSetPattern   = regexp.MustCompile(`^\d+(-\d+)?(,\d+(-\d+)?)*$`)
)

func (s Service) validate(v validator, spec AppSpec) {
	s.validateSource(v, spec)
	v.text("entrypoint", s.Entrypoint...)
	v.text("command", s.Command...)
	v.env("env", s.Env)
	s.validateNodeEnv(v)
	v.check(len(s.Secrets) <= 20, "secrets", "at most 20 secret sets are allowed")
	for i, name := range s.Secrets[:min(len(s.Secrets), 20)] {
		v.check(ValidName(name) && !slices.Contains(s.Secrets[:i], name),
			"secrets", "invalid or duplicate secret set name %q", Truncate(name, 40))
	}
	s.validateDatabases(v)
	s.validateLifecycle(v, spec)
	s.validateChecks(v)
	s.validateNetworking(v, spec)
	s.validateMounts(v, spec)
	s.validateOverlap(v)
	s.Resources.validate(v.at("resources"))
	s.Container.validate(v.at("container"), spec)
}

func (s Service) validateDatabases(v validator) {
	const limit = 8
	v.check(len(s.Databases) <= limit, "databases", "at most %d databases are allowed", limit)
	for i, name := range s.Databases[:min(len(s.Databases), limit)] {
		v.check(ValidName(name) && !slices.Contains(s.Databases[:i], name),
			"databases", "invalid or duplicate database name %q", Truncate(name, 40))
	}
	v.check(len(s.Databases) == 0 || s.Container.NetworkMode == "", "databases",
		"cannot be combined with network_mode, because the service must join the database's network")
	// Docker's embedded DNS server resolves a container's name and hostname for every
	// app on the database's network, before it queries any other DNS server. A name
	// with a dot could therefore hijack a domain that those apps connect to.
	for field, name := range sortedMap(map[string]string{"name": s.Container.Name, "hostname": s.Container.Hostname}) {
		v.check(len(s.Databases) == 0 || !strings.Contains(name, "."), "container."+field,
			"cannot contain a dot if the service links to a database, "+
				"because other linked apps would resolve that name to this container")
	}
}

func (s Service) validateSource(v validator, spec AppSpec) {
	v.check((s.Image == "" && s.Build == nil) != (s.Archive == nil), "image",
		"specify either an image (to run a container) or an archive (to run a process)")
	if s.Archive == nil {
		v.check(spec.Runtime() == RuntimeDocker, "image", "an app cannot mix containers and processes")
		v.check(s.Image == "" || s.Build == nil, "build", "cannot be combined with image")
		v.optionalImage("image", s.Image)
		s.Build.validate(v.at("build"), spec)
		v.check(s.Platform == "" || platformPattern.MatchString(s.Platform),
			"platform", "must be OS/ARCH[/VARIANT] (example: linux/arm64)")
		v.oneOf("pull_policy", string(s.PullPolicy), "always", "missing", "never")
		return
	}
	s.Archive.validate(v.at("archive"))
	v.check(len(s.Command) > 0 && s.Command[0] != "", "command", "required with an archive")
	v.check(len(s.Ports) <= 1, "ports", "a process can have only one port")
	for _, field := range nonEmptyFieldsExcept(s, "archive", "command", "env", "secrets", "replicas", "job",
		"depends_on", "ports", "readiness", "min_ready_s", "ready_timeout_s", "restart", "max_restarts",
		"update_order", "stop_signal", "stop_grace_period_s", "resources", "node_env", "routes", "drain_timeout_s") {
		v.check(false, field, containersOnlyMessage)
	}
	for _, field := range nonEmptyFieldsExcept(s.Resources, "cpu_cores", "mem_bytes", "pids") {
		v.check(false, "resources."+field, containersOnlyMessage)
	}
}

func (s Service) validateLifecycle(v validator, spec AppSpec) {
	v.oneOf("restart", string(s.Restart), "no", "always", "unless-stopped", "on-failure")
	v.check(!s.Job || s.Restart != RestartAlways && s.Restart != RestartUnlessStopped,
		"restart", "a job must use no or on-failure")
	v.inRange("max_restarts", s.MaxRestarts, 0, math.MaxInt32)
	v.check(s.MaxRestarts == 0 || s.Restart == RestartOnFailure, "max_restarts", "requires restart: on-failure")
	v.oneOf("update_order", string(s.UpdateOrder), "stop-first", "start-first")
	v.check(s.StopSignal == "" || signalPattern.MatchString(s.StopSignal),
		"stop_signal", "must be a signal name or number (example: SIGINT)")
	if s.DrainTimeoutS != nil {
		v.inRange("drain_timeout_s", *s.DrainTimeoutS, 0, 1800)
	}
	if s.StopGracePeriodS != nil {
		v.inRange("stop_grace_period_s", *s.StopGracePeriodS, 0, 1800)
	}
	for name, dependency := range sortedMap(s.DependsOn) {
		_, defined := spec.Services[name]
		v.check(defined, "depends_on", "service %q is not defined", Truncate(name, 70))
		v.oneOf("depends_on."+name+".condition", string(dependency.Condition),
			string(ServiceStarted), string(ServiceHealthy), string(ServiceCompleted))
	}
}

func (s Service) validateChecks(v validator) {
	v.inRange("min_ready_s", s.MinReadyS, 0, 240)
	v.inRange("ready_timeout_s", s.ReadyTimeoutS, 0, 3600)
	if h := s.HealthCheck; h != nil {
		v.text("health_check.test", h.Test...)
		v.check(len(h.Test) == 0 || h.Test[0] == "NONE" ||
			len(h.Test) > 1 && (h.Test[0] == "CMD" || h.Test[0] == "CMD-SHELL"),
			"health_check.test", "must be NONE, or CMD or CMD-SHELL followed by a command")
		const yearMS = 365 * 24 * 60 * 60 * 1000
		for _, ms := range []int64{h.IntervalMS, h.TimeoutMS, h.StartPeriodMS, h.StartIntervalMS} {
			v.check(ms >= 0 && ms <= yearMS, "health_check", "durations must be between zero and one year")
		}
		v.check(h.Retries >= 0, "health_check.retries", "must not be negative")
	}
	if r := s.Readiness; r != nil {
		v := v.at("readiness")
		v.inRange("port", r.Port, 0, 65535)
		_, err := url.ParseRequestURI(r.HTTP)
		v.check(r.HTTP == "" || r.HTTP[0] == '/' && err == nil, "http", "must be a URL path (example: /healthz)")
		v.check(!r.Disable || r.HTTP == "" && r.Port == 0, "disable", "cannot be combined with http or port")
		hasTCP := slices.ContainsFunc(s.Ports, func(p Port) bool { return p.protocol() == "tcp" })
		v.check(r.Disable || r.Port != 0 || hasTCP || len(s.RoutedPorts()) > 0,
			"port", "required because the service publishes no TCP port")
	}
}

func (s Service) validateNetworking(v validator, spec AppSpec) {
	for i, p := range s.Ports {
		v := v.index("ports", i)
		v.inRange("target", p.Target, 1, 65535)
		v.inRange("published", p.Published, 0, 65535)
		v.address("host_ip", p.HostIP)
		v.oneOf("protocol", p.Protocol, "tcp", "udp")
		if p.PublishedEnd != 0 {
			v.check(p.Published != 0, "published_end", "requires published")
			v.inRange("published_end", p.PublishedEnd, p.Published, 65535)
			v.check(p.PublishedEnd-p.Published+1 >= s.ReplicaCount(),
				"published_end", "the range must have a port for each replica")
		}
	}
	mode := s.Container.NetworkMode
	v.check(mode == "" || len(s.Networks) == 0, "networks", "cannot be combined with network_mode")
	v.check(len(s.Ports) == 0 || !strings.Contains(mode, ":"), "ports",
		"the service shares the network of another container; publish the ports there")
	for key, attachment := range sortedMap(s.Networks) {
		_, defined := spec.Networks[key]
		v.check(defined || key == DefaultNetwork, "networks", "network %q is not defined", Truncate(key, 140))
		v := v.at("networks." + key)
		v.text("aliases", attachment.Aliases...)
		v.address("ipv4_address", attachment.IPv4Address)
		v.address("ipv6_address", attachment.IPv6Address)
		_, err := net.ParseMAC(attachment.MACAddress)
		v.check(attachment.MACAddress == "" || err == nil, "mac_address", "must be a MAC address")
	}
}

// validateOverlap checks that a service with a resource that only one instance can
// hold, such as a fixed port, never runs several instances at the same time, either
// as replicas or during a start-first update.
func (s Service) validateOverlap(v validator) {
	checkNotShared := func(used bool, what string) {
		v.check(!used || s.ReplicaCount() <= 1, "replicas",
			"replicas cannot share %s; remove it or use one replica", what)
		v.check(!used || s.UpdateOrder != StartFirst, "update_order",
			"old and new instances cannot share %s; remove it or use stop-first", what)
	}
	checkNotShared(slices.ContainsFunc(s.Ports, Port.fixed), "a fixed published port")
	checkNotShared(s.Container.Name != "", "a container name")
	for _, a := range s.Networks {
		checkNotShared(a.IPv4Address != "" || a.IPv6Address != "" || a.MACAddress != "", "a static address")
	}
}

func (s Service) validateMounts(v validator, spec AppSpec) {
	targets := map[string]bool{}
	checkTarget := func(v validator, field, target string) {
		v.check(isAbsolutePath(target), field, absolutePathMessage)
		v.check(target != "/", field, "cannot be the root directory")
		v.check(!targets[target], field, "another mount has the same target")
		targets[target] = true
	}
	v.check(len(s.Mounts) <= maxSpecKeys, "mounts", "at most %d are allowed", maxSpecKeys)
	for i, m := range s.Mounts {
		m.validate(v.index("mounts", i), spec)
		checkTarget(v.index("mounts", i), "target", m.Target)
	}
	for target := range sortedMap(s.Container.Tmpfs) {
		checkTarget(v, "container.tmpfs", path.Clean(target))
	}
}

// mountFields lists the type-specific fields of each type of mount.
var mountFields = map[MountType][]string{
	MountVolume: {"source", "no_copy", "subpath", "selinux"},
	MountFile:   {"source", "create_host_path", "propagation", "selinux"},
	MountBind:   {"source", "create_host_path", "propagation", "selinux"},
	MountConfig: {"source", "mode", "uid", "gid"},
	MountSecret: {"source", "mode", "uid", "gid"},
	MountTmpfs:  {"size_bytes", "mode"},
}

func (m Mount) validate(v validator, spec AppSpec) {
	defined, maxMode := true, 0o777 // no setuid bit on files that are written to the node's disk
	switch m.Type {
	case MountVolume:
		if m.Source != "" {
			_, defined = spec.Volumes[m.Source]
		}
	case MountFile:
		v.check(isRelativePath(m.Source), "source", relativePathMessage)
		key, ok := spec.FileKey(m.Source)
		defined = ok && (key == m.Source || !spec.Files[key].SingleFile)
	case MountConfig:
		_, defined = spec.Configs[m.Source]
	case MountSecret:
		_, defined = spec.SecretFiles[m.Source]
	case MountBind:
		v.check(isAbsolutePath(m.Source), "source", absolutePathMessage)
	case MountTmpfs:
		maxMode = 0o7777
	default:
		v.check(false, "type", "must be one of volume, file, config, secret, bind, tmpfs")
	}
	v.check(defined, "source", "%s %q is not defined", m.Type, Truncate(m.Source, 140))
	for _, field := range nonEmptyFieldsExcept(m, "type", "target", "read_only") {
		v.check(slices.Contains(mountFields[m.Type], field), field, "does not apply to a %s mount", m.Type)
	}
	v.check(m.Subpath == "" || isRelativePath(m.Subpath), "subpath", relativePathMessage)
	v.oneOf("propagation", m.Propagation, "private", "rprivate", "shared", "rshared", "slave", "rslave")
	v.oneOf("selinux", m.SELinux, "z", "Z")
	v.check(m.SizeBytes >= 0, "size_bytes", "must not be negative")
	v.check(m.Mode == nil || *m.Mode >= 0 && *m.Mode <= maxMode, "mode", "must be 0 to %#o", maxMode)
	if m.UID != nil {
		v.inRange("uid", *m.UID, 0, math.MaxInt32)
	}
	if m.GID != nil {
		v.inRange("gid", *m.GID, 0, math.MaxInt32)
	}
}

func (r Resources) validate(v validator) {
	v.check(r.CPUCores == 0 || r.CPUCores >= 0.01 && r.CPUCores <= 1024,
		"cpu_cores", "must be 0.01 to 1024, or 0 for no limit")
	v.check(r.CPUShares >= 0, "cpu_shares", "must not be negative")
	v.check(r.CPUSet == "" || cpuSetPattern.MatchString(r.CPUSet), "cpuset", "must list CPUs (example: 0-2,4)")
	v.check(r.MemBytes == 0 || r.MemBytes >= MinMemBytes,
		"mem_bytes", "must be at least %d (6 MiB), or 0 for no limit", MinMemBytes)
	v.check(r.MemReservationBytes >= 0 && (r.MemBytes == 0 || r.MemReservationBytes <= r.MemBytes),
		"mem_reservation_bytes", "must be between 0 and the memory limit")
	v.check(r.MemSwapBytes == 0 || r.MemSwapBytes == -1 || r.MemSwapBytes >= r.MemBytes,
		"mem_swap_bytes", "must be at least the memory limit, or -1 for unlimited swap")
	v.check(r.Pids >= -1, "pids", "must be positive, or -1 for no limit")
}

// validate checks the options that Beckon interprets. The engine checks the rest.
func (c ContainerOptions) validate(v validator, spec AppSpec) {
	checkNamespace := func(field, mode string, modes ...string) {
		if name, ok := strings.CutPrefix(mode, "service:"); ok {
			owner, defined := spec.Services[name]
			v.check(defined && owner.ReplicaCount() > 0, field,
				"service %q is not defined or has no replicas", Truncate(name, 70))
		} else if name, ok := strings.CutPrefix(mode, "container:"); !ok || !isKey(name, 255) {
			v.oneOf(field, mode, append(modes, "service:NAME", "container:NAME")...)
		}
	}
	checkNamespace("network_mode", c.NetworkMode, "none", "host", "bridge")
	checkNamespace("pid", c.PID, "host")
	checkNamespace("ipc", c.IPC, "none", "private", "shareable", "host")
	v.oneOf("uts", c.UTS, "host")
	v.oneOf("cgroup", c.Cgroup, "host", "private")
	v.engineName("name", c.Name)
	v.check(c.ShmSizeBytes >= 0, "shm_size_bytes", "must not be negative")
	v.inRange("oom_score_adj", c.OOMScoreAdj, -1000, 1000)
	for name, limit := range sortedMap(c.Ulimits) {
		v.check(isIdentifier(name, 32), "ulimits", "invalid name %q", Truncate(name, 40))
		v.check(limit.Hard == -1 && limit.Soft >= -1 || limit.Soft >= 0 && limit.Soft <= limit.Hard,
			"ulimits."+name, "the soft limit must be between 0 and the hard limit")
	}
	for _, entry := range c.ExtraHosts {
		host, address, _ := strings.Cut(entry, ":")
		v.check(host != "" && address != "" && !strings.ContainsAny(entry, "=,[]"),
			"extra_hosts", "entries must have the form HOST:IP")
	}
	for i, r := range c.DeviceRequests {
		v.index("device_requests", i).check(r.Count == 0 || len(r.DeviceIDs) == 0,
			"count", "cannot be combined with device_ids")
	}
	for i, device := range c.Devices {
		v := v.index("devices", i)
		v.check(device.Source != "", "source", "required")
		v.check(strings.Trim(device.Permissions, "rwm") == "", "permissions", "must consist of r, w and m")
	}
}
