// Package command implements the per-node command queues and batches. It tracks
// each command through delivery, acknowledgement and result. See PROTOCOL.md,
// "Commands".
package command

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/membership"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// Service manages the command queues of all nodes.
type Service struct {
	store      *store.Store
	hub        *nudge.Hub
	authority  *pki.Authority
	nodes      *node.Service
	membership *membership.Service
	secrets    SecretSealer
	authorizer Authorizer
	tracer     *trace.Tracer
	observers  map[string]Observer // by command kind

	// newlyQueued holds the IDs of nodes for which this server has queued a command
	// since their last fetch. It is only a hint; see [Service.Fetch].
	newlyQueued sync.Map
}

// An Observer updates other records, such as deployments, when a command changes state.
type Observer interface {
	// Kinds returns the command kinds to observe.
	Kinds() []api.AnyKind
	// CommandChanged is called in the transaction that changes c's state; an error
	// rolls that transaction back. c.State is the old state and to is the new one.
	// result is nil unless the agent reported one. It is also called for a result that
	// arrives after the command was marked lost or abandoned, in which case c.State is
	// already terminal and does not change.
	CommandChanged(tx *store.Tx, c Command, to api.State, result *api.Result) error
}

// NopObserver is the [Observer] for kinds whose commands affect no other data.
type NopObserver []api.AnyKind

// Kinds implements [Observer].
func (o NopObserver) Kinds() []api.AnyKind { return o }

// CommandChanged implements [Observer].
func (NopObserver) CommandChanged(*store.Tx, Command, api.State, *api.Result) error { return nil }

// A SecretSealer supplies the secrets that a command needs.
type SecretSealer interface {
	// ExtractSecrets stores the confidential part of a valid payload from an
	// operator, and returns the payload to queue in its place. owner is the ID of
	// the new command or batch.
	ExtractSecrets(tx *store.Tx, owner string, kind api.AnyKind, payload json.RawMessage) (json.RawMessage, error)
	// SealSecrets encrypts the secrets of c for the agent that is acknowledging
	// it, or returns the zero value if c needs none. An [*api.Error] that is not
	// retryable terminates the command.
	SealSecrets(tx *store.Tx, c Command, to auth.Caller) (api.AckResponse, error)
}

// An Authorizer decides whether an operator may send a batch or a raw command
// (one sent directly, as with "beckon command send").
type Authorizer interface {
	// AuthorizeCommand returns an error if the operator in tx.CallerContext may
	// not send the command. The payload has been validated.
	AuthorizeCommand(tx *store.Tx, kind api.AnyKind, payload json.RawMessage) error
}

// Config holds the dependencies of a [Service].
type Config struct {
	Store      *store.Store
	Hub        *nudge.Hub
	Authority  *pki.Authority
	Nodes      *node.Service
	Membership *membership.Service
	Secrets    SecretSealer
	Authorizer Authorizer
	Tracer     *trace.Tracer // nil disables tracing
	Observers  []Observer
}

// New returns a Service. It fails unless every kind in [api.Kinds] has exactly
// one observer.
func New(cfg Config) (*Service, error) {
	observers := map[string]Observer{}
	for _, o := range cfg.Observers {
		for _, k := range o.Kinds() {
			if observers[k.Name()] != nil {
				return nil, fmt.Errorf("multiple observers for command kind %s", k.Name())
			}
			observers[k.Name()] = o
		}
	}
	var missing []string
	for _, k := range api.Kinds {
		if observers[k.Name()] == nil {
			missing = append(missing, k.Name())
		}
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("no observer for command kinds %v", missing)
	}
	return &Service{
		store: cfg.Store, hub: cfg.Hub, authority: cfg.Authority, nodes: cfg.Nodes, membership: cfg.Membership,
		secrets: cfg.Secrets, authorizer: cfg.Authorizer, tracer: cfg.Tracer, observers: observers,
	}, nil
}

// Command is a row of the commands table. Times are Unix milliseconds, or 0 if
// unset. Payload, Result and LateResult are JSON. LateResult is a result that arrived
// after the command was marked lost or abandoned.
type Command struct {
	ID, NodeID, Node, Kind string
	Seq                    int64
	Payload                string
	Requires               []string // capabilities
	AppID, App, BatchID    string
	State                  api.State
	Reason                 string
	CreatedAt, ExpiresAt   int64
	StartBy                int64
	DeliveredAt, AckedAt   int64
	AckedBy                string // the [api.AgentSession] that acked the command
	EndedAt                int64
	Result, LateResult     string
	RequestedBy            string
	Trace, ParentTrace     trace.Context
}

// isUnfinished matches commands that are not in a terminal state. SQLite uses the
// partial index of unfinished commands only if a query contains this exact
// expression, so narrower queries must include it too or they scan the node's
// whole history.
const isUnfinished = `c.state IN ('queued', 'delivered', 'acked')`

