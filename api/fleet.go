package api

import (
	"net/http"
	"time"
)

// Fleet reports whether the server may change nodes automatically. After a
// restore from a backup, the server's desired state may be stale, so
// automatic changes are paused until an operator resumes them.
type Fleet struct {
	// Whether rollouts, placement, ingress and mesh changes, and garbage collection are paused.
	Paused   bool       `json:"paused"`
	PausedAt *time.Time `json:"paused_at,omitempty"`
	// Number of active nodes that have not reported their apps since the restore.
	UnreportedNodes int `json:"unreported_nodes,omitempty"`
}

// GetFleet reports whether automatic changes are paused.
var GetFleet = Endpoint[FleetRequest, Fleet]{
	Method: http.MethodGet, Path: "/api/v1/fleet", Scope: ScopeRead,
}

// FleetRequest is empty.
type FleetRequest struct{}

// ListDifferences lists the actions that the server plans for the nodes that differ
// from their desired state, as shown by "beckon fleet diff".
var ListDifferences = Endpoint[ListDifferencesRequest, Page[Difference]]{
	Method: http.MethodGet, Path: "/api/v1/fleet/differences", Scope: ScopeRead,
}

// ListDifferencesRequest holds the parameters of [ListDifferences].
type ListDifferencesRequest struct{ PageRequest }

// Difference is the planned action for something on a node, usually an app, that is
// not in its desired state. It is a row of "beckon fleet diff", not a diff between
// two revisions.
//
// If the app field is empty, the difference concerns a database, the agent's version,
// the mesh, the resources collected from a Kubernetes cluster or, if none of these,
// the node's ingress settings.
type Difference struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	NodeApp
	// Revision that the node should have, if any.
	DesiredRevision int64 `json:"desired_revision,omitempty"`
	// Revision that the node has, if any.
	ActualRevision int64 `json:"actual_revision,omitempty"`
	// Version that an upgrade will move the agent to, and the version that it runs.
	DesiredAgentVersion string `json:"desired_agent_version,omitempty"`
	ActualAgentVersion  string `json:"actual_agent_version,omitempty"`
	// Whether the node's mesh settings, address or peers differ from the desired state.
	Mesh bool `json:"mesh,omitempty"`
	// Which resources will be collected from a Kubernetes cluster once the fleet is
	// resumed. Every active cluster is listed while the fleet is paused, because a
	// restore may have widened its scope.
	Scope *InventoryScope `json:"scope,omitempty"`
}

// Name returns what differs, such as an app's name or "(agent)".
func (d Difference) Name() string {
	switch {
	case d.DesiredAgentVersion != "":
		return "(agent)"
	case d.Mesh:
		return "(mesh)"
	case d.Scope != nil:
		return "(inventory)"
	case d.NodeApp.Name() == "":
		return "(ingress)"
	}
	return d.NodeApp.Name()
}

// ResumeFleet allows automatic changes again after a restore. It is idempotent.
var ResumeFleet = Endpoint[ResumeFleetRequest, Fleet]{
	Method: http.MethodPost, Path: "/api/v1/fleet/resume", Scope: ScopeAdmin,
}

// ResumeFleetRequest is empty.
type ResumeFleetRequest struct{ WriteOptions }
