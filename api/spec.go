package api

// AppSpec describes the services of an app and the resources they share. It is
// the typed form of a Compose file. Both the server and the agent validate it.
// See PROTOCOL.md, "App spec".
type AppSpec struct {
	// Services by name. Either all run images or all run archives.
	Services map[string]Service `json:"services" limit:"1..50"`
	// Named volumes by key, which is the name that services use to refer to them.
	Volumes map[string]VolumeSpec `json:"volumes,omitempty"`
	// Networks by key. The network `default` exists without being declared.
	Networks map[string]NetworkSpec `json:"networks,omitempty"`
	// Sources of file mounts, by clean relative path, such as `conf/nginx.conf`
	// or `.`. No path may be inside another.
	Files map[string]FileSource `json:"files,omitempty"`
	// Compose configs by key.
	Configs map[string]InlineFile `json:"configs,omitempty"`
	// Compose secrets by key. Their content is write-only.
	SecretFiles map[string]InlineFile `json:"secret_files,omitempty"`
	// Copy the services' images into the built-in registry on each deploy, so that
	// nodes need no access to other registries.
	Mirror bool `json:"mirror,omitempty"`
	// The repository that the spec was loaded from. A deploy request that
	// includes no spec reloads the spec from this repository.
	Source *ComposeSource `json:"source,omitempty"`
	// True if values were removed, leaving only the structure. A redacted spec
	// cannot be deployed.
	Redacted bool `json:"redacted,omitempty"`
}

// Service is one image or process and its settings. Exactly one of image, build
// and archive must be set. Defaults are those of Docker Compose unless noted.
type Service struct {
	// Container image reference, such as registry/name:tag.
	Image string `json:"image,omitempty" limit:"..255"`
	// How to build the image from source.
	Build *BuildSpec `json:"build,omitempty"`
	// Uploaded archive to extract and run as a process.
	Archive *Archive `json:"archive,omitempty"`
	// Image platform, such as linux/amd64. Default: the node's.
	Platform string `json:"platform,omitempty"`
	// Default: resolve the tag on each deploy, and fall back to the node's
	// cached image if the registry cannot supply it.
	PullPolicy PullPolicy `json:"pull_policy,omitempty"`
	// Overrides the image's entrypoint. An empty list clears it.
	Entrypoint []string `json:"entrypoint,omitzero"`
	// Overrides the image's command. Required with an archive.
	Command []string `json:"command,omitzero"`
	// Environment variables.
	Env map[string]string `json:"env,omitempty"`
	// Up to 64 environment variables whose values come from the node. Each maps to
	// a source: name, id or labels.KEY. They override env. A node that lacks one
	// of the labels is not eligible for the app.
	NodeEnv map[string]string `json:"node_env,omitempty"`
	// Names of up to 20 secret sets to inject as environment variables. Later
	// sets override earlier ones, and all of them override env and node_env.
	Secrets []string `json:"secrets,omitempty"`
	// Names of up to 8 managed databases to link to. Each sets an environment
	// variable named after the database, such as DATABASE_URL_MY_DB for my-db. The
	// first also sets DATABASE_URL, PGHOST, PGPORT, PGDATABASE, PGUSER and
	// PGPASSWORD. These override all other variables.
	Databases []string `json:"databases,omitempty"`
	// Instances per node. Default: 1.
	Replicas *int `json:"replicas,omitempty" limit:"0..100"`
	// Run to completion instead of continuously. A deploy runs a completed job again
	// only if its configuration has changed. Implied if another service depends on
	// this one with service_completed_successfully.
	Job bool `json:"job,omitempty"`
	// Services to wait for before starting, by name.
	DependsOn map[string]Dependency `json:"depends_on,omitempty"`
	Ports     []Port                `json:"ports,omitempty"`
	Mounts    []Mount               `json:"mounts,omitempty"`
	// Hosts and paths at which nodes with ingress enabled serve the service.
	Routes []Route `json:"routes,omitempty"`
	// Networks to join, by key. Default: the app's `default` network.
	Networks map[string]NetworkAttachment `json:"networks,omitempty"`
	// Overrides the image's health check.
	HealthCheck *HealthCheck `json:"health_check,omitempty"`
	// Probe run by the agent. Default: when an instance starts, it must accept a
	// connection on one of the ports that its routes use or, if it has no routes, on
	// one of its published TCP ports.
	Readiness *Readiness `json:"readiness,omitempty"`
	// Seconds that a new instance must stay up. Default: 3 if it has no health
	// check or probe, and otherwise 0.
	MinReadyS int `json:"min_ready_s,omitempty" limit:"0..240"`
	// Seconds allowed for becoming ready or, for a job, completing. Default: 900
	// for a job; otherwise 300, or as long as the health check is `starting`.
	ReadyTimeoutS int `json:"ready_timeout_s,omitempty" limit:"0..3600"`
	// Default: no.
	Restart RestartPolicy `json:"restart,omitempty"`
	// Restart limit for on-failure. Default: unlimited.
	MaxRestarts int `json:"max_restarts,omitempty" limit:"0.."`
	// Default: stop-first. A routed service defaults to start-first unless it has a
	// writable mount, a published port, a shared network namespace, a static address
	// or a container name.
	UpdateOrder UpdateOrder `json:"update_order,omitempty"`
	// Seconds to wait for routed requests to finish before stopping an instance.
	// Default: 30 if its replacement is already serving, and otherwise 5.
	DrainTimeoutS *int `json:"drain_timeout_s,omitempty" limit:"0..1800"`
	// Signal that requests a graceful stop. Default: the image's, or SIGTERM.
	StopSignal string `json:"stop_signal,omitempty"`
	// Seconds between the stop signal and SIGKILL. Default: 10.
	StopGracePeriodS *int      `json:"stop_grace_period_s,omitempty" limit:"0..1800"`
	Resources        Resources `json:"resources,omitzero"`
	// Settings that are passed to the container engine.
	Container ContainerOptions `json:"container,omitzero"`
}

