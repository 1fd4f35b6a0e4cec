package api

import (
	"net/http"
	"time"
)

// GetStatus returns server information and a summary of the fleet.
var GetStatus = Endpoint[StatusRequest, Status]{
	Method: http.MethodGet, Path: "/api/v1/status", Scope: ScopeRead,
}

// StatusRequest is empty.
type StatusRequest struct{}

// Status is a summary of the server and the fleet.
type Status struct {
	// Server version.
	Version     string    `json:"version"`
	ProtocolMin int       `json:"protocol_min"`
	ProtocolMax int       `json:"protocol_max"`
	StartedAt   time.Time `json:"started_at"`
	ServerTime  time.Time `json:"server_time"`
	// Advertised URL of the agent listener.
	AgentURL string `json:"agent_url"`
	// SHA-256 fingerprint of the fleet CA, in hex.
	CASHA256 string `json:"ca_sha256"`
	// Number of active nodes that are online, offline or unknown.
	Nodes map[Presence]int `json:"nodes"`
	// Number of online nodes by how they are notified of new work: stream,
	// long_poll or interval.
	ByTransport map[string]int `json:"by_transport"`
	// Seconds between heartbeats. It grows with the size of the fleet, unless it is set
	// with --heartbeat-interval.
	HeartbeatIntervalS int `json:"heartbeat_interval_s"`
	// Number of nodes awaiting approval.
	AwaitingApproval int `json:"awaiting_approval"`
	// Number of current deployments by state.
	Deployments map[DeploymentState]int `json:"deployments"`
	// Number of orphans: deployments on nodes that the server has no record of.
	Orphans int `json:"orphans"`
	// Number of unfinished commands by state.
	Commands map[State]int `json:"commands"`
	// When automatic changes were paused because the server was restored from a
	// backup. Omitted after [ResumeFleet].
	FleetPausedAt *time.Time `json:"fleet_paused_at,omitempty"`
}

// GetMetrics returns server and fleet metrics in Prometheus or OpenMetrics
// format. See docs/monitoring.md.
var GetMetrics = RawEndpoint{
	Method: http.MethodGet, Path: "/metrics", Scope: ScopeRead, ContentType: "text/plain",
	AltContentTypes: []string{"application/openmetrics-text", "application/vnd.google.protobuf"},
}

// Healthz is the liveness check. It requires no credentials.
var Healthz = Endpoint[HealthRequest, HealthResponse]{Method: http.MethodGet, Path: "/healthz", Public: true}

// Readyz is the readiness check. It succeeds if the database accepts writes and
// the server is not shutting down. It requires no credentials. Like [Healthz], it
// is also served on the agent listener.
var Readyz = Endpoint[HealthRequest, HealthResponse]{
	Method: http.MethodGet, Path: "/readyz", Public: true, Errors: []Code{Unavailable, StorageFull},
}

// HealthRequest is empty.
type HealthRequest struct{}

// HealthResponse is the result of a successful health check.
type HealthResponse struct {
	// Always "ok".
	Status string `json:"status"`
}
