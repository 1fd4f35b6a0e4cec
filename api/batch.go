package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// CreateBatch sends a command to every active node that has all of the labels: one a
// node, as many at a time as it says (PROTOCOL.md section 13.8). With "Prefer: wait=N"
// the answer is 200 when the batch has ended, or 202 after N seconds.
var CreateBatch = Endpoint[CreateBatchRequest, CreateBatchResponse]{
	Method: http.MethodPost, Path: "/api/v1/batches", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted}, Errors: []Code{NoNodeMatches},
}

// CreateBatchRequest names the nodes by labels, and a kind with its payload.
type CreateBatchRequest struct {
	WriteOptions
	Labels      Labels          `json:"labels" limit:"1..32"`
	Kind        string          `json:"kind" limit:"1.."`                          // PROTOCOL.md section 6 lists them
	Payload     json.RawMessage `json:"payload"`                                   // of the kind
	ExpiresInS  int             `json:"expires_in_s,omitempty" limit:"0..2592000"` // of each command, from when it is queued: 900 unless said
	MaxParallel int             `json:"max_parallel,omitempty" limit:"0.."`        // commands that may be open at a time; all unless said
	MaxFailures int             `json:"max_failures,omitempty" limit:"0.."`        // when so many have failed, the batch pauses; never unless said
	LateJoiners bool            `json:"late_joiners,omitempty"`                    // also nodes that become active, or get the labels, while it runs
}

// Validate wants labels and a kind, and bounds the numbers.
func (r CreateBatchRequest) Validate() error {
	switch {
	case len(r.Labels) == 0:
		return Errorf(Invalid, "labels are required: the nodes that have all of them get the command")
	case r.MaxParallel < 0:
		return Errorf(Invalid, "max_parallel must not be below 0; 0 is all at a time")
	case r.MaxFailures < 0:
		return Errorf(Invalid, "max_failures must not be below 0; 0 is never to pause")
	}
	if err := r.Labels.Validate(); err != nil {
		return err
	}
	return SendCommandRequest{Node: "-", Kind: r.Kind, ExpiresInS: r.ExpiresInS}.Validate()
}

// Batch is one command for many nodes.
type Batch struct {
	ID          string          `json:"id"`
	Kind        string          `json:"kind"`
	Payload     json.RawMessage `json:"payload"`
	Labels      Labels          `json:"labels"`
	MaxParallel int             `json:"max_parallel,omitempty"`
	MaxFailures int             `json:"max_failures,omitempty"`
	LateJoiners bool            `json:"late_joiners,omitempty"`
	State       BatchState      `json:"state"`
	Nodes       int             `json:"nodes"`    // that it is for
	Waiting     int             `json:"waiting"`  // those whose command is not queued yet
	Commands    map[State]int   `json:"commands"` // of the others, how many are in a state; a state without any is absent
	CreatedAt   time.Time       `json:"created_at"`
	EndedAt     *time.Time      `json:"ended_at,omitempty"`
}

// Failures is how many of its commands did not do what they were to.
func (b Batch) Failures() (n int) {
	for state, some := range b.Commands {
		if state.Failure() {
			n += some
		}
	}
	return n
}

// BatchState is where a batch stands.
type BatchState string

// The states of a batch. A paused one queues nothing more until it is resumed; what
// is open goes on.
const (
	BatchRunning  BatchState = "running"
	BatchPaused   BatchState = "paused"
	BatchDone     BatchState = "done"     // every command has ended, well or not
	BatchCanceled BatchState = "canceled" // by an operator
)

// Terminal reports whether nothing can follow s.
func (s BatchState) Terminal() bool { return s == BatchDone || s == BatchCanceled }

// CreateBatchResponse is the batch as it stands.
type CreateBatchResponse struct {
	Batch
	WaitApplied bool `json:"-"` // the caller waited for the end, in vain or not
}

// HTTPStatus is 201; for a caller who waited it is 200 when the batch has ended, else
// 202.
func (r CreateBatchResponse) HTTPStatus() int { return waitStatus(r.WaitApplied, r.State.Terminal()) }

// Waited reports whether the caller's wish to wait was followed.
func (r CreateBatchResponse) Waited() bool { return r.WaitApplied }

// Location is where the batch can be looked at.
func (r CreateBatchResponse) Location() string { return "/api/v1/batches/" + r.ID }

// ListBatches lists batches, the newest first.
var ListBatches = Endpoint[ListBatchesRequest, Page[Batch]]{Method: http.MethodGet, Path: "/api/v1/batches", Scope: ScopeRead}

// ListBatchesRequest pages.
type ListBatchesRequest struct{ PageRequest }

// GetBatch shows one batch. ListCommands shows its commands.
var GetBatch = Endpoint[BatchRequest, Batch]{Method: http.MethodGet, Path: "/api/v1/batches/{id}", Scope: ScopeRead, Errors: []Code{NotFound}}

// BatchRequest names a batch.
type BatchRequest struct {
	ID string `path:"id" json:"-"`
}

// ResumeBatch lets a paused batch go on. Failures of before do not pause it again.
var ResumeBatch = Endpoint[ChangeBatchRequest, Batch]{
	Method: http.MethodPost, Path: "/api/v1/batches/{id}/resume", Scope: ScopeDeploy, Errors: []Code{NotFound, BatchFinished},
}

// CancelBatch ends a batch: what no agent has acked is canceled, and no more is queued.
var CancelBatch = Endpoint[ChangeBatchRequest, Batch]{
	Method: http.MethodPost, Path: "/api/v1/batches/{id}/cancel", Scope: ScopeOperate, Errors: []Code{NotFound, BatchFinished},
}

// ChangeBatchRequest names the batch.
type ChangeBatchRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
