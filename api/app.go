package api

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// App is the desired state of an application: what to run and on which nodes.
type App struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	Spec      AppSpec   `json:"spec"`
	Placement Placement `json:"placement"`
	// Latest deployed revision, or 0 if the app has never been deployed.
	Revision  int64     `json:"revision"`
	CreatedAt time.Time `json:"created_at"`
	UpdatedAt time.Time `json:"updated_at"`
}

// AppSpec describes how to run an instance of an app. Exactly one of image and
// archive must be set. Both the server and the agent validate it.
type AppSpec struct {
	// Container image reference, such as registry/name:tag.
	Image string `json:"image,omitempty" limit:"1..255"`
	// Uploaded archive to run as a process.
	Archive *Archive `json:"archive,omitempty"`
	// Inferred if omitted. Must be docker for an image and process for an
	// archive.
	Runtime Runtime `json:"runtime,omitempty"`
	// Executable and arguments. Overrides an image's default command; required
	// with an archive.
	Command []string `json:"command,omitempty" limit:"..100"`
	// Environment variables. They are visible to TLS-intercepting proxies, so
	// use secrets for sensitive values.
	Env map[string]string `json:"env,omitempty" limit:"..200"`
	// Port the instance listens on, or 0 for none. A process must listen on the
	// address given in its HOST and PORT environment variables.
	Port int `json:"port,omitempty" limit:"0..65535"`
	// Node address at which to publish the port, as IP:PORT. Requires port.
	// Default: a free port on 127.0.0.1.
	Publish string `json:"publish,omitempty"`
	// CPU and memory limits. Default: unlimited.
	Resources Resources `json:"resources,omitzero"`
	// Restart policy. Default: always.
	Restart RestartPolicy `json:"restart,omitempty"`
	// Seconds a new instance must run without exiting or restarting for the
	// deployment to succeed. Default (also for 0): 10.
	MinReadyS int `json:"min_ready_s,omitempty" limit:"0..240"`
	// Names of up to 20 secret sets to inject as environment variables. Later
	// sets override earlier ones, and all of them override env.
	Secrets []string `json:"secrets,omitempty"`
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

// Archive refers to an uploaded tar or tar.gz file that is extracted into the
// working directory of a process. The operator supplies the file ID. The server
// adds the hash and size, which reach the node in the signed command.
type Archive struct {
	// ID returned by the upload.
	FileID string `json:"file_id"`
	// SHA-256 of the uploaded file, in lowercase hex.
	SHA256    string `json:"sha256,omitempty"`
	SizeBytes int64  `json:"size_bytes,omitempty"`
}

// RuntimeName returns the runtime implied by the spec's image or archive.
func (s AppSpec) RuntimeName() Runtime {
	if s.Archive != nil {
		return RuntimeProcess
	}
	return RuntimeDocker
}

// MinMemBytes is the lowest memory limit that an app may have.
const MinMemBytes = 6 << 20

// Resources holds the resource limits of an instance.
type Resources struct {
	// CPU limit in cores, such as 0.5. Zero means unlimited.
	CPUCores float64 `json:"cpu_cores,omitempty" limit:"0..1024"`
	// Memory limit in bytes, at least 6 MiB. Zero means unlimited.
	MemBytes int64 `json:"mem_bytes,omitempty"`
}

// RestartPolicy determines whether an instance is restarted after it exits.
type RestartPolicy string

// Restart policies.
const (
	// Restart unless explicitly stopped.
	RestartAlways RestartPolicy = "always"
	// Restart after a failure, up to five consecutive times.
	RestartOnFailure RestartPolicy = "on_failure"
	// Do not restart.
	RestartNever RestartPolicy = "never"
)

// Placement selects the nodes that run an app. Exactly one of node and labels
// must be set. It is evaluated on each deploy.
type Placement struct {
	// Node ID or name.
	Node string `json:"node,omitempty"`
	// Selects every active node that has all of these labels.
	Labels Labels `json:"labels,omitempty"`
}

// MinReady returns how long a new instance must stay up to be considered
// running.
func (s AppSpec) MinReady() time.Duration {
	if s.MinReadyS == 0 {
		return 10 * time.Second
	}
	return time.Duration(s.MinReadyS) * time.Second
}

// Validate returns an [Invalid] error for the first invalid field.
func (s AppSpec) Validate() error {
	if err := s.validateSource(); err != nil {
		return err
	}
	switch {
	case len(s.Command) > 100:
		return Errorf(Invalid, "command has more than 100 arguments")
	case len(s.Env) > 200:
		return Errorf(Invalid, "env has more than 200 variables")
	case s.Port < 0 || s.Port > 65535:
		return Errorf(Invalid, "port must be 1 to 65535, or 0 for none")
	case s.Publish != "" && s.Port == 0:
		return Errorf(Invalid, "publish requires port (the port the instance listens on)")
	case s.Resources.CPUCores < 0 || s.Resources.CPUCores > 1024:
		return Errorf(Invalid, "resources.cpu_cores must be 0 (no limit) to 1024")
	case s.Resources.MemBytes != 0 && s.Resources.MemBytes < MinMemBytes:
		return Errorf(Invalid, "resources.mem_bytes must be 0 (no limit) or at least %d", MinMemBytes)
	case s.MinReadyS < 0 || s.MinReadyS > 240:
		return Errorf(Invalid, "min_ready_s must be 1 to 240, or 0 for the default (10)")
	}
	if err := validateSets(s.Secrets); err != nil {
		return err
	}
	switch s.Restart {
	case "", RestartAlways, RestartOnFailure, RestartNever:
	default:
		return Errorf(Invalid, "restart must be always, on_failure or never")
	}
	for name, value := range s.Env {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0) {
			return Errorf(Invalid, "env: %q has an invalid name or a value containing NUL", name)
		}
	}
	for _, arg := range s.Command {
		if strings.ContainsRune(arg, 0) {
			return Errorf(Invalid, "command: arguments must not contain NUL")
		}
	}
	return s.validatePublish()
}