const selectCommands = `
	SELECT c.id, c.node_id, n.name, c.kind, c.seq, c.payload, c.requires, c.app_id, c.app, c.batch_id,
		c.state, c.reason, c.created_at, c.expires_at, c.start_by,
		c.delivered_at, c.acked_at, c.acked_by, c.ended_at, c.result, c.late_result,
		c.requested_by, c.trace, c.parent_trace, c.trace_state
	FROM commands c JOIN nodes n ON n.id = c.node_id `

func scan(row store.Scanner) (c Command, err error) {
	err = row.Scan(&c.ID, &c.NodeID, &c.Node, &c.Kind, &c.Seq, &c.Payload, store.JSON(&c.Requires),
		&c.AppID, &c.App, &c.BatchID, &c.State, &c.Reason, &c.CreatedAt, &c.ExpiresAt,
		&c.StartBy, &c.DeliveredAt, &c.AckedAt, &c.AckedBy, &c.EndedAt, &c.Result, &c.LateResult,
		&c.RequestedBy, &c.Trace.Parent, &c.ParentTrace.Parent, &c.Trace.State)
	return c, err
}

func get(tx *store.Tx, id string) (Command, error) {
	c, err := scan(tx.QueryRow(selectCommands+`WHERE c.id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return c, api.Errorf(api.NotFound, "command %q not found", id)
	}
	if err != nil {
		return c, fmt.Errorf("read command: %w", err)
	}
	return c, nil
}

// getForNode is like get but treats another node's command as not found.
func getForNode(tx *store.Tx, id, nodeID string) (Command, error) {
	c, err := get(tx, id)
	if err == nil && c.NodeID != nodeID {
		return c, api.Errorf(api.NotFound, "command %q not found", id)
	}
	return c, err
}

// getForOperator is like get but fails if the caller's token is limited to other
// apps.
func getForOperator(tx *store.Tx, id string) (Command, error) {
	c, err := get(tx, id)
	if err != nil {
		return c, err
	}
	return c, auth.RequireApp(tx.CallerContext(), c.App, id)
}

// redactPayload returns a payload as operators see it. Stored deploy commands
// should contain no confidential values, so redacting them again is a safeguard.
func redactPayload(kind string, payload json.RawMessage) json.RawMessage {
	if kind != api.Deploy.Name() {
		return payload
	}
	var p api.DeployPayload
	if api.Unmarshal(payload, &p) == nil {
		p.Spec = p.Spec.Redact()
		if redacted, err := json.Marshal(p); err == nil {
			return redacted
		}
	}
	return json.RawMessage(`{}`) // a payload from another version may contain anything
}

// jsonToSign returns the JSON that is signed and sent to the agent. It is
// identical for every delivery.
func (c Command) jsonToSign() ([]byte, error) {
	return json.Marshal(api.Command{
		ID:        c.ID,
		Kind:      c.Kind,
		CreatedAt: *store.Time(c.CreatedAt),
		ExpiresAt: *store.Time(c.ExpiresAt),
		StartBy:   store.Time(c.StartBy),
		Requires:  c.Requires,
		Payload:   json.RawMessage(c.Payload),
	})
}

// status returns c as shown in the operator API.
func (s *Service) status(tx *store.Tx, c Command) (api.CommandStatus, error) {
	status := api.CommandStatus{
		ID:          c.ID,
		NodeID:      c.NodeID,
		Node:        c.Node,
		Seq:         c.Seq,
		BatchID:     c.BatchID,
		Kind:        c.Kind,
		Payload:     redactPayload(c.Kind, json.RawMessage(c.Payload)),
		State:       c.State,
		Reason:      c.Reason,
		NeverRan:    c.State.NeverRan(),
		RequestedBy: c.RequestedBy,
		TraceParent: c.Trace.Parent,
		CreatedAt:   *store.Time(c.CreatedAt),
		ExpiresAt:   *store.Time(c.ExpiresAt),
		DeliveredAt: store.Time(c.DeliveredAt),
		AckedAt:     store.Time(c.AckedAt),
		EndedAt:     store.Time(c.EndedAt),
	}
	var err error
	if c.State.Terminal() {
		if text := c.Result + c.LateResult; text != "" { // at most one is set
			err = json.Unmarshal([]byte(text), &status.Result)
		}
		return status, err
	}
	n, err := s.nodes.LoadPresence(tx, c.NodeID)
	if err != nil {
		return status, err
	}
	status.WaitingOn = node.FormatPresence(n)
	if n.Presence == api.Offline {
		status.NodeOfflineSince = n.LastSeenAt
	}
	if c.State == api.Acked {
		return status, nil
	}
	err = tx.QueryRow(`SELECT COUNT(*) FROM commands c WHERE c.node_id = $1 AND `+isUnfinished+
		` AND c.state <> 'acked' AND c.seq <= $2`, c.NodeID, c.Seq).Scan(&status.Position)
	if err != nil {
		return status, fmt.Errorf("read queue position: %w", err)
	}
	return status, nil
}

func millis(t time.Time) int64 { return t.UnixMilli() }
