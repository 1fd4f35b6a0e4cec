package api

import (
	"net/http"
	"time"
)

// Deployment is one revision of an app on one node.
type Deployment struct {
	ID    string `json:"id"`
	AppID string `json:"app_id"`
	// App name.
	App    string `json:"app"`
	NodeID string `json:"node_id"`
	// Node name.
	Node     string          `json:"node"`
	Revision int64           `json:"revision"`
	State    DeploymentState `json:"state"`
	// Human-readable explanation of the state.
	Message string `json:"message,omitempty"`
	// Last heartbeat of the node, if it is offline. The state and instances are
	// then the last ones reported.
	NodeOfflineSince *time.Time `json:"node_offline_since,omitempty"`
	// ID of the deploy command. Empty if the deployment was found on the node and
	// adopted with [AdoptOrphan].
	CommandID string     `json:"command_id"`
	Instances []Instance `json:"instances,omitempty"`
	// Image that the node uses for each service, by service name.
	Images map[string]NodeImage `json:"images,omitempty"`
	// Notices from the node, such as the use of a cached image.
	Warnings []string `json:"warnings,omitempty"`
	// Version of each secret set, by set name.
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
	// Every instance is ready, completed or stopped on request.
	DeploymentRunning DeploymentState = "running"
	// The deploy succeeded, but at least one instance is now unhealthy or down.
	DeploymentDegraded DeploymentState = "degraded"
	// An operator stopped every service.
	DeploymentStopped DeploymentState = "stopped"
	// The command failed, was rejected, expired or was canceled, or the node left
	// the fleet.
	DeploymentFailed DeploymentState = "failed"
	// A newer revision replaced this one.
	DeploymentReplaced DeploymentState = "replaced"
	// The app was removed from the node.
	DeploymentRemoved DeploymentState = "removed"
	// The state cannot be determined, for example because the command was lost
	// or the node was revoked.
	DeploymentUnknown DeploymentState = "unknown"
)

// Settled reports whether the deploy has finished, successfully or not.
func (s DeploymentState) Settled() bool { return s != DeploymentWaiting && s != DeploymentStarting }

// Instance is one replica of a service: a container or a process.
type Instance struct {
	Service string `json:"service"`
	// Replica number, starting at 1.
	Replica int `json:"replica"`
	// ID assigned by the runtime. Omitted if the instance does not exist.
	ID string `json:"id,omitempty"`
	// Name of the instance in the runtime.
	Name    string        `json:"name,omitempty"`
	Runtime Runtime       `json:"runtime"`
	State   InstanceState `json:"state"`
	// Combined result of the health check and readiness probe, if there are any.
	Health InstanceHealth `json:"health,omitempty"`
	// Why the instance is not ready.
	Message string `json:"message,omitempty"`
	// Published ports, including those assigned automatically.
	Ports []Port `json:"ports,omitempty"`
	// Number of automatic restarts.
	Restarts  int        `json:"restarts,omitempty"`
	StartedAt *time.Time `json:"started_at,omitempty"`
	// Notices, such as resource limits that are not enforced.
	Warnings []string `json:"warnings,omitempty"`
}

// Ready reports whether the instance is running and passes its checks.
func (i Instance) Ready() bool {
	return i.State == InstanceRunning && (i.Health == "" || i.Health == Healthy)
}

// InstanceState is the lifecycle state of an instance.
type InstanceState string

// Instance states.
const (
	InstancePending    InstanceState = "pending"    // not yet created or started
	InstanceRunning    InstanceState = "running"    // running, though not necessarily healthy
	InstanceRestarting InstanceState = "restarting" // crashed recently and is being restarted
	InstanceStopped    InstanceState = "stopped"    // stopped by an operator
	InstanceCompleted  InstanceState = "completed"  // exited with code 0 and will not be restarted
	InstanceFailed     InstanceState = "failed"     // cannot start, or crashed and will not be restarted
)

// InstanceHealth is the result of an instance's checks.
type InstanceHealth string

// Check results.
const (
	HealthStarting InstanceHealth = "starting"  // no result yet
	Healthy        InstanceHealth = "healthy"   // all checks pass
	Unhealthy      InstanceHealth = "unhealthy" // a check has failed repeatedly
)

// NodeImage identifies the image that a node uses for a service.
type NodeImage struct {
	// Image ID in the node's engine.
	ID string `json:"id,omitempty"`
	// Manifest digest, as sha256:HEX. Omitted if the image is not from a registry.
	Digest string `json:"digest,omitempty"`
}

// ListDeployments lists deployments, newest first.
var ListDeployments = Endpoint[ListDeploymentsRequest, Page[Deployment]]{
	Method: http.MethodGet, Path: "/api/v1/deployments", Scope: ScopeRead,
	AllowAppLimitedTokens: true,
}

// ListDeploymentsRequest holds the parameters of [ListDeployments].
type ListDeploymentsRequest struct {
	PageRequest
	// Filter by app ID or name.
	App string `query:"app" json:"-"`
	// Filter by node ID or name.
	Node  string          `query:"node" json:"-"`
	State DeploymentState `query:"state" json:"-"`
	// Omit deployments that failed, were replaced or were removed.
	Active bool `query:"active" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ListDeploymentsRequest) Validate() error {
	return oneOf("state", r.State, DeploymentWaiting, DeploymentStarting, DeploymentRunning, DeploymentStopped,
		DeploymentDegraded, DeploymentFailed, DeploymentReplaced, DeploymentRemoved, DeploymentUnknown)
}

// GetDeployment returns a deployment.
var GetDeployment = Endpoint[DeploymentRequest, Deployment]{
	Method: http.MethodGet, Path: "/api/v1/deployments/{id}", Scope: ScopeRead, Errors: []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// DeploymentRequest identifies a deployment.
type DeploymentRequest struct {
	ID string `path:"id" json:"-"`
}
