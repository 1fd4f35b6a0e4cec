// Package workload defines the interface between the app reconciler and the
// runtimes that run containers and processes. An instance is one such container or
// process: a replica of one of an app's services.
package workload

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Errors that a [Runtime] may return, to be tested with errors.Is.
var (
	// ErrUnavailable means that the runtime could not be reached or did not
	// respond. The operation may or may not have taken effect.
	ErrUnavailable = errors.New("runtime unavailable")
	// ErrNotFound means that the instance or volume does not exist.
	ErrNotFound = errors.New("not found")
	// ErrPortInUse means that a published port is already bound.
	ErrPortInUse = errors.New("port in use")
)

// A Runtime runs instances. It sees and modifies only the resources that this
// agent created, and is safe for concurrent use. Apps are identified by name.
type Runtime interface {
	// Info describes the runtime. If it fails, Info.Health explains why.
	Info(ctx context.Context) (Info, error)
	// List returns the instances of an app, or of all apps if app is empty.
	List(ctx context.Context, app string) ([]Instance, error)
	// Inspect returns the current state of an instance.
	Inspect(ctx context.Context, id string) (Instance, error)

	// Create creates an instance, along with any missing networks and volumes,
	// without starting it. A stopped instance of the same app never prevents the
	// creation.
	Create(ctx context.Context, spec InstanceSpec) (Instance, error)
	// Start starts an instance and enables its restart policy. It is idempotent.
	Start(ctx context.Context, id string) error
	// Stop stops an instance with its stop signal and grace period, and waits
	// for it to exit. It stays stopped until Start, even across a reboot.
	Stop(ctx context.Context, id string) error
	// Remove deletes an instance, if it exists. It never deletes volumes.
	Remove(ctx context.Context, id string) error

	// Validate checks that the runtime can run spec, without changing anything.
	// For example, external networks and volumes must exist.
	Validate(ctx context.Context, app string, spec api.AppSpec) error
	// Cleanup removes the app's unused resources that hold no data, such as
	// networks that no instance refers to.
	Cleanup(ctx context.Context, app string) error

	// Dial connects to a TCP port of a running instance. The port is the
	// instance's own ([api.Port.Target]) and need not be published.
	Dial(ctx context.Context, id string, port int) (net.Conn, error)
	// Tail returns up to n of an instance's most recent log lines.
	Tail(ctx context.Context, id string, n int) ([]string, error)
	// Usage returns the resource usage of instances, keyed by instance ID. It
	// omits those that it cannot measure.
	Usage(ctx context.Context, instances []Instance) map[string]Usage

	VolumeStore
}

// A VolumeStore holds persistent app data.
type VolumeStore interface {
	// Volumes lists the volumes of all apps, including removed apps. Measuring
	// their sizes may be slow.
	Volumes(ctx context.Context, withSizes bool) ([]api.VolumeStatus, error)
	// RemoveVolume deletes a volume and its data. The caller must check that no
	// app needs it.
	RemoveVolume(ctx context.Context, app, key string) error
}

// Info describes a [Runtime].
type Info struct {
	Version string
	Health  api.RuntimeHealth
	// BootID changes whenever the machine or the container engine restarts.
	BootID string
}

// Identity is the metadata that a runtime stores with an instance. The
// combination of App, Service, Replica and ConfigHash is unique.
type Identity struct {
	App        string `json:"app"`
	Service    string `json:"service"`
	Replica    int    `json:"replica"`     // starts at 1
	ConfigHash string `json:"config_hash"` // in hex; changes when the instance must be replaced

	// The deployment (one revision of the app on this node) that created the
	// instance. Later deployments may reuse the instance.
	AppID        string `json:"app_id"`
	DeploymentID string `json:"deployment_id"`
	Revision     int64  `json:"revision"`
}

// InstanceSpec describes an instance to create.
type InstanceSpec struct {
	Identity
	// Config is the service with node-specific values resolved:
	//   - Env includes the variables from the service's secret sets.
	//   - Every port has a Published number.
	//   - Mounts of files, configs and secrets have become bind mounts.
	//   - Namespace modes such as network_mode use container:ID in place of
	//     service:NAME.
	Config   api.Service
	Volumes  map[string]api.VolumeSpec  // the app's volumes, by key
	Networks map[string]api.NetworkSpec // the app's networks, by key
	// DatabaseIDs lists the Beckon-managed databases whose networks a container joins.
	DatabaseIDs []string

	ImageID string    // local image to run, for a container
	Archive io.Reader // verified tar or tar.gz to extract, for a process
}

// State is the lifecycle state of an instance.
type State string

// Instance states.
const (
	Created    State = "created"    // never started
	Running    State = "running"    // the main process exists
	Restarting State = "restarting" // exited; the runtime will start it again
	Exited     State = "exited"     // exited or stopped
)

// Instance is the observed state of a container or process.
type Instance struct {
	Identity
	ID, Name string
	Runtime  api.Runtime
	ImageID  string
	Ports    []api.Port // as configured, also while stopped
	State    State
	// Addresses lists the IP addresses of a container, sorted and separated by
	// spaces. Only List sets it.
	Addresses string

	Health       api.InstanceHealth // empty without a health check
	HealthOutput string             // output of the last failed check

	Restarts      int       // automatic restarts since the last Start
	StartedAt     time.Time // zero if never started
	Exit          *Exit     // most recent exit; nil if none or unknown
	Error         string    // why the runtime could not start the instance
	PID           int       // 0 if unknown
	MemLimitBytes int64     // 0 if none is enforced
	Warnings      []string
}

// Exit describes how an instance exited.
type Exit struct {
	Code int
	OOM  bool // killed for exceeding its memory limit
	At   time.Time
}

// Usage is the resource usage of an instance.
type Usage struct {
	CPU      time.Duration // cumulative since the instance started
	MemBytes int64
	At       time.Time // when it was measured; zero means just now
}

// VolumeFiles describes where the files of a volume are on the node.
type VolumeFiles struct {
	// Path is the volume's directory or, if MayBeFile is set, its only file.
	Path      string
	MayBeFile bool
	// StagingDir is a path on the same file system, used only to restore backups.
	// No app can access it. It need not exist, but its parent does.
	StagingDir string
	// Owner must own all of the files. It is nil if they can have any owner.
	Owner *Owner
	// MountedBy names the running containers that mount a Docker volume, including
	// those that the agent did not create.
	MountedBy []string
}

// Owner is a numeric Unix user and group.
type Owner struct{ UID, GID int }