func (s AppSpec) validateSource() error {
	switch {
	case (s.Image == "") == (s.Archive == nil):
		return Errorf(Invalid, "specify either an image (to run a container) or an archive (to run a process)")
	case s.Runtime != "" && s.Runtime != s.RuntimeName():
		return Errorf(Invalid,
			"invalid runtime %s: use docker for an image and process for an archive",
			s.Runtime)
	case s.Archive == nil && (len(s.Image) > 255 || strings.ContainsAny(s.Image, " \t\r\n\x00")):
		return Errorf(Invalid,
			"image must be at most 255 characters without whitespace (example: registry/name:tag)")
	case s.Archive != nil && !isIdentifier(s.Archive.FileID, 64):
		return Errorf(Invalid, "archive.file_id is required (the ID returned by the upload)")
	case s.Archive != nil && len(s.Command) == 0:
		return Errorf(Invalid, "command is required with an archive")
	}
	return nil
}

func (s AppSpec) validatePublish() error {
	if s.Publish == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(s.Publish)
	n, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || n < 1 || net.ParseIP(host) == nil {
		return Errorf(Invalid, "publish must be ADDR:PORT with an IP address (example: 0.0.0.0:8088)")
	}
	return nil
}

// AppRequest identifies an app.
type AppRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
}

// PutApp creates or replaces an app without deploying it. It returns 201 if the
// app was created. It fails with not_found if the node or file does not exist,
// and with secret_missing if a secret set does not.
var PutApp = Endpoint[PutAppRequest, PutAppResponse]{
	Method: http.MethodPut, Path: "/api/v1/apps/{app}", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusCreated},
	Errors:      []Code{NotFound, SecretMissing, SecretsTooLarge},
}

// PutAppRequest is the complete desired state of an app. Omitted fields are
// reset to their defaults.
type PutAppRequest struct {
	WriteOptions
	// App name: lowercase letters, digits and "-", with no "-" at either end.
	App string `path:"app" json:"-" limit:"1..40"`
	AppSpec
	Placement
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutAppRequest) Validate() error {
	if !ValidName(r.App) {
		return Errorf(Invalid, "app name must be 1 to 40 lowercase letters, digits or hyphens (example: web-1)")
	}
	if (r.Node == "") == (len(r.Labels) == 0) {
		return Errorf(Invalid, "placement must specify either node or labels")
	}
	if err := r.Labels.Validate(); err != nil {
		return err
	}
	return r.AppSpec.Validate()
}

// PutAppResponse is the stored app.
type PutAppResponse struct {
	App
	Created bool `json:"-"`
}