// ContainerOptions holds engine settings. Unless noted, each has the meaning of
// the Compose key of the same name.
type ContainerOptions struct {
	// The Compose key container_name.
	Name       string            `json:"name,omitempty"`
	Hostname   string            `json:"hostname,omitempty"`
	Domainname string            `json:"domainname,omitempty"`
	User       string            `json:"user,omitempty"`
	GroupAdd   []string          `json:"group_add,omitempty"`
	WorkingDir string            `json:"working_dir,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
	Init       *bool             `json:"init,omitempty"`
	ReadOnly   bool              `json:"read_only,omitempty"`
	TTY        bool              `json:"tty,omitempty"`
	StdinOpen  bool              `json:"stdin_open,omitempty"`
	// Mount options by container path.
	Tmpfs        map[string]string `json:"tmpfs,omitempty"`
	ShmSizeBytes int64             `json:"shm_size_bytes,omitempty"`
	Ulimits      map[string]Ulimit `json:"ulimits,omitempty"`
	Sysctls      map[string]string `json:"sysctls,omitempty"`
	OOMScoreAdj  int               `json:"oom_score_adj,omitempty"`
	Logging      *Logging          `json:"logging,omitempty"`
	// Ports or port ranges with an optional protocol, such as 53/udp.
	Expose    []string `json:"expose,omitempty"`
	DNS       []string `json:"dns,omitempty"`
	DNSSearch []string `json:"dns_search,omitempty"`
	DNSOpt    []string `json:"dns_opt,omitempty"`
	// Entries of the form HOST:IP.
	ExtraHosts []string `json:"extra_hosts,omitempty"`
	// One of none, host, bridge, service:NAME or container:NAME.
	NetworkMode string   `json:"network_mode,omitempty"`
	PID         string   `json:"pid,omitempty"`
	IPC         string   `json:"ipc,omitempty"`
	UTS         string   `json:"uts,omitempty"`
	Cgroup      string   `json:"cgroup,omitempty"`
	UsernsMode  string   `json:"userns_mode,omitempty"`
	Privileged  bool     `json:"privileged,omitempty"`
	CapAdd      []string `json:"cap_add,omitempty"`
	CapDrop     []string `json:"cap_drop,omitempty"`
	SecurityOpt []string `json:"security_opt,omitempty"`
	// OCI runtime, such as nvidia.
	Runtime           string   `json:"runtime,omitempty"`
	Devices           []Device `json:"devices,omitempty"`
	DeviceCgroupRules []string `json:"device_cgroup_rules,omitempty"`
	// The Compose keys gpus and deploy.resources.reservations.devices.
	DeviceRequests []DeviceRequest `json:"device_requests,omitempty"`
}

// Ulimit is a process resource limit. The value -1 means unlimited.
type Ulimit struct {
	Soft int64 `json:"soft"`
	Hard int64 `json:"hard"`
}

// Logging selects a container's log driver.
type Logging struct {
	Driver  string            `json:"driver,omitempty"`
	Options map[string]string `json:"options,omitempty"`
}

// Device exposes a host device to a container.
type Device struct {
	Source string `json:"source"`
	Target string `json:"target,omitempty"`
	// Any of r, w and m. Default: rwm.
	Permissions string `json:"permissions,omitempty"`
}

// DeviceRequest requests devices, such as GPUs, from a driver.
type DeviceRequest struct {
	Driver string `json:"driver,omitempty"`
	// Number of devices, or -1 for all.
	Count        int               `json:"count,omitempty"`
	DeviceIDs    []string          `json:"device_ids,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"`
	Options      map[string]string `json:"options,omitempty"`
}

// Runtime identifies the driver that runs instances.
type Runtime string

// Supported runtimes.
const (
	// Runs an image as a container.
	RuntimeDocker Runtime = "docker"
	// Runs a command from an archive as a process on the node.
	RuntimeProcess Runtime = "process"
)

// Archive refers to an uploaded tar or tar.gz file. The operator supplies the
// file ID, and the server adds the hash and size.
type Archive struct {
	// ID returned by the upload.
	FileID string `json:"file_id"`
	// SHA-256 of the file as nodes download it, in lowercase hex.
	SHA256    string `json:"sha256,omitempty"`
	SizeBytes int64  `json:"size_bytes,omitempty"`
}

// PullPolicy determines when an image is fetched from its registry.
type PullPolicy string

// Pull policies.
const (
	// Fail instead of falling back to a cached image.
	PullAlways PullPolicy = "always"
	// Use the node's local image if one has the tag.
	PullMissing PullPolicy = "missing"
	// Never contact a registry.
	PullNever PullPolicy = "never"
)

// RestartPolicy determines whether an instance is restarted after it exits.
type RestartPolicy string

// Restart policies, as in Docker.
const (
	// Do not restart.
	RestartNo RestartPolicy = "no"
	// Restart after any exit.
	RestartAlways RestartPolicy = "always"
	// Same as `always`, because under either policy a service that an operator
	// stopped is never restarted.
	RestartUnlessStopped RestartPolicy = "unless-stopped"
	// Restart after a nonzero exit code.
	RestartOnFailure RestartPolicy = "on-failure"
)

// UpdateOrder determines whether old and new instances of a service overlap.
type UpdateOrder string

// Update orders.
const (
	// Stop the old instance before starting the new one.
	StopFirst UpdateOrder = "stop-first"
	// Stop the old instance once the new one is ready.
	StartFirst UpdateOrder = "start-first"
)

// Dependency is a condition that another service must meet.
type Dependency struct {
	// Default: service_started.
	Condition DependencyCondition `json:"condition,omitempty"`
	// Restart this service when the other one is replaced or restarted.
	Restart bool `json:"restart,omitempty"`
}

// DependencyCondition is a condition of the Compose key depends_on.
type DependencyCondition string

// Dependency conditions.
const (
	// Every replica has started.
	ServiceStarted DependencyCondition = "service_started"
	// Every replica passes its health check and readiness probe.
	ServiceHealthy DependencyCondition = "service_healthy"
	// Every replica has exited with code 0.
	ServiceCompleted DependencyCondition = "service_completed_successfully"
)

// Port publishes a port of an instance on the node.
type Port struct {
	// Port that the container listens on. A process must listen on the address
	// in its HOST and PORT environment variables instead.
	Target int `json:"target" limit:"1..65535"`
	// Port on the node. Default: a free port, retained across deploys.
	Published int `json:"published,omitempty" limit:"0..65535"`
	// If set, each replica gets a free port in the range from `published` to
	// this value.
	PublishedEnd int `json:"published_end,omitempty" limit:"0..65535"`
	// Node address to bind. Default: all interfaces.
	HostIP string `json:"host_ip,omitempty"`
	// Either tcp or udp. Default: tcp.
	Protocol string `json:"protocol,omitempty"`
}

// MountType is the kind of storage behind a [Mount].
type MountType string

// Mount types.
const (
	// The source is a key of the spec's `volumes`, or empty for an anonymous volume.
	MountVolume MountType = "volume"
	// The source is a key of the spec's `files`, or a path inside such a directory.
	MountFile MountType = "file"
	// The source is a key of the spec's `configs`. Always read-only.
	MountConfig MountType = "config"
	// The source is a key of the spec's `secret_files`. Always read-only.
	MountSecret MountType = "secret"
	// The source is an absolute path on the node. This counts as host access, which
	// requires the admin scope.
	MountBind MountType = "bind"
	// An in-memory file system, which has no source.
	MountTmpfs MountType = "tmpfs"
)

// Mount attaches storage to a container.
type Mount struct {
	Type   MountType `json:"type"`
	Source string    `json:"source,omitempty"`
	// Absolute path in the container.
	Target   string `json:"target"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// Do not populate an empty volume from the image.
	NoCopy bool `json:"no_copy,omitempty"`
	// Directory of the volume to mount. Requires Docker Engine 26.
	Subpath string `json:"subpath,omitempty"`
	// Create a missing bind source as a directory.
	CreateHostPath bool `json:"create_host_path,omitempty"`
	// Bind propagation, such as rslave.
	Propagation string `json:"propagation,omitempty"`
	// SELinux relabeling of a bind or file mount: z or Z.
	SELinux string `json:"selinux,omitempty"`
	// Size limit of a tmpfs.
	SizeBytes int64 `json:"size_bytes,omitempty"`
	// Permission bits of a config or secret (default: 0444) or of a tmpfs.
	Mode *int `json:"mode,omitempty"`
	// Owner of a config or secret. Default: the agent's user.
	UID *int `json:"uid,omitempty"`
	// Group of a config or secret. Default: the agent's group.
	GID *int `json:"gid,omitempty"`
}

