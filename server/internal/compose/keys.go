package compose

import (
	"fmt"
	"regexp"
	"strings"
)

// support is how Beckon treats a Compose key.
type support int

const (
	refused   support = iota
	ignored           // with a warning
	honored           // as in Docker Compose, except as noted
	localOnly         // honored by LoadFiles and refused by LoadDocument
)

// rule gives the support level of one or more keys that have the same parent.
// Ignoring or refusing a key covers everything below it.
type rule struct {
	// Key names, separated by spaces. The form NAME=VALUE means that this one value,
	// typically the default, is accepted without a warning or an error.
	keys    string
	support support
	// The reason for ignoring or refusing, or a remark for the documentation.
	note string
}

// Notes that several rules share. Host access is permission to use settings that
// weaken a container's isolation from its node; see docs/compose.md.
const (
	needsHostAccess        = "needs host access"
	swarmOnly              = "applies only to Docker Swarm"
	windowsOnly            = "applies only to Windows containers"
	unsupported            = "not supported; remove it"
	modelRunnerUnsupported = "Docker Model Runner is not supported; run the model as a service"
	informational          = "has no effect on containers"
)

// keyTable classifies every Compose key, by the path of its parent. In a path,
// "*" is a name that the user chooses, and list indexes are omitted. The table
// generates docs/compose-support.md.
var keyTable = map[string][]rule{
	"": {
		{"services volumes networks configs secrets x-beckon", honored, ""},
		{"name", honored, "the default app name; underscores become hyphens"},
		{"include", localOnly, "Git and OCI references are refused"},
		{"version", ignored, "obsolete"},
		{"jobs", refused, "triggered jobs are not supported; use a service with `x-beckon.job`"},
		{"models", refused, modelRunnerUnsupported},
	},
	"include":            {{"path env_file project_directory", localOnly, ""}},
	"x-beckon":           {{"placement rollout files mirror source", honored, ""}},
	"x-beckon.source":    {{"url ref dir files profiles variables", honored, ""}},
	"x-beckon.placement": {{"node labels count spread", honored, ""}},
	"x-beckon.rollout":   {{"canary max_parallel max_failures on_failure min_healthy", honored, ""}},
	"x-beckon.files.*":   {{"file_id sha256 size_bytes single_file", honored, ""}},

	"services.*": {
		{"image platform command entrypoint environment working_dir user group_add", honored, ""},
		{"depends_on healthcheck profiles scale deploy stop_signal x-beckon", honored, ""},
		{"ports expose networks hostname domainname mac_address extra_hosts", honored, ""},
		{"dns dns_opt dns_search volumes configs secrets read_only shm_size", honored, ""},
		{"cpus cpuset cpu_shares mem_limit mem_reservation memswap_limit", honored, ""},
		{"init tty stdin_open cap_drop logging", honored, ""},
		{"env_file label_file extends", localOnly, ""},
		{"privileged devices device_cgroup_rules gpus runtime", honored, needsHostAccess},
		{
			"network_mode pid ipc uts cgroup userns_mode", honored,
			"sharing a Linux namespace outside the app " + needsHostAccess,
		},
		{
			"cap_add security_opt sysctls oom_score_adj tmpfs ulimits", honored,
			"a value that weakens isolation " + needsHostAccess,
		},
		{"container_name", honored, "must be unique on the node"},
		{"labels", honored, "a reserved prefix, such as `beckon.` or `com.docker.`, " + needsHostAccess},
		{"cpu_quota cpu_period", honored, "converted to the equivalent `cpus`"},
		{"pids_limit", honored, "default: 4096; more than 16384 or unlimited " + needsHostAccess},
		{"stop_grace_period", honored, "rounded up to whole seconds"},
		{"restart", honored, "a service that an operator stopped stays stopped"},
		{"pull_policy", honored, "by default, each deploy resolves the tag"},
		{"build", honored, "takes precedence over `image`, unless `pull_policy` asks for a pull"},
		{"links", honored, "becomes a dependency and a network alias"},
		{"volumes_from", honored, "only named volumes and bind mounts of another service"},
		{"attach develop", ignored, "applies only to interactive Docker Compose commands"},
		{"pull_refresh_after", ignored, "each deploy resolves the tag"},
		{"mem_swappiness", ignored, "a tuning hint that cgroup v2 does not have"},
		{"cpu_count cpu_percent", ignored, windowsOnly},
		{"credential_spec isolation=default", refused, windowsOnly},
		{"external_links", refused, "not supported; join an external network instead"},
		{
			"pre_start post_start pre_stop", refused,
			"lifecycle hooks are not supported; use an entrypoint script or a job",
		},
		{"use_api_socket=false", refused, "not supported; mount `/var/run/docker.sock` instead"},
		{"models", refused, modelRunnerUnsupported},
		{"annotations blkio_config cgroup_parent cpu_rt_period cpu_rt_runtime", refused, unsupported},
		{"oom_kill_disable=false provider storage_opt umask", refused, unsupported},
	},
	"services.*.x-beckon": {
		{"secrets databases node_env readiness job min_ready ready_timeout archive routes drain_timeout", honored, ""},
		{"build", honored, ""},
	},
	"services.*.x-beckon.build": {
		{"strategy timeout context builder_image", honored, ""},
		{"install_cmd build_cmd output_dir spa nodejs_image server_image", honored, ""},
	},
	"services.*.x-beckon.build.context": {{"file_id sha256 size_bytes", honored, ""}},
	"services.*.x-beckon.readiness":     {{"http port disable", honored, ""}},
	"services.*.x-beckon.routes":        {{"host path strip_path port redirect tls certificate", honored, ""}},
	"services.*.x-beckon.archive":       {{"file_id sha256 size_bytes", honored, ""}},
	"services.*.configs":                {{"source target uid gid mode", honored, ""}},
	"services.*.secrets":                {{"source target uid gid mode", honored, ""}},
	"services.*.devices":                {{"source target permissions", honored, ""}},
	"services.*.env_file":               {{"path format required", localOnly, ""}},
	"services.*.extends":                {{"service file", localOnly, ""}},
	"services.*.gpus":                   {{"capabilities count device_ids driver options", honored, ""}},
	"services.*.ulimits.*":              {{"soft hard", honored, ""}},
	"services.*.logging": {
		{"driver options", honored, "sending logs outside the engine " + needsHostAccess},
	},
	"services.*.depends_on.*": {
		{"condition restart", honored, ""},
		{
			"required", honored,
			"`false` skips a dependency whose profile is not enabled; " +
				"if an enabled dependency fails, the deploy still fails",
		},
	},
	"services.*.healthcheck": {
		{"test disable interval timeout retries start_period start_interval", honored, ""},
	},
	"services.*.ports": {
		{"target published host_ip", honored, ""},
		{"protocol", honored, "`tcp` or `udp`"},
		{"mode=ingress", ignored, swarmOnly},
		{"name app_protocol", ignored, informational},
	},
	"services.*.networks.*": {
		{"aliases ipv4_address ipv6_address mac_address priority", honored, ""},
		{"driver_opts gw_priority=0 interface_name link_local_ips", refused, unsupported},
		{"use_service_name_alias=true", refused, unsupported},
	},
	"services.*.volumes": {
		{"target read_only bind volume tmpfs", honored, ""},
		{"type", honored, "`volume`, `bind` or `tmpfs`"},
		{"source", honored, "a relative path is uploaded; an absolute path " + needsHostAccess},
		{"consistency", ignored, "applies only to Docker Desktop"},
		{"image", refused, unsupported},
	},
	"services.*.volumes.bind": {
		{"create_host_path selinux", honored, ""},
		{"propagation", honored, "a mode other than `private` or `rprivate` " + needsHostAccess},
		{"recursive=enabled", refused, unsupported},
	},
	"services.*.volumes.volume": {
		{"nocopy subpath", honored, ""},
		{"labels", refused, "not supported here; set labels in the top-level `volumes`"},
	},
	"services.*.volumes.tmpfs": {{"size mode", honored, ""}},

	"services.*.build": {
		{"dockerfile_inline args target labels no_cache pull extra_hosts secrets", honored, ""},
		{"context", honored, "a git URL, or a local directory, which the CLI uploads"},
		{"dockerfile", honored, "by default, the builder detects how to build the context"},
		{"network", honored, "`default` or `none`"},
		{"platforms", honored, "built in addition to the platforms of the app's nodes"},
		{"cache_from cache_to", ignored, "each builder uses its own cache"},
		{"tags", ignored, "built images are stored only in the built-in registry"},
		{"provenance=false sbom=false", ignored, "attestations are not stored"},
		{"no_cache_filter", refused, "not supported; use `no_cache`"},
		{"additional_contexts", refused, "not supported; use one context and a multi-stage Dockerfile"},
		{"ssh", refused, "a builder cannot reach your SSH agent; pass a key in `secrets`"},
		{"privileged=false entitlements", refused, "builds cannot have host access"},
		{"isolation=default", refused, windowsOnly},
		{"shm_size ulimits", refused, unsupported},
	},
	"services.*.build.secrets": {
		{"source target", honored, ""},
		{"uid gid mode", ignored, "has no effect on a build; set it in `RUN --mount`"},
	},

	"services.*.deploy": {
		{"replicas", honored, "instances per node"},
		{"resources restart_policy update_config", honored, ""},
		{"mode=replicated endpoint_mode labels rollback_config", ignored, swarmOnly},
		{"placement", ignored, swarmOnly + "; use `x-beckon.placement`"},
	},
	"services.*.deploy.update_config": {
		{"order", honored, "`start-first` is ignored with a fixed port, container name or address"},
		{"parallelism delay failure_action monitor max_failure_ratio", ignored, swarmOnly},
	},
	"services.*.deploy.restart_policy": {
		{"condition max_attempts", honored, ""},
		{"delay window", ignored, swarmOnly},
	},
	"services.*.deploy.resources":        {{"limits reservations", honored, ""}},
	"services.*.deploy.resources.limits": {{"cpus memory pids", honored, ""}},
	"services.*.deploy.resources.reservations": {
		{"memory", honored, ""},
		{"devices", honored, needsHostAccess},
		{"cpus generic_resources", ignored, swarmOnly},
	},
	"services.*.deploy.resources.reservations.devices": {
		{"capabilities count device_ids driver options", honored, ""},
	},

	"volumes.*": {
		{"labels", honored, ""},
		{"name external driver_opts", honored, needsHostAccess},
		{"driver", honored, "a driver other than `local` " + needsHostAccess},
	},
	"volumes.*.external": {{"name", honored, ""}},
	"networks.*": {
		{"labels internal attachable enable_ipv6 ipam", honored, ""},
		{"name external driver_opts", honored, needsHostAccess},
		{"driver", honored, "a driver other than `bridge` " + needsHostAccess},
		{"enable_ipv4=true", refused, unsupported},
	},
	"networks.*.external": {{"name", honored, ""}},
	"networks.*.ipam": {
		{"config", honored, needsHostAccess},
		{"driver=default options", refused, unsupported},
	},
	"networks.*.ipam.config": {{"subnet gateway ip_range aux_addresses", honored, ""}},
	"configs.*": {
		{"content environment x-beckon", honored, ""},
		{"file", localOnly, ""},
		{"name labels", ignored, informational},
		{"external=false template_driver", refused, swarmOnly + "; use `file` or `content`"},
	},
	"configs.*.x-beckon": {{"keep_existing", honored, ""}},
	"secrets.*": {
		{"environment x-beckon", honored, ""},
		{"file", localOnly, ""},
		{"name labels", ignored, informational},
		{
			"external=false driver driver_opts template_driver", refused,
			swarmOnly + "; use `file` or `environment`",
		},
	},
	"secrets.*.x-beckon": {{"keep_existing", honored, ""}},
}