// HTTPStatus returns 201 if the app was created and 200 otherwise.
func (r PutAppResponse) HTTPStatus() int { return putStatus(r.Created) }

// GetApp returns an app.
var GetApp = Endpoint[AppRequest, App]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// ListApps lists apps, sorted by name.
var ListApps = Endpoint[ListAppsRequest, Page[App]]{
	Method: http.MethodGet, Path: "/api/v1/apps", Scope: ScopeRead,
}

// ListAppsRequest holds the parameters of [ListApps].
type ListAppsRequest struct{ PageRequest }

// DeleteApp removes an app and its instances. It queues a remove command for
// each active node that may have an instance, and deletes the app once the last
// instance is gone. It returns 200 if all commands have finished and 202
// otherwise.
var DeleteApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodDelete, Path: "/api/v1/apps/{app}", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusAccepted},
	Errors:      []Code{NotFound, TierTooLow},
}

// RestartApp restarts an app's instances, including stopped ones. It returns
// 200 if all restart commands have finished and 202 otherwise.
var RestartApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/restart", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted},
	Errors:      []Code{NotFound, TierTooLow},
}

// StopApp stops an app's instances without removing them. [RestartApp] starts
// them again. It returns 200 if all stop commands have finished and 202
// otherwise.
var StopApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/stop", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted},
	Errors:      []Code{NotFound, TierTooLow},
}

// ChangeAppRequest identifies the app to act on.
type ChangeAppRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
}

// AppCommands is the list of commands queued by an app operation, one per node.
type AppCommands struct {
	Items       []CommandStatus `json:"items"`
	WaitApplied bool            `json:"-"`
}

// HTTPStatus returns 202 if any command is unfinished and 200 otherwise.
func (a AppCommands) HTTPStatus() int {
	for _, c := range a.Items {
		if !c.State.Terminal() {
			return http.StatusAccepted
		}
	}
	return http.StatusOK
}

// Waited reports whether the server honored "Prefer: wait".
func (a AppCommands) Waited() bool { return a.WaitApplied }

// DeployApp deploys an app's current spec as a new revision. It atomically
// creates a deployment and a command for each selected node, and returns 201.
// With "Prefer: wait=N", it returns 200 once every deploy has finished,
// successfully or not, or 202 after N seconds.
var DeployApp = Endpoint[ChangeAppRequest, DeployAppResponse]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/deployments", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted},
	Errors: []Code{
		NotFound, FileMissing, NoNodeMatches, NodeInactive, TierTooLow, SecretMissing, SecretsTooLarge, NoEncryptionKey,
	},
}

// RollbackApp redeploys the spec of an earlier revision. That spec replaces the
// app's and is deployed as a new revision with the current placement, so a
// second rollback undoes the first. Statuses are the same as for [DeployApp].
// It fails with no_earlier_revision if the revision never ran.
var RollbackApp = Endpoint[RollbackAppRequest, DeployAppResponse]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/rollback", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted},
	Errors: []Code{
		NotFound, NoEarlierRevision, FileMissing, NoNodeMatches, NodeInactive,
		TierTooLow, SecretMissing, SecretsTooLarge, NoEncryptionKey,
	},
}

// RollbackAppRequest selects the revision to roll back to.
type RollbackAppRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Revision to restore. Default: the latest earlier revision that ran.
	Revision int64 `json:"revision,omitempty" limit:"0.."`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RollbackAppRequest) Validate() error {
	if r.Revision < 0 {
		return Errorf(Invalid, "revision must be positive, or omitted for the previous revision")
	}
	return nil
}

// DeployAppResponse is the new revision and its deployments, one per node.
type DeployAppResponse struct {
	Revision    int64        `json:"revision"`
	Items       []Deployment `json:"items"`
	WaitApplied bool         `json:"-"`
}

// HTTPStatus returns 201 if the caller did not wait. Otherwise it returns 200
// if all deployments have settled and 202 if not.
func (r DeployAppResponse) HTTPStatus() int {
	settled := true
	for _, d := range r.Items {
		settled = settled && d.State.Settled()
	}
	return waitStatus(r.WaitApplied, settled)
}

// Waited reports whether the server honored "Prefer: wait".
func (r DeployAppResponse) Waited() bool { return r.WaitApplied }

