package api

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// FetchCommands returns the calling node's unexpired, unacked commands in seq
// order. It marks the returned commands as delivered. See PROTOCOL.md, "Fetch".
var FetchCommands = Endpoint[CommandsRequest, CommandsResponse]{
	Method: http.MethodGet, Path: "/agent/v1/commands",
}

// CommandsRequest selects a page of the command queue.
type CommandsRequest struct {
	// Return only commands with a higher seq. Default: 0.
	After int64 `query:"after" json:"-"`
	// Page size. Default and maximum: 50. Negative values are rejected.
	Limit int `query:"limit" json:"-"`
}

// Validate rejects a negative After or Limit.
func (r CommandsRequest) Validate() error {
	if r.After < 0 || r.Limit < 0 {
		return Errorf(Invalid, "after and limit must not be negative")
	}
	return nil
}

// CommandsResponse is a page of the command queue.
type CommandsResponse struct {
	// [CommandItem] values. Agents decode each one separately so that a
	// malformed item does not block the rest.
	Commands []json.RawMessage `json:"commands"`
	// Whether the page was truncated by limit or at 1 MiB. If so, fetch again
	// with after set to the last seq.
	More bool `json:"more"`
	// Version of the command queue, comparable to `cursors.commands` in a
	// heartbeat response.
	Cursor int64 `json:"cursor"`
}

// CommandItem is a signed [Command], plus unsigned metadata.
type CommandItem struct {
	Envelope
	// Either queued or delivered. Informational only.
	State State `json:"state"`
	// Trace context of the request that created the command, if any.
	Trace *Trace `json:"trace,omitempty"`
}

// Trace is a W3C Trace Context. It is unsigned because it does not affect what
// a node does.
type Trace struct {
	Parent string `json:"traceparent"`
	State  string `json:"tracestate,omitempty"`
}

// Command is the signed document that instructs a node to do something. It is
// sent in an [Envelope], whose signature input starts with the tag
// beckon-command:v1. See PROTOCOL.md, "Envelopes".
type Command struct {
	ID        string    `json:"id"`
	Kind      string    `json:"kind"`
	CreatedAt time.Time `json:"created_at"`
	// Time at which the server expires the command unless it has been acked.
	ExpiresAt time.Time `json:"expires_at"`
	// Latest start time. After it, the agent rejects the command with reason
	// start_deadline_exceeded.
	StartBy *time.Time `json:"start_by,omitempty"`
	// Capabilities that the payload needs. An agent that lacks one must reject
	// the command with reason capability_missing.
	Requires []string `json:"requires,omitempty"`
	// Kind-specific payload. See PROTOCOL.md, "Command kinds".
	Payload json.RawMessage `json:"payload"`
}

// Ack requests permission to run a command that the agent has saved in its journal
// on disk. A 200 response grants permission for one minute, and the command can no
// longer expire or be canceled. The command must not run without a 200 response.
// Ack is idempotent for the same agent session and for later sessions that use the
// same journal. See PROTOCOL.md, "Acknowledgement".
var Ack = Endpoint[AckRequest, AckResponse]{
	Method: http.MethodPost, Path: "/agent/v1/commands/{id}/ack",
	Errors: []Code{NotFound, AckedElsewhere, CommandExpired, CommandCanceled, CommandFinished, CommandLost},
}

// AckRequest identifies the command to acknowledge.
type AckRequest struct {
	ID string `path:"id" json:"-"`
	// The agent's capabilities, as in [Hello]. If the command requires a capability
	// that is not listed, the command is canceled with reason capability_missing.
	Capabilities []string `json:"capabilities,omitempty"`
}

// AckResponse is the confirmation that the calling session may run the command.
type AckResponse struct {
	State State `json:"state"`

	// For a deploy, a [CommandSecrets] encrypted with the node's public key and
	// bound to this command. The agent must not log it.
	Sealed []byte `json:"sealed,omitempty"`
	// Unencrypted secrets, sent instead of the `sealed` field to a node that has no
	// encryption key, and only over mutual TLS. They never include secret sets or
	// registry credentials.
	Secrets *CommandSecrets `json:"secrets,omitempty"`
}

