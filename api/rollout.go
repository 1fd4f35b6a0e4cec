package api

import (
	"net/http"
	"time"
)

// RolloutPolicy controls how quickly a revision spreads across nodes.
type RolloutPolicy struct {
	// Nodes in the first batch, at most max_parallel. Zero disables the canary, so
	// the first batch is like any other. Default: 1.
	Canary *int `json:"canary,omitempty" limit:"0.."`
	// Nodes per batch: a number, or a percentage of the selected nodes, rounded
	// up. Default: 10%.
	MaxParallel string `json:"max_parallel,omitempty"`
	// Number of failed nodes that triggers on_failure. A failed canary node always
	// triggers it. Default: 1.
	MaxFailures int `json:"max_failures,omitempty" limit:"0.."`
	// Default: pause.
	OnFailure FailureAction `json:"on_failure,omitempty"`
	// Seconds that a batch must stay healthy before the next one starts.
	// Default: 10.
	MinHealthyS *int `json:"min_healthy_s,omitempty" limit:"0..86400"`
}

// FailureAction is what a rollout does when it reaches its failure limit.
type FailureAction string

// Failure actions.
const (
	OnFailurePause    FailureAction = "pause"    // wait for an operator
	OnFailureRollback FailureAction = "rollback" // return updated nodes to the last completed revision
)

// RolloutKind is what a rollout updates.
type RolloutKind string

// Rollout kinds.
const (
	RolloutOfApp   RolloutKind = "app"   // deploys a revision of an app
	RolloutOfAgent RolloutKind = "agent" // upgrades the agent
)

