package api

import (
	"net/http"
	"time"
)

// GetUpgrade returns an envelope that contains the calling node's [UpgradeDocument].
// The endpoint accepts every protocol version and its format never changes,
// so that an outdated agent can upgrade. See PROTOCOL.md, "Agent upgrades".
var GetUpgrade = Endpoint[DocumentRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/upgrade", AnyProtocol: true,
}

// UpgradeDocument names the agent version that a node should run.
type UpgradeDocument struct {
	// Version of the document, comparable to `cursors.upgrade` in a heartbeat
	// response.
	Cursor int64 `json:"cursor"`
	// Omitted if the node should keep its current version.
	Desired *DesiredVersion `json:"desired,omitempty"`
}

// DesiredVersion is a request that a node run a version of the agent.
type DesiredVersion struct {
	// Identifies the request. An agent does not repeat a request that has succeeded
	// or failed; to retry, the server issues a new ID.
	ID      string `json:"id"`
	Version string `json:"version"`
	// One binary per platform.
	Binaries []AgentBinary `json:"binaries"`
}

// PostUpgradeReport reports the progress or outcome of an upgrade request. Like
// [GetUpgrade], it accepts every protocol version and its format never
// changes. A report about anything but the node's current upgrade request is
// accepted and ignored.
var PostUpgradeReport = Endpoint[UpgradeReport, UpgradeReportResponse]{
	Method: http.MethodPost, Path: "/agent/v1/upgrade/report", AnyProtocol: true,
}

// UpgradeReport is an agent's report about a [DesiredVersion].
type UpgradeReport struct {
	// ID of the request.
	ID    string       `json:"id"`
	State UpgradeState `json:"state"`
	// Version of the agent that sends the report.
	RunningVersion string `json:"running_version"`
	// Progress, or the reason for a failure. Truncated to 4 KiB.
	Message string `json:"message,omitempty"`
}

// UpgradeReportResponse is the empty response to an [UpgradeReport].
type UpgradeReportResponse struct{}

// UpgradeState is the state of an upgrade request on one node.
type UpgradeState string

// Upgrade states.
const (
	UpgradePending     UpgradeState = "pending"     // the agent has not reported yet
	UpgradeDownloading UpgradeState = "downloading" // downloading and checking the binary
	UpgradeWaiting     UpgradeState = "waiting"     // waiting for running commands to finish
	UpgradeTrial       UpgradeState = "trial"       // the new version runs but is not yet confirmed
	UpgradeSucceeded   UpgradeState = "succeeded"   // the new version is confirmed
	UpgradeFailed      UpgradeState = "failed"      // the agent did not switch
	UpgradeRolledBack  UpgradeState = "rolled_back" // the agent switched, then reverted to the previous version
)

// Terminal reports whether the upgrade has finished. A request that succeeded
// can still be rolled back if the new version later fails to start.
func (s UpgradeState) Terminal() bool {
	return s == UpgradeSucceeded || s == UpgradeFailed || s == UpgradeRolledBack
}

// NodeUpgrade is a node's most recent upgrade request.
type NodeUpgrade struct {
	DesiredVersion string       `json:"desired_version"`
	State          UpgradeState `json:"state"`
	// Progress, or the reason for a failure.
	Message   string    `json:"message,omitempty"`
	RolloutID string    `json:"rollout_id"`
	UpdatedAt time.Time `json:"updated_at"`
}

// UpgradeAgents starts a rollout that moves the selected nodes to an agent release,
// which may be older than their current version. The rollout endpoints show
// and control it. A node that is offline when the rollout completes upgrades
// when it returns. With dry_run, it returns 200 and changes nothing.
var UpgradeAgents = Endpoint[UpgradeAgentsRequest, UpgradeAgentsResponse]{
	Method: http.MethodPost, Path: "/api/v1/upgrades", Scope: ScopeAdmin,
	Status: http.StatusCreated, AltStatuses: []int{http.StatusOK},
	Errors: []Code{NotFound, WrongNodeKind, NoNodeMatches, NoEligibleNode},
}

// UpgradeAgentsRequest selects a release and the nodes to upgrade.
type UpgradeAgentsRequest struct {
	WriteOptions
	// The nodes are selected once; nodes that match later are not upgraded.
	NodeSelector
	// Version of a release. A leading "v" is ignored.
	Version string `json:"version"`
	// The only supported on_failure is pause, because a node whose upgrade fails
	// reverts to its previous version by itself.
	Rollout RolloutPolicy `json:"rollout,omitzero"`
	// Return the plan without upgrading.
	DryRun bool `json:"dry_run,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r UpgradeAgentsRequest) Validate() error {
	if _, err := ParseVersion(r.Version); err != nil {
		return err
	}
	if r.IsEmpty() {
		return Errorf(Invalid, "one of nodes, labels and all_nodes is required")
	}
	if r.Rollout.OnFailure == OnFailureRollback {
		return Errorf(Invalid, "rollout.on_failure must be pause; a node that fails to upgrade rolls itself back")
	}
	if err := r.NodeSelector.Validate(); err != nil {
		return err
	}
	return r.Rollout.Validate()
}

// UpgradeAgentsResponse is the plan of an upgrade and the rollout that carries it out.
type UpgradeAgentsResponse struct {
	Version string `json:"version"`
	// Number of nodes to upgrade, including those that are offline.
	Upgrading int `json:"upgrading"`
	// Number of the nodes to upgrade that are offline.
	Offline int `json:"offline"`
	// Number of selected nodes that already run the version.
	UpToDate int `json:"up_to_date"`
	// Selected nodes that cannot be upgraded, grouped by reason.
	Skipped []FailureGroup `json:"skipped,omitempty"`
	// Omitted for a dry run, and if no node needs an upgrade.
	Rollout *Rollout `json:"rollout,omitempty"`
}

// HTTPStatus returns 201 if a rollout was started and 200 otherwise.
func (r UpgradeAgentsResponse) HTTPStatus() int {
	if r.Rollout == nil {
		return http.StatusOK
	}
	return http.StatusCreated
}
