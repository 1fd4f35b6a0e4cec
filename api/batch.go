package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// CreateBatch sends a command to every active node that matches a set of
// labels. Each node gets its own command, online nodes first. It returns 201,
// or fails with no_node_matches. With "Prefer: wait=N", it returns 200 once the
// batch has finished, or 202 after N seconds.
var CreateBatch = Endpoint[CreateBatchRequest, CreateBatchResponse]{
	Method: http.MethodPost, Path: "/api/v1/batches", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted}, Errors: []Code{NoNodeMatches},
}

// CreateBatchRequest describes a command and the nodes to run it on.
type CreateBatchRequest struct {
	WriteOptions
	// Selects every active node that has all of these labels. Required unless
	// ingress is set.
	Labels Labels `json:"labels,omitempty" limit:"..32"`
	// Select only nodes that have ingress enabled. Cannot be combined with
	// late_joiners.
	Ingress bool `json:"ingress,omitempty"`
	// Command kind. See PROTOCOL.md, "Command kinds".
	Kind string `json:"kind" limit:"1.."`
	// Kind-specific payload, at most 256 KiB, shared by all nodes.
	Payload json.RawMessage `json:"payload"`
	// Seconds from queuing until each command expires if not acked. Default:
	// 900.
	ExpiresInS int `json:"expires_in_s,omitempty" limit:"0..2592000"`
	// Maximum number of unfinished commands at a time. Default: unlimited.
	MaxParallel int `json:"max_parallel,omitempty" limit:"0.."`
	// Pause after this many commands finish in a state other than succeeded,
	// superseded or canceled. Default: never pause.
	MaxFailures int `json:"max_failures,omitempty" limit:"0.."`
	// Also include nodes that become active or gain the labels while the batch
	// runs.
	LateJoiners bool `json:"late_joiners,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r CreateBatchRequest) Validate() error {
	switch {
	case r.Ingress && r.LateJoiners:
		return Errorf(Invalid, "ingress cannot be combined with late_joiners")
	case len(r.Labels) == 0 && !r.Ingress:
		return Errorf(Invalid, "labels are required to select the target nodes")
	case r.MaxParallel < 0:
		return Errorf(Invalid, "max_parallel must not be negative (0 means unlimited)")
	case r.MaxFailures < 0:
		return Errorf(Invalid, "max_failures must not be negative (0 means never pause)")
	}
	if err := r.Labels.Validate(); err != nil {
		return err
	}
	return SendCommandRequest{Node: "-", Kind: r.Kind, ExpiresInS: r.ExpiresInS}.Validate()
}

// Batch is a command sent to multiple nodes, with its progress.
type Batch struct {
	ID          string          `json:"id"`
	Kind        string          `json:"kind"`
	Payload     json.RawMessage `json:"payload"`
	Labels      Labels          `json:"labels"`
	MaxParallel int             `json:"max_parallel,omitempty"`
	MaxFailures int             `json:"max_failures,omitempty"`
	LateJoiners bool            `json:"late_joiners,omitempty"`
	State       BatchState      `json:"state"`
	// App name, if the batch was created by starting, stopping, restarting or
	// removing an app. Such a batch has no labels.
	App string `json:"app,omitempty"`
	// Whether a server restore paused the batch. If so, it queues no commands
	// until an operator calls [ResumeBatch] or [ResumeFleet].
	PausedByRestore bool `json:"paused_by_restore,omitempty"`
	// Number of target nodes.
	Nodes int `json:"nodes"`
	// Number of nodes whose command has not been queued yet.
	Waiting int `json:"waiting"`
	// Number of commands by state. Zero counts are omitted.
	Commands  map[State]int `json:"commands"`
	CreatedAt time.Time     `json:"created_at"`
	EndedAt   *time.Time    `json:"ended_at,omitempty"`
}

// Failures returns the number of commands for which [State.Failure] is true.
func (b Batch) Failures() (n int) {
	for state, count := range b.Commands {
		if state.Failure() {
			n += count
		}
	}
	return n
}

// BatchState is the lifecycle state of a batch.
type BatchState string

// Batch states.
const (
	// Commands are being queued or are running.
	BatchRunning BatchState = "running"
	// The failure limit was reached. Existing commands continue, but no more
	// are queued until the batch is resumed.
	BatchPaused BatchState = "paused"
	// Every command has finished, successfully or not.
	BatchDone BatchState = "done"
	// An operator canceled the batch. Acked commands continue.
	BatchCanceled BatchState = "canceled"
)

// Terminal reports whether s is a final state.
func (s BatchState) Terminal() bool { return s == BatchDone || s == BatchCanceled }

// CreateBatchResponse is the current state of the new batch.
type CreateBatchResponse struct {
	Batch
	// Whether the server waited for completion, even if the wait timed out.
	WaitApplied bool `json:"-"`
}

// HTTPStatus returns 201 if the caller did not wait. Otherwise it returns 200
// if the batch has finished and 202 if not.
func (r CreateBatchResponse) HTTPStatus() int { return waitStatus(r.WaitApplied, r.State.Terminal()) }

// Waited reports whether the server honored "Prefer: wait".
func (r CreateBatchResponse) Waited() bool { return r.WaitApplied }

// Location returns the URL path of the batch.
func (r CreateBatchResponse) Location() string { return "/api/v1/batches/" + r.ID }

// ListBatches lists batches, newest first.
var ListBatches = Endpoint[ListBatchesRequest, Page[Batch]]{
	Method: http.MethodGet, Path: "/api/v1/batches", Scope: ScopeRead,
}

// ListBatchesRequest holds the parameters of [ListBatches].
type ListBatchesRequest struct{ PageRequest }

// GetBatch returns a batch. Use [ListCommands] to list its commands.
var GetBatch = Endpoint[BatchRequest, Batch]{
	Method: http.MethodGet, Path: "/api/v1/batches/{id}", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// BatchRequest identifies a batch.
type BatchRequest struct {
	ID string `path:"id" json:"-"`
	// Seconds to wait for the batch to finish, in the form wait=30.
	Wait Wait `header:"Prefer" json:"-"`
}

// ResumeBatch resumes a batch that was paused by failures or by a server restore.
// Earlier failures no longer count toward max_failures. It fails with
// batch_finished if the batch is done or canceled.
var ResumeBatch = Endpoint[ChangeBatchRequest, Batch]{
	Method: http.MethodPost, Path: "/api/v1/batches/{id}/resume", Scope: ScopeDeploy,
	Errors: []Code{NotFound, BatchFinished},
}

// CancelBatch cancels a batch's unacked commands and stops queuing new ones. It
// fails with batch_finished if the batch has already finished.
var CancelBatch = Endpoint[ChangeBatchRequest, Batch]{
	Method: http.MethodPost, Path: "/api/v1/batches/{id}/cancel", Scope: ScopeOperate,
	Errors: []Code{NotFound, BatchFinished},
}

// ChangeBatchRequest identifies the batch to act on.
type ChangeBatchRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