func putStatus(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

func waitStatus(waited, done bool) int {
	switch {
	case !waited:
		return http.StatusCreated
	case done:
		return http.StatusOK
	}
	return http.StatusAccepted
}

// Deployment is one revision of an app on one node.
type Deployment struct {
	ID    string `json:"id"`
	AppID string `json:"app_id"`
	// App name.
	App    string `json:"app"`
	NodeID string `json:"node_id"`
	// Node name.
	Node     string `json:"node"`
	Revision int64  `json:"revision"`
	// App spec at the time of the deploy.
	Spec  AppSpec         `json:"spec"`
	State DeploymentState `json:"state"`
	// Human-readable explanation of the state.
	Message string `json:"message,omitempty"`
	// ID of the deploy command. Empty for an adopted orphan.
	CommandID string           `json:"command_id"`
	Instance  *RunningInstance `json:"instance,omitempty"`
	// Version of each secret set last delivered for this deployment, by set
	// name.
	Secrets   map[string]int64 `json:"secrets,omitempty"`
	CreatedAt time.Time        `json:"created_at"`
	UpdatedAt time.Time        `json:"updated_at"`
}

// DeploymentState is the lifecycle state of a deployment.
type DeploymentState string

// Deployment states.
const (
	// The deploy command has not been acked.
	DeploymentWaiting DeploymentState = "waiting"
	// The deploy command was acked and has no result yet.
	DeploymentStarting DeploymentState = "starting"
	// The deploy succeeded, or the agent reports the instance as running.
	DeploymentRunning DeploymentState = "running"
	// The instance is stopped and can be restarted.
	DeploymentStopped DeploymentState = "stopped"
	// The command failed, was rejected, expired or was canceled; the instance
	// failed; or the node left the cluster.
	DeploymentFailed DeploymentState = "failed"
	// A newer revision replaced this one.
	DeploymentReplaced DeploymentState = "replaced"
	// The instance was removed from the node.
	DeploymentRemoved DeploymentState = "removed"
	// The state cannot be determined, for example because the command was lost
	// or the node was revoked.
	DeploymentUnknown DeploymentState = "unknown"
)

// Settled reports whether the deploy has finished, successfully or not.
func (s DeploymentState) Settled() bool { return s != DeploymentWaiting && s != DeploymentStarting }

// RunningInstance describes the container or process of a deployment.
type RunningInstance struct {
	// ID assigned by the runtime, such as a container ID.
	ID string `json:"id"`
	// Name of the instance in the runtime.
	Name    string  `json:"name,omitempty"`
	Runtime Runtime `json:"runtime"`
	// Port the instance listens on.
	Port int `json:"port,omitempty"`
	// Node address at which the port is published, as IP:PORT.
	Publish string `json:"publish,omitempty"`
	// ID of the container image.
	Image string `json:"image,omitempty"`
	// Number of automatic restarts since the instance was created.
	Restarts  int        `json:"restarts,omitempty"`
	StartedAt *time.Time `json:"started_at,omitempty"`
	// Human-readable warnings, such as resource limits that are not enforced.
	Notes []string `json:"notes,omitempty"`
}

// ListDeployments lists deployments, newest first.
var ListDeployments = Endpoint[ListDeploymentsRequest, Page[Deployment]]{
	Method: http.MethodGet, Path: "/api/v1/deployments", Scope: ScopeRead,
}

// ListDeploymentsRequest holds the parameters of [ListDeployments].
type ListDeploymentsRequest struct {
	PageRequest
	// Filter by app ID or name.
	App string `query:"app" json:"-"`
	// Filter by node ID or name.
	Node  string          `query:"node" json:"-"`
	State DeploymentState `query:"state" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ListDeploymentsRequest) Validate() error {
	return oneOf("state", r.State, DeploymentWaiting, DeploymentStarting, DeploymentRunning, DeploymentStopped,
		DeploymentFailed, DeploymentReplaced, DeploymentRemoved, DeploymentUnknown)
}

// GetDeployment returns a deployment.
var GetDeployment = Endpoint[DeploymentRequest, Deployment]{
	Method: http.MethodGet, Path: "/api/v1/deployments/{id}", Scope: ScopeRead, Errors: []Code{NotFound},
}

// DeploymentRequest identifies a deployment.
type DeploymentRequest struct {
	ID string `path:"id" json:"-"`
}