// PostResult reports the result of a command. Resending the same result
// succeeds. A different result fails with result_conflict, and the first one is
// retained. See PROTOCOL.md, "Result".
var PostResult = Endpoint[ResultRequest, ResultResponse]{
	Method: http.MethodPost, Path: "/agent/v1/commands/{id}/result", Errors: []Code{ResultConflict},
}

// ResultRequest carries the result of a command.
type ResultRequest struct {
	ID string `path:"id" json:"-"`
	Result
}

// Result is the outcome of a command as reported by the agent.
type Result struct {
	Status Outcome `json:"status"`
	// Machine-readable reason, such as start_deadline_exceeded, newer_command,
	// interrupted, stuck, or an error code.
	Reason string `json:"reason,omitempty" limit:"..40"`
	// Human-readable error message, at most 4 KiB.
	Error string `json:"error,omitempty" limit:"..4096"`
	// Kind-specific output, at most 64 KiB.
	Output     json.RawMessage `json:"output,omitempty"`
	StartedAt  *time.Time      `json:"started_at,omitempty"`
	FinishedAt *time.Time      `json:"finished_at,omitempty"`
	// Number of times the command was started.
	Attempt int `json:"attempt,omitempty" limit:"0.."`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ResultRequest) Validate() error {
	switch {
	case !r.Status.known():
		return Errorf(Invalid, "status must be succeeded, failed, rejected, superseded or unknown")
	case len(r.Error) > MaxMessage:
		return Errorf(Invalid, "error is longer than %d bytes", MaxMessage)
	case len(r.Output) > MaxOutput:
		return Errorf(Invalid, "output is longer than %d bytes", MaxOutput)
	case len(r.Reason) > 40:
		return Errorf(Invalid, "reason is longer than 40 bytes")
	case r.Attempt < 0:
		return Errorf(Invalid, "attempt must not be negative")
	}
	return nil
}

// ResultResponse is the confirmation that the result was stored.
type ResultResponse struct {
	// State of the command. Empty if the server has no record of the command.
	State State `json:"state"`
}

// SendCommand queues a command for an active node. A deploy command requires the
// admin scope, and its spec is redacted in responses.
// It returns 201. With "Prefer: wait=N", it returns 200 once the command has
// finished, or 202 after N seconds. The traceparent and tracestate headers
// are propagated to the node.
var SendCommand = Endpoint[SendCommandRequest, SendCommandResponse]{
	Method: http.MethodPost, Path: "/api/v1/commands", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted},
	Errors:      []Code{NotFound, NodeInactive, WrongNodeKind, TierTooLow, CapabilityMissing},
}