// FileSource is an uploaded file or directory. If every mount of it is read-only,
// each revision has its own immutable copy. Otherwise it persists on the node, and
// each deploy merges the uploaded changes into it.
type FileSource struct {
	// Contents of the directory. Default: an empty directory.
	Archive *Archive `json:"archive,omitempty"`
	// The source is a regular file: the only entry of the archive.
	SingleFile bool `json:"single_file,omitempty"`
}

// InlineFile is the content of a Compose config or secret.
type InlineFile struct {
	Content []byte `json:"content,omitempty"`
	// Use the content that the app already has under this key.
	KeepExisting bool `json:"keep_existing,omitempty"`
}

// VolumeSpec declares a named volume. Setting name, external, driver_opts or a
// driver other than local counts as host access, which requires the admin scope.
type VolumeSpec struct {
	// Name in the engine. Default: derived from the app name and the key.
	Name string `json:"name,omitempty"`
	// The volume must already exist. Beckon never creates or deletes it.
	External   bool              `json:"external,omitempty"`
	Driver     string            `json:"driver,omitempty"`
	DriverOpts map[string]string `json:"driver_opts,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
}

// NetworkSpec declares a network. Setting name, external, driver_opts, subnets or
// a driver other than bridge counts as host access, which requires the admin
// scope.
type NetworkSpec struct {
	// Name in the engine. Default: derived from the app name and the key.
	Name string `json:"name,omitempty"`
	// The network must already exist. Beckon never creates or deletes it.
	External   bool              `json:"external,omitempty"`
	Driver     string            `json:"driver,omitempty"`
	DriverOpts map[string]string `json:"driver_opts,omitempty"`
	// Block traffic to other networks.
	Internal   bool              `json:"internal,omitempty"`
	Attachable bool              `json:"attachable,omitempty"`
	EnableIPv6 bool              `json:"enable_ipv6,omitempty"`
	Subnets    []Subnet          `json:"subnets,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
}