// findRule returns the rule for a key. If the rule lists the key as NAME=VALUE, exempt
// is VALUE.
func findRule(parent, key string) (r rule, exempt string, ok bool) {
	for _, r := range keyTable[parent] {
		for entry := range strings.FieldsSeq(r.keys) {
			if name, exempt, _ := strings.Cut(entry, "="); name == key {
				return r, exempt, true
			}
		}
	}
	return rule{support: refused, note: "unknown key"}, "", false
}

var misspelledExtension = regexp.MustCompile(`(?i)^x-b[aceko]{3,5}no?$`)

// checkKeys deletes the keys in value that are not honored, and records a warning or
// an error for them. The pattern argument is the value's path in keyTable, and at is
// the path to show in messages.
func (c *converter) checkKeys(value any, pattern, at string) {
	if list, ok := value.([]any); ok {
		for i, item := range list {
			c.checkKeys(item, pattern, fmt.Sprintf("%s[%d]", at, i))
		}
	}
	fields := asMap(value)
	for key, child := range fields {
		switch {
		case keyTable[pattern+".*"] != nil:
			c.checkKeys(child, pattern+".*", joinKey(at, key))
		case keyTable[pattern] == nil:
			return // The keys are data, such as variable names.
		case strings.HasPrefix(key, "x-") && !strings.Contains(pattern+key, extensionKey):
			// Other extensions hold YAML anchors or belong to other tools.
			if misspelledExtension.MatchString(key) {
				c.warn(joinKey(at, key), "ignored: did you mean %s?", extensionKey)
			}
		case c.checkKey(pattern, key, joinKey(at, key), child):
			c.checkKeys(child, joinKey(pattern, key), joinKey(at, key))
		default:
			delete(fields, key)
		}
	}
}

// checkKey reports whether a key is honored. If it is not, checkKey records a warning
// or an error, unless the key has its exempt value.
func (c *converter) checkKey(parent, key, at string, value any) bool {
	switch r, exempt, _ := findRule(parent, key); {
	case r.support == honored, r.support == localOnly && c.allowsLocalFiles():
		return true
	case exempt != "" && fmt.Sprint(value) == exempt:
	case r.support == localOnly:
		c.refuse(at, "not available in a Compose file sent directly to the API or pasted into the console; "+
			"inline the content or use the CLI")
	case r.support == ignored:
		c.warn(at, "ignored: %s", r.note)
	default:
		c.refuse(at, "%s", r.note)
	}
	return false
}

func joinKey(parent, key string) string {
	if parent == "" {
		return key
	}
	return parent + "." + key
}

// asMap returns a parsed YAML value as a map, or nil if it is not a mapping.
func asMap(value any) map[string]any {
	m, _ := value.(map[string]any)
	return m
}
