package api

import (
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// HostAccess returns the sorted paths of the settings that relax confinement or
// name a resource that the app does not own, such as
// services.web.container.privileged. Deploying a spec with any such setting requires
// the admin scope and a node that grants [TierManage]. The spec must be valid and not
// redacted.
//
// This is an allow-list: a setting needs host access unless it is known to be
// harmless.
func (s AppSpec) HostAccess() (paths []string) {
	// add appends to paths the fields of v that are set, except those that are always
	// harmless (listed in always) or have a harmless value (true in confined).
	add := func(prefix string, v any, confined map[string]bool, always ...string) {
		for _, field := range nonEmptyFieldsExcept(v, always...) {
			if !confined[field] {
				paths = append(paths, prefix+"."+field)
			}
		}
	}
	for key, v := range s.Volumes {
		add("volumes."+key, v, map[string]bool{"driver": v.Driver == "local", "labels": noReservedLabels(v.Labels)})
	}
	for key, n := range s.Networks {
		add("networks."+key, n, map[string]bool{"driver": n.Driver == "bridge", "labels": noReservedLabels(n.Labels)},
			"internal", "attachable", "enable_ipv6")
	}
	writable := s.writableSources()
	for name, service := range s.Services {
		prefix := "services." + name
		add(prefix+".container", service.Container, service.Container.confinedFields(),
			"hostname", "domainname", "user", "group_add", "working_dir", "init", "read_only", "tty", "stdin_open",
			"shm_size_bytes", "expose", "dns", "dns_search", "dns_opt", "extra_hosts", "cap_drop")
		pids := service.Resources.Pids
		add(prefix+".resources", service.Resources, map[string]bool{"pids": pids > 0 && pids <= maxConfinedPids},
			"cpu_cores", "cpu_shares", "cpuset", "mem_bytes", "mem_reservation_bytes", "mem_swap_bytes")
		for i, m := range service.Mounts {
			if !m.confined(writable) {
				paths = append(paths, fmt.Sprintf("%s.mounts[%d]", prefix, i))
			}
		}
	}
	slices.Sort(paths)
	return paths
}

// maxConfinedPids is the highest PID limit that does not need host access. It is
// half of the kernel's default pid_max; with a higher limit, a fork bomb in the
// container could exhaust the host's PIDs.
const maxConfinedPids = 16384

// Values that do not need host access.
var (
	// Docker grants these capabilities to every container.
	isDefaultCapability = anyOf(`(?i)(CAP_)?(AUDIT_WRITE|CHOWN|DAC_OVERRIDE|FOWNER|FSETID|KILL|MKNOD|` +
		`NET_BIND_SERVICE|NET_RAW|SETFCAP|SETGID|SETPCAP|SETUID|SYS_CHROOT)`)
	isNamespacedSysctl = anyOf(`(net|fs\.mqueue)(\.[\w-]+)+`,
		`kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)`)
	// The limits nice, rtprio and rttime are excluded because they would let a
	// container starve the host of CPU. The memlock limit is safe because locked
	// memory counts toward the container's memory limit.
	isSafeUlimit = anyOf("as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue",
		"nofile", "nproc", "rss", "sigpending", "stack")
	// This excludes unsafe options that the engine accepts, such as dev, bind and
	// rshared.
	isSafeTmpfsOption = anyOf("", "defaults", "rw", "ro", "exec", "noexec", "nosuid", "nodev",
		"noatime", "nodiratime", "relatime", `(size|mode|uid|gid|nr_inodes|nr_blocks)=[\w.%]+`)
	isSafeSecurityOpt = anyOf(`no-new-privileges([:=]true)?`)
	// Other log drivers make the engine open connections from the host, outside the
	// container's network.
	isSafeLogDriver = anyOf("", "json-file", "local", "none")
	isSafeLogOption = anyOf("max-size", "max-file", "compress", "mode", "max-buffer-size", "tag",
		"labels", "labels-regex", "env", "env-regex")
	// The network mode "bridge" is not safe, because unrelated containers share that
	// network.
	isSafeNamespace = anyOf("none", "private", "shareable", "service:.+")
)

// Names and labels that could impersonate another owner's resource. Hex names are
// included because the engine matches names before ID prefixes, so such a name
// could shadow another container's ID.
var (
	isReservedName  = anyOf(`(?i)beckon[-_].*`, `[0-9a-f]{12,64}`)
	isReservedLabel = anyOf(`(?is)(beckon\.|com\.docker\.|io\.podman\.|io\.containers\.|podman_).*`)
)

// confinedFields reports, for each option that is harmless only with certain
// values, whether it has such a value.
func (c ContainerOptions) confinedFields() map[string]bool {
	return map[string]bool{
		"name":   !isReservedName(c.Name),
		"labels": noReservedLabels(c.Labels),
		"tmpfs": every(maps.Values(c.Tmpfs), func(options string) bool {
			return every(strings.SplitSeq(options, ","), isSafeTmpfsOption)
		}),
		"ulimits":       every(maps.Keys(c.Ulimits), isSafeUlimit),
		"sysctls":       every(maps.Keys(c.Sysctls), isNamespacedSysctl),
		"oom_score_adj": c.OOMScoreAdj >= 0,
		"logging": c.Logging == nil ||
			isSafeLogDriver(c.Logging.Driver) && every(maps.Keys(c.Logging.Options), isSafeLogOption),
		"network_mode": isSafeNamespace(c.NetworkMode),
		"pid":          isSafeNamespace(c.PID),
		"ipc":          isSafeNamespace(c.IPC),
		"cgroup":       c.Cgroup == "private",
		"cap_add":      every(slices.Values(c.CapAdd), isDefaultCapability),
		"security_opt": every(slices.Values(c.SecurityOpt), isSafeSecurityOpt),
	}
}

func noReservedLabels(labels map[string]string) bool {
	return every(maps.Keys(labels), func(key string) bool { return !isReservedLabel(key) })
}

// writableSources returns the set of file sources that any service can write to.
func (s AppSpec) writableSources() map[string]bool {
	sources := map[string]bool{}
	for _, service := range s.Services {
		for _, m := range service.Mounts {
			if m.Type == MountFile && !m.ReadOnly {
				sources[m.Source] = true
			}
		}
	}
	return sources
}

// confined reports whether the mount is safe without host access. writable is the
// result of [AppSpec.writableSources].
func (m Mount) confined(writable map[string]bool) bool {
	if m.Propagation != "" && m.Propagation != "private" && m.Propagation != "rprivate" {
		return false
	}
	switch m.Type {
	case MountVolume, MountConfig, MountSecret, MountTmpfs:
		return true
	case MountFile:
		// A container that can write to a parent directory could replace the
		// source with a symlink, which the engine would follow on the host.
		for i, c := range m.Source {
			if c == '/' && writable[m.Source[:i]] {
				return false
			}
		}
		return m.Source == "." || !writable["."]
	}
	return false
}

// anyOf returns a function that reports whether a whole string matches one of
// the regular expressions.
func anyOf(patterns ...string) func(string) bool {
	return regexp.MustCompile("^(?:" + strings.Join(patterns, "|") + ")$").MatchString
}

func every(values iter.Seq[string], ok func(string) bool) bool {
	for value := range values {
		if !ok(value) {
			return false
		}
	}
	return true
}
