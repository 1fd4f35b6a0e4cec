package api

import (
	"cmp"
	"net/http"
	"time"
)

// UnexpectedDeployment describes a deployment that exists on a node but is not
// listed in active_deployments of the heartbeat response. It includes everything
// that the server needs to adopt the deployment. See PROTOCOL.md, "Orphans".
type UnexpectedDeployment struct {
	DeploymentReport
	AppID string `json:"app_id"`
	// App name.
	App      string `json:"app"`
	Revision int64  `json:"revision" limit:"1..1000000000"`
	// Image used for each service, by service name.
	Images map[string]NodeImage `json:"images,omitempty"`
	// The recovery_data that came with the deploy command: a copy of the revision
	// that only the server can decrypt. Omitted if the agent has lost it.
	RecoveryData []byte `json:"recovery_data,omitempty"`
}

// MaxOrphans limits the [Orphan] records stored per node, so that a compromised
// node cannot fill the database.
const MaxOrphans = 100

// Validate returns an [Invalid] error for the first invalid field.
func (u UnexpectedDeployment) Validate() error {
	if err := u.DeploymentReport.Validate(); err != nil {
		return err
	}
	if !isIdentifier(u.DeploymentID, 64) {
		return Errorf(Invalid, "deployment_id is required")
	}
	if ValidName(u.AppID) {
		return Errorf(Invalid, "app_id must be an ID, not a name")
	}
	if u.Revision < 1 || u.Revision > 1e9 {
		return Errorf(Invalid, "revision must be 1 to 1000000000")
	}
	return cmp.Or(validateApp(u.AppID, u.App), validateImages(u.Images))
}

// Orphan is a deployment on a node that the server has no record of, for example
// after a restore from an older backup. Apart from the node, spec and
// found_at, its fields are reported by the node and are not verified.
type Orphan struct {
	// Deployment ID.
	ID    string `json:"id"`
	AppID string `json:"app_id"`
	// App name.
	App    string `json:"app"`
	NodeID string `json:"node_id"`
	// Node name.
	Node     string `json:"node"`
	Revision int64  `json:"revision"`
	// Redacted spec, from the encrypted copy of the revision that the node stored
	// (recovery_data). If the spec is omitted, the orphan cannot be adopted.
	Spec *AppSpec `json:"spec,omitempty"`
	// One of running, degraded, stopped or unknown.
	State DeploymentState `json:"state"`
	// Human-readable explanation of the state.
	Message   string     `json:"message,omitempty"`
	Instances []Instance `json:"instances,omitempty"`
	// Time at which the server first received a report of the orphan.
	FoundAt time.Time `json:"found_at"`
}

// ListOrphans lists orphans, newest deployment first.
var ListOrphans = Endpoint[ListOrphansRequest, Page[Orphan]]{
	Method: http.MethodGet, Path: "/api/v1/orphans", Scope: ScopeRead,
}

// ListOrphansRequest holds the parameters of [ListOrphans].
type ListOrphansRequest struct {
	PageRequest
	// Filter by app ID or name, as reported by the node.
	App string `query:"app" json:"-"`
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
}

// AdoptOrphan turns an orphan into a deployment of the app with the same name,
// without restarting it. If there is no such app, it is created from the
// orphan's spec and node. Review the spec first, because a later rollback can
// deploy it to all of the app's nodes. It fails with spec_unknown if the orphan
// has no spec.
var AdoptOrphan = Endpoint[AdoptOrphanRequest, Deployment]{
	Method: http.MethodPost, Path: "/api/v1/orphans/{id}/adopt", Scope: ScopeDeploy,
	Errors: []Code{NotFound, NameTaken, SpecUnknown, RouteConflict},
}

// AdoptOrphanRequest identifies the orphan to adopt.
type AdoptOrphanRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// RemoveOrphan queues a remove command for an orphan. The orphan remains listed
// until the command succeeds. It returns 200 if the command has finished and
// 202 otherwise.
var RemoveOrphan = Endpoint[RemoveOrphanRequest, AppCommands]{
	Method: http.MethodDelete, Path: "/api/v1/orphans/{id}", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusAccepted},
	Errors:      []Code{NotFound, TierTooLow},
}

// RemoveOrphanRequest identifies the orphan to remove.
type RemoveOrphanRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
