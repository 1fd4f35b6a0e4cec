package api

import (
	"net/http"
	"time"
)

// An Operation tracks a request that acts on a database, a volume or a backup.
// It consists of one or more commands.
type Operation struct {
	ID    string         `json:"id"`
	Kind  OperationKind  `json:"kind"`
	State OperationState `json:"state"`
	// The database or volume that the operation acts on.
	Subject Subject `json:"subject"`
	// The command that is in progress, or else the last one.
	CommandID string `json:"command_id,omitempty"`
	// What an unfinished operation is waiting for.
	WaitingOn string `json:"waiting_on,omitempty"`
	// The backup that is created, restored, verified or exported.
	BackupID string `json:"backup_id,omitempty"`
	// The backup that was taken before a restore or import replaced the data.
	SafetyBackupID string `json:"safety_backup_id,omitempty"`
	// The transfer to download once an export has succeeded.
	TransferID string `json:"transfer_id,omitempty"`
	// Details of a finished import.
	Import *ImportSummary `json:"import,omitempty"`
	// Why the operation failed or its outcome is unknown.
	Error    string   `json:"error,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Name of the requesting operator. Omitted for a scheduled operation.
	RequestedBy string     `json:"requested_by,omitempty"`
	CreatedAt   time.Time  `json:"created_at"`
	EndedAt     *time.Time `json:"ended_at,omitempty"`
}

// OperationKind is what an [Operation] does.
type OperationKind string

// Operation kinds.
const (
	OperationCreate         OperationKind = "create"
	OperationUpdate         OperationKind = "update"
	OperationStart          OperationKind = "start"
	OperationStop           OperationKind = "stop"
	OperationRemove         OperationKind = "remove"
	OperationRotatePassword OperationKind = "rotate_password"
	OperationBackup         OperationKind = "backup"
	OperationRestore        OperationKind = "restore"
	OperationVerify         OperationKind = "verify"
	OperationImport         OperationKind = "import"
	OperationExport         OperationKind = "export"
)

// OperationState is the progress of an [Operation].
type OperationState string

// Operation states.
const (
	// The node has not accepted the first command yet.
	OperationPending   OperationState = "pending"
	OperationRunning   OperationState = "running"
	OperationSucceeded OperationState = "succeeded"
	OperationFailed    OperationState = "failed"
	// The operation may or may not have taken effect.
	OperationUnknown OperationState = "unknown"
)

// Terminal reports whether the operation has ended.
func (s OperationState) Terminal() bool { return s != OperationPending && s != OperationRunning }

// OperationResponse is the current state of a new operation.
type OperationResponse struct {
	Operation
	WaitApplied bool `json:"-"`
}

// HTTPStatus returns 200 if the operation has ended and 202 otherwise.
func (r OperationResponse) HTTPStatus() int { return waitStatus(true, r.State.Terminal()) }

// Waited reports whether the server honored "Prefer: wait".
func (r OperationResponse) Waited() bool { return r.WaitApplied }

// Location returns the URL path of the operation.
func (r OperationResponse) Location() string { return "/api/v1/operations/" + r.ID }

// operationErrors are the error codes of the endpoints that start an operation.
var operationErrors = []Code{NotFound, InvalidState, NodeInactive, TierTooLow, CapabilityMissing, NoEncryptionKey}

// GetOperation returns an operation.
var GetOperation = Endpoint[OperationRequest, Operation]{
	Method: http.MethodGet, Path: "/api/v1/operations/{id}", Scope: ScopeRead, Errors: []Code{NotFound},
}

// OperationRequest identifies an operation.
type OperationRequest struct {
	ID string `path:"id" json:"-"`
	// Seconds to wait for the operation to end, in the form wait=30 (RFC 7240).
	Wait Wait `header:"Prefer" json:"-"`
}

// ListOperations lists operations, newest first.
var ListOperations = Endpoint[ListOperationsRequest, Page[Operation]]{
	Method: http.MethodGet, Path: "/api/v1/operations", Scope: ScopeRead, Errors: []Code{NotFound},
}

// ListOperationsRequest holds the parameters of [ListOperations].
type ListOperationsRequest struct {
	PageRequest
	SubjectFilter
}
