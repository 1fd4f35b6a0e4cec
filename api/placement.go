package api

import (
	"net/http"
)

// ListPlacement explains for each active node whether it should run an app.
var ListPlacement = Endpoint[ListPlacementRequest, Page[NodePlacement]]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/placement", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListPlacementRequest holds the parameters of [ListPlacement].
type ListPlacementRequest struct {
	PageRequest
	// App ID or name.
	App string `path:"app" json:"-"`
}

// NodePlacement is the scheduler's decision about one app and node.
type NodePlacement struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	// Whether the node should have the app.
	Selected bool `json:"selected"`
	// Why the node was or was not selected, and what it is waiting for.
	Reason string `json:"reason"`
	// Revision that the node has now, if any.
	Revision int64 `json:"revision,omitempty"`
}

// Availability determines whether the scheduler may use a node.
type Availability string

// Node availabilities.
const (
	Schedulable Availability = "schedulable" // accepts apps
	Cordoned    Availability = "cordoned"    // keeps and updates its apps, but gets no others
	Draining    Availability = "draining"    // cordoned, and its apps are being moved away
)

// UpdateNode changes a node's name, labels or availability. Labels also determine
// which secret sets and SSH grants the node receives. Changing the labels or the
// name requires the admin scope. Apps that are placed on the node by name stay on
// it after a rename. The node must be active or awaiting approval. Apps are added
// and removed in the background.
var UpdateNode = Endpoint[UpdateNodeRequest, NodeUpdate]{
	Method: http.MethodPatch, Path: "/api/v1/nodes/{node}", Scope: ScopeDeploy,
	Errors: []Code{NotFound, NodeInactive, WrongNodeKind, NameTaken, SecretsTooLarge, TooLarge},
}

// UpdateNodeRequest describes changes to a node. Omitted fields are unchanged.
type UpdateNodeRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	// New name.
	Name string `json:"name,omitempty"`
	// Labels to add or change.
	SetLabels Labels `json:"set_labels,omitempty"`
	// Keys of labels to delete. Keys that the node does not have are ignored.
	UnsetLabels  []string     `json:"unset_labels,omitempty"`
	Availability Availability `json:"availability,omitempty"`
	// Report the effect without changing anything.
	DryRun bool `json:"dry_run,omitempty"`
}

// ChangesNameOrLabels reports whether the request requires the admin scope.
func (r UpdateNodeRequest) ChangesNameOrLabels() bool {
	return r.Name != "" || len(r.SetLabels) > 0 || len(r.UnsetLabels) > 0
}

// Validate returns an [Invalid] error for the first invalid field.
func (r UpdateNodeRequest) Validate() (err error) {
	if !r.ChangesNameOrLabels() && r.Availability == "" {
		return Errorf(Invalid, "specify at least one of name, set_labels, unset_labels and availability")
	}
	v := validator{err: &err}
	v.check(r.Name == "" || ValidName(r.Name),
		"name", "must be 1 to 40 lowercase letters, digits or hyphens (example: web-1)")
	v.oneOf("availability", string(r.Availability), string(Schedulable), string(Cordoned), string(Draining))
	for _, key := range r.UnsetLabels {
		_, set := r.SetLabels[key]
		v.check(isLabelKey(key), "unset_labels", "%q is not a label key (example: site)", Truncate(key, 70))
		v.check(!set, "unset_labels", "label %s cannot be both set and unset", key)
	}
	if err != nil {
		return err
	}
	return r.SetLabels.Validate()
}

// NodeUpdate is a changed node and the effect on its apps.
type NodeUpdate struct {
	Node Node      `json:"node"`
	Apps []NodeApp `json:"apps"`
}

// NodeApp describes what the server will do with one app on a node.
type NodeApp struct {
	// App name. It is empty if the entry is about a database.
	App string `json:"app"`
	// Name of a managed database, such as one that blocks a drain.
	Database string          `json:"database,omitempty"`
	Action   PlacementAction `json:"action"`
	Reason   string          `json:"reason,omitempty"`
}

// Name returns the app's name, or a description such as "database orders".
func (a NodeApp) Name() string {
	if a.Database != "" {
		return "database " + a.Database
	}
	return a.App
}

// PlacementAction is a pending change to an app on a node.
type PlacementAction string

// Placement actions.
const (
	PlacementKeep    PlacementAction = "keep"    // nothing changes
	PlacementAdd     PlacementAction = "add"     // the node gets the app
	PlacementUpdate  PlacementAction = "update"  // the app is deployed again
	PlacementMove    PlacementAction = "move"    // the app is removed once its replacement is healthy
	PlacementRemove  PlacementAction = "remove"  // the app is removed; its volumes remain
	PlacementBlocked PlacementAction = "blocked" // the app should leave the node but cannot
)

// ListNodeApps lists the apps that a node has or is about to get. A drain is
// complete when the list is empty.
var ListNodeApps = Endpoint[ListNodeAppsRequest, Page[NodeApp]]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/apps", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// ListNodeAppsRequest holds the parameters of [ListNodeApps].
type ListNodeAppsRequest struct {
	PageRequest
	// Node ID or name.
	Node string `path:"node" json:"-"`
}

// DeleteNode revokes a node if necessary and removes it from the list of nodes.
// Unless forced, it fails with node_in_use if the node is active and has apps. The
// node's record remains available by ID for 30 days, so that the server can notify
// the agent of the revocation.
var DeleteNode = Endpoint[DeleteNodeRequest, Node]{
	Method: http.MethodDelete, Path: "/api/v1/nodes/{node}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInUse},
}

// DeleteNodeRequest identifies the node to remove.
type DeleteNodeRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	// Remove the node even if it has apps. They keep running there, unmanaged.
	Force bool `query:"force" json:"-"`
}