// Subnet is an address pool of a network.
type Subnet struct {
	CIDR    string `json:"cidr"`
	Gateway string `json:"gateway,omitempty"`
	// Range from which to allocate container addresses, in CIDR notation.
	IPRange string `json:"ip_range,omitempty"`
	// Reserved addresses, by host name.
	AuxAddresses map[string]string `json:"aux_addresses,omitempty"`
}

// NetworkAttachment configures a service on one network.
type NetworkAttachment struct {
	// DNS names in addition to the service name.
	Aliases     []string `json:"aliases,omitempty"`
	IPv4Address string   `json:"ipv4_address,omitempty"`
	IPv6Address string   `json:"ipv6_address,omitempty"`
	MACAddress  string   `json:"mac_address,omitempty"`
	// Networks with a higher priority are connected first.
	Priority int `json:"priority,omitempty"`
}

// HealthCheck is a command that the engine runs in the container. Omitted
// fields are inherited from the image.
type HealthCheck struct {
	// CMD or CMD-SHELL followed by the command, or NONE to disable the check.
	Test            []string `json:"test,omitempty"`
	IntervalMS      int64    `json:"interval_ms,omitempty"`
	TimeoutMS       int64    `json:"timeout_ms,omitempty"`
	StartPeriodMS   int64    `json:"start_period_ms,omitempty"`
	StartIntervalMS int64    `json:"start_interval_ms,omitempty"`
	Retries         int      `json:"retries,omitempty"`
}