// Rollout is the progress of an app revision or an agent upgrade across its nodes.
// Its size does not depend on the number of nodes; [ListRolloutNodes] lists them.
type Rollout struct {
	ID   string      `json:"id"`
	Kind RolloutKind `json:"kind"`
	// App name and revision. Omitted for an agent upgrade.
	App      string `json:"app,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	// Target version of an agent upgrade.
	AgentVersion string `json:"agent_version,omitempty"`
	// Policy with its defaults filled in.
	Policy RolloutPolicy `json:"policy"`
	State  RolloutState  `json:"state"`
	// What the rollout is waiting for, or why it stopped.
	Message string `json:"message,omitempty"`
	// Whether the rollout is paused because the server was restored from a backup.
	// It cannot be resumed until an operator calls [ResumeFleet].
	NeedsFleetResume bool `json:"needs_fleet_resume,omitempty"`
	// Number of batches started so far.
	Batches int `json:"batches"`
	// Number of selected nodes.
	Nodes int `json:"nodes"`
	// Number of nodes by state. Zero counts are omitted.
	Counts map[RolloutNodeState]int `json:"counts"`
	// Up to 10 causes of failure, most frequent first.
	Failures []FailureGroup `json:"failures,omitempty"`
	// ID of the rollout that undoes this one, if it was rolled back.
	RollbackID string     `json:"rollback_id,omitempty"`
	CreatedAt  time.Time  `json:"created_at"`
	EndedAt    *time.Time `json:"ended_at,omitempty"`
}

// FailureGroup is a set of nodes that failed for the same reason.
type FailureGroup struct {
	Cause string `json:"cause"`
	Count int    `json:"count"`
	// Names of up to 5 of the nodes.
	Nodes []string `json:"nodes"`
}

// RolloutState is the lifecycle state of a rollout.
type RolloutState string

// Rollout states.
const (
	RolloutRunning    RolloutState = "running"     // batches are being started
	RolloutPaused     RolloutState = "paused"      // stopped by an operator, failures or a restore
	RolloutCompleted  RolloutState = "completed"   // finished; nodes that were left out are updated later
	RolloutFailed     RolloutState = "failed"      // every node failed
	RolloutRolledBack RolloutState = "rolled_back" // failures triggered an automatic rollback
	RolloutCanceled   RolloutState = "canceled"    // canceled by an operator, or the app was removed
	RolloutSuperseded RolloutState = "superseded"  // a newer rollout replaced it
)

// Terminal reports whether s is a final state.
func (s RolloutState) Terminal() bool { return s != RolloutRunning && s != RolloutPaused }

// RolloutNode is the progress of a rollout on one node.
type RolloutNode struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node  string           `json:"node"`
	State RolloutNodeState `json:"state"`
	// Batch number, starting at 1. Omitted until the node's update starts.
	Batch        int    `json:"batch,omitempty"`
	DeploymentID string `json:"deployment_id,omitempty"`
	// Progress, or why the node failed or was skipped.
	Message string `json:"message,omitempty"`
}

// RolloutNodeState is the state of a node in a rollout.
type RolloutNodeState string

// States of a node in a rollout.
const (
	RolloutNodePending   RolloutNodeState = "pending"   // waiting for its batch
	RolloutNodeUpdating  RolloutNodeState = "updating"  // its command has no result yet
	RolloutNodeSucceeded RolloutNodeState = "succeeded" // running the revision
	RolloutNodeFailed    RolloutNodeState = "failed"    // the update failed or became unhealthy
	RolloutNodeOffline   RolloutNodeState = "offline"   // will be updated when it returns
	RolloutNodeSkipped   RolloutNodeState = "skipped"   // no longer selected or eligible
)

// ListRollouts lists rollouts, newest first.
var ListRollouts = Endpoint[ListRolloutsRequest, Page[Rollout]]{
	Method: http.MethodGet, Path: "/api/v1/rollouts", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListRolloutsRequest holds the parameters of [ListRollouts].
type ListRolloutsRequest struct {
	PageRequest
	// Filter by app ID or name.
	App   string       `query:"app" json:"-"`
	State RolloutState `query:"state" json:"-"`
	Kind  RolloutKind  `query:"kind" json:"-"`
}

// Validate returns an [Invalid] error for an unknown kind or state.
func (r ListRolloutsRequest) Validate() error {
	if err := oneOf("kind", r.Kind, RolloutOfApp, RolloutOfAgent); err != nil {
		return err
	}
	return oneOf("state", r.State, RolloutRunning, RolloutPaused, RolloutCompleted, RolloutFailed,
		RolloutRolledBack, RolloutCanceled, RolloutSuperseded)
}

// GetRollout returns a rollout.
var GetRollout = Endpoint[RolloutRequest, Rollout]{
	Method: http.MethodGet, Path: "/api/v1/rollouts/{rollout}", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// RolloutRequest identifies a rollout.
type RolloutRequest struct {
	// Rollout ID, or an app name for that app's latest rollout.
	Rollout string `path:"rollout" json:"-"`
	// Seconds to wait while the rollout is running, in the form wait=30.
	Wait Wait `header:"Prefer" json:"-"`
}

// ListRolloutNodes lists the nodes of a rollout.
var ListRolloutNodes = Endpoint[ListRolloutNodesRequest, Page[RolloutNode]]{
	Method: http.MethodGet, Path: "/api/v1/rollouts/{rollout}/nodes", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListRolloutNodesRequest holds the parameters of [ListRolloutNodes].
type ListRolloutNodesRequest struct {
	PageRequest
	// Rollout ID, or an app name for that app's latest rollout.
	Rollout string           `path:"rollout" json:"-"`
	State   RolloutNodeState `query:"state" json:"-"`
}

// Validate returns an [Invalid] error for an unknown state.
func (r ListRolloutNodesRequest) Validate() error {
	return oneOf("state", r.State, RolloutNodePending, RolloutNodeUpdating, RolloutNodeSucceeded,
		RolloutNodeFailed, RolloutNodeOffline, RolloutNodeSkipped)
}

// PauseRollout stops starting batches. Updates that have begun continue.
var PauseRollout = Endpoint[ChangeRolloutRequest, Rollout]{
	Method: http.MethodPost, Path: "/api/v1/rollouts/{rollout}/pause", Scope: ScopeOperate,
	Errors:                []Code{NotFound, RolloutFinished},
	AllowAppLimitedTokens: true,
}

// ResumeRollout continues a paused rollout, retrying its failed nodes first. It
// requires the admin scope for an agent upgrade or for an app that has host access,
// such as a privileged container. A rollout that was paused because the server was
// restored from a backup cannot be resumed until an operator calls [ResumeFleet].
var ResumeRollout = Endpoint[ResumeRolloutRequest, Rollout]{
	Method: http.MethodPost, Path: "/api/v1/rollouts/{rollout}/resume", Scope: ScopeDeploy,
	Errors:                []Code{NotFound, RolloutFinished},
	AllowAppLimitedTokens: true,
}

// CancelRollout ends a rollout. For an app, it cancels the commands that agents have
// not yet acknowledged. For an agent upgrade, it cancels the upgrade requests that
// agents have not yet fetched. Nodes that were already updated keep the revision
// until the next deploy or rollback.
var CancelRollout = Endpoint[ChangeRolloutRequest, Rollout]{
	Method: http.MethodPost, Path: "/api/v1/rollouts/{rollout}/cancel", Scope: ScopeOperate,
	Errors:                []Code{NotFound, RolloutFinished},
	AllowAppLimitedTokens: true,
}

// ChangeRolloutRequest identifies the rollout to act on.
type ChangeRolloutRequest struct {
	WriteOptions
	// Rollout ID, or an app name for that app's latest rollout.
	Rollout string `path:"rollout" json:"-"`
}

// ResumeRolloutRequest identifies the rollout to resume.
type ResumeRolloutRequest struct {
	ChangeRolloutRequest
	// Continue without the nodes that have failed so far.
	SkipFailed bool `json:"skip_failed,omitempty"`
}