// SendCommandRequest describes a command and its target node.
type SendCommandRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `json:"node" limit:"1.."`
	// Command kind. See PROTOCOL.md, "Command kinds".
	Kind string `json:"kind" limit:"1.."`
	// Kind-specific payload, at most 256 KiB. Unknown fields are rejected.
	Payload json.RawMessage `json:"payload"`
	// Seconds until the command expires if not acked. Default: 900. Maximum: 30
	// days.
	ExpiresInS int `json:"expires_in_s,omitempty" limit:"0..2592000"`
	// Latest time at which the agent may start the command. Default: no
	// deadline.
	StartBy *time.Time `json:"start_by,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r SendCommandRequest) Validate() error {
	if r.Node == "" || r.Kind == "" {
		return Errorf(Invalid, "node and kind are required")
	}
	if r.ExpiresInS < 0 || r.ExpiresInS > int(MaxCommandTTL.Seconds()) {
		return Errorf(Invalid,
			"expires_in_s must be 1 to %d, or 0 for the default (900)",
			int(MaxCommandTTL.Seconds()))
	}
	return nil
}

// CommandStatus is a command with its current state and result.
type CommandStatus struct {
	ID     string `json:"id"`
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	// Sequence number of the command. Increases per node.
	Seq int64 `json:"seq"`
	// ID of the batch that created the command, if any.
	BatchID string          `json:"batch_id,omitempty"`
	Kind    string          `json:"kind"`
	Payload json.RawMessage `json:"payload"`
	State   State           `json:"state"`
	// Machine-readable reason for the state. For an abandoned command, the text
	// supplied by the operator.
	Reason string `json:"reason,omitempty"`
	// True only if the command is guaranteed not to have run.
	NeverRan bool `json:"never_ran"`
	// Human-readable description of what an unfinished command is waiting for.
	WaitingOn string `json:"waiting_on,omitempty"`
	// Last heartbeat of the node, if it is offline and the command is unfinished.
	NodeOfflineSince *time.Time `json:"node_offline_since,omitempty"`
	// Position among the node's unacked commands, starting at 1. Omitted once
	// acked.
	Position int `json:"queue_position,omitempty"`
	// Name of the operator who requested the command.
	RequestedBy string `json:"requested_by,omitempty"`
	// W3C traceparent of the command's span.
	TraceParent string     `json:"traceparent,omitempty"`
	CreatedAt   time.Time  `json:"created_at"`
	ExpiresAt   time.Time  `json:"expires_at"`
	DeliveredAt *time.Time `json:"delivered_at,omitempty"`
	AckedAt     *time.Time `json:"acked_at,omitempty"`
	EndedAt     *time.Time `json:"ended_at,omitempty"`
	// Result reported by the agent. A lost or abandoned command may have a late
	// result.
	Result *Result `json:"result,omitempty"`
}

// SendCommandResponse is the current state of the new command.
type SendCommandResponse struct {
	CommandStatus
	// Whether the server waited for completion, even if the wait timed out.
	WaitApplied bool `json:"-"`
}

// HTTPStatus returns 201 if the caller did not wait. Otherwise it returns 200
// if the command has finished and 202 if not.
func (r SendCommandResponse) HTTPStatus() int { return waitStatus(r.WaitApplied, r.State.Terminal()) }

// Waited reports whether the server honored "Prefer: wait".
func (r SendCommandResponse) Waited() bool { return r.WaitApplied }

// Location returns the URL path of the command.
func (r SendCommandResponse) Location() string { return "/api/v1/commands/" + r.ID }

// ListCommands lists commands, newest first.
var ListCommands = Endpoint[ListCommandsRequest, Page[CommandStatus]]{
	Method: http.MethodGet, Path: "/api/v1/commands", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListCommandsRequest holds the parameters of [ListCommands].
type ListCommandsRequest struct {
	PageRequest
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
	// Filter by app ID or name.
	App string `query:"app" json:"-"`
	// Filter by batch ID.
	Batch string `query:"batch" json:"-"`
	State State  `query:"state" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ListCommandsRequest) Validate() error { return oneOf("state", r.State, States...) }

// GetCommand returns a command.
var GetCommand = Endpoint[CommandRequest, CommandStatus]{
	Method: http.MethodGet, Path: "/api/v1/commands/{id}", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// CommandRequest identifies a command.
type CommandRequest struct {
	ID string `path:"id" json:"-"`
	// Seconds to wait for the command to finish, in the form wait=30 (RFC 7240).
	// Values above 60 are treated as 60. Default: do not wait.
	Wait Wait `header:"Prefer" json:"-"`
}

// CancelCommand cancels an unacked command, guaranteeing that it never runs. It
// fails with command_acked after the ack, and with command_finished if the
// command has already finished in another state.
var CancelCommand = Endpoint[CancelCommandRequest, CommandStatus]{
	Method: http.MethodPost, Path: "/api/v1/commands/{id}/cancel", Scope: ScopeOperate,
	Errors:                []Code{NotFound, CommandAcked, CommandFinished},
	AllowAppLimitedTokens: true,
}

// CancelCommandRequest identifies the command to cancel.
type CancelCommandRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// AbandonCommand stops waiting for the result of an acked command. Use it when
// a node will not come back. The outcome remains unknown, and a late result is
// still recorded. It fails with command_not_acked or command_finished in other
// states.
var AbandonCommand = Endpoint[AbandonCommandRequest, CommandStatus]{
	Method: http.MethodPost, Path: "/api/v1/commands/{id}/abandon", Scope: ScopeOperate,
	Errors:                []Code{NotFound, CommandNotAcked, CommandFinished},
	AllowAppLimitedTokens: true,
}

// AbandonCommandRequest identifies the command to abandon.
type AbandonCommandRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
	// Explanation to store with the command.
	Reason string `json:"reason" limit:"1..255"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r AbandonCommandRequest) Validate() error {
	if strings.TrimSpace(r.Reason) == "" || len(r.Reason) > 255 {
		return Errorf(Invalid, "reason is required and must be at most 255 bytes")
	}
	return nil
}