// Readiness is a probe that the agent runs from outside an instance, during a
// deploy and periodically afterward.
type Readiness struct {
	// Path to GET. Statuses 200 to 399 pass. Default: open a TCP connection.
	HTTP string `json:"http,omitempty"`
	// Port in the instance. Default: the first routed port, or else the target of
	// the first TCP port.
	Port int `json:"port,omitempty" limit:"0..65535"`
	// Run no probe, not even the default one.
	Disable bool `json:"disable,omitempty"`
}

// Resource limit bounds and defaults.
const (
	// MinMemBytes is the lowest memory limit that a service may have.
	MinMemBytes = 6 << 20
	// DefaultPidsLimit is the default for [Resources.Pids].
	DefaultPidsLimit = 4096
)

// Resources holds the resource limits of an instance.
type Resources struct {
	// CPU limit in cores, such as 0.5. Zero means unlimited.
	CPUCores float64 `json:"cpu_cores,omitempty" limit:"0..1024"`
	// Relative CPU weight.
	CPUShares int64 `json:"cpu_shares,omitempty"`
	// CPUs to run on, such as 0-2.
	CPUSet string `json:"cpuset,omitempty"`
	// Memory limit in bytes, at least 6 MiB. Zero means unlimited.
	MemBytes int64 `json:"mem_bytes,omitempty"`
	// Soft memory limit in bytes.
	MemReservationBytes int64 `json:"mem_reservation_bytes,omitempty"`
	// Limit on memory plus swap in bytes, or -1 for unlimited swap.
	MemSwapBytes int64 `json:"mem_swap_bytes,omitempty"`
	// Limit on processes and threads, or -1 for none. Default: 4096.
	Pids int64 `json:"pids,omitempty"`
}
