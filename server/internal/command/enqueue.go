package command

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// options holds the optional parameters of a new command.
type options struct {
	ttl     time.Duration // time allowed for the ack; 0 means api.DefaultCommandTTL
	startBy *time.Time
	batchID string
	origin  origin // defaults to the current request
}

// Send implements [api.SendCommand]. It queues a command and waits up to
// req.Wait for it to finish.
func (s *Service) Send(ctx context.Context, req api.SendCommandRequest) (res api.SendCommandResponse, err error) {
	k, err := validate(req.Kind, req.Payload)
	if err != nil {
		return res, err
	}
	var id string
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		if err := s.authorizer.AuthorizeCommand(tx, k, req.Payload); err != nil {
			return err
		}
		n, err := node.Find(tx, req.Node)
		if err != nil {
			return err
		}
		id, err = s.enqueue(tx, n, k, req.Payload, options{
			ttl: time.Duration(req.ExpiresInS) * time.Second, startBy: req.StartBy,
		})
		return err
	})
	if err != nil {
		return res, err
	}
	fault.At("stored")
	statuses, err := s.Await(ctx, []string{id}, req.Wait.Duration())
	if err != nil {
		return res, err
	}
	return api.SendCommandResponse{CommandStatus: statuses[0], WaitApplied: req.Wait > 0}, nil
}

// Enqueue queues a command in tx, so that it commits together with the caller's
// other changes, and returns its ID. It returns the error from
// [Service.CheckNode] if the node cannot accept the command, and [api.Invalid] or
// [api.TooLarge] for a bad payload.
func Enqueue[P api.Payload, R any](tx *store.Tx, s *Service, n node.Row, k api.Kind[P, R], p P) (id string, err error) {
	payload, err := json.Marshal(p)
	if err != nil {
		return "", fmt.Errorf("encode payload: %w", err)
	}
	if _, err := validate(k.Name(), payload); err != nil {
		return "", err
	}
	return s.enqueue(tx, n, k, payload, options{})
}

// validate validates the kind and payload of a new command.
func validate(kind string, payload json.RawMessage) (api.AnyKind, error) {
	k, err := api.LookupKind(kind)
	if err != nil {
		return nil, err
	}
	if len(payload) > api.MaxDocument {
		return nil, api.Errorf(api.TooLarge, "payload is %d bytes; the limit is %d", len(payload), api.MaxDocument)
	}
	return k, k.Check(payload)
}

// enqueue stores a command with a valid payload, and nudges the node once tx
// commits.
func (s *Service) enqueue(
	tx *store.Tx, n node.Row, k api.AnyKind, payload json.RawMessage, o options,
) (id string, err error) {
	requirements := k.Requirements(payload)
	if err := s.CheckNode(tx, n, requirements); err != nil {
		return "", err
	}
	seq, err := nextSeq(tx, n.ID)
	if err != nil {
		return "", err
	}
	if o.ttl == 0 {
		o.ttl = api.DefaultCommandTTL
	}
	id = tx.NewID("cmd")
	appID, app := payloadApp(payload)
	c := Command{
		ID: id, NodeID: n.ID, Seq: seq, Kind: k.Name(), Payload: string(payload), State: api.Queued,
		CreatedAt: millis(tx.Now), ExpiresAt: millis(tx.Now.Add(o.ttl)), StartBy: store.Millis(o.startBy),
		Requires: requirements.Capabilities,
	}
	source := cmp.Or(o.origin, originFrom(tx.CallerContext()))
	c.RequestedBy, c.ParentTrace, c.Trace = source.operator, source.trace, s.tracer.NewSpanContext(source.trace)
	item, err := s.encodeItem(c)
	if err != nil {
		return "", err
	}
	if len(item) > maxItemBytes {
		return "", api.Errorf(api.TooLarge, "encoded command is %d bytes; the limit is %d", len(item), maxItemBytes)
	}
	_, err = tx.Exec(`
		INSERT INTO commands (id, node_id, seq, kind, payload, app_id, batch_id, state,
			created_at, expires_at, start_by, requested_by, trace, parent_trace, trace_state, app, requires)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17)`,
		c.ID, c.NodeID, c.Seq, c.Kind, c.Payload, appID, o.batchID, c.State, c.CreatedAt, c.ExpiresAt, c.StartBy,
		c.RequestedBy, c.Trace.Parent, c.ParentTrace.Parent, c.Trace.State, app, store.JSON(c.Requires))
	if err != nil {
		return "", fmt.Errorf("store command: %w", err)
	}
	tx.AfterCommit(func() { s.hub.Nudge(n.ID) })
	return id, event.Record(tx, api.Event{
		Kind: "command_queued", NodeID: n.ID, AppID: appID, App: app, Subject: id, Message: k.Name(),
	})
}

// payloadApp returns the ID and name of the app that a payload refers to, if any.
func payloadApp(payload json.RawMessage) (id, name string) {
	var fields struct {
		AppID string `json:"app_id"`
		App   string `json:"app"`
	}
	if api.Unmarshal(payload, &fields) != nil {
		return "", ""
	}
	return fields.AppID, fields.App
}

// nextSeq allocates the node's next sequence number and advances its cursor.
// The number is at least the current Unix time in milliseconds, so it still
// increases after a restore from a backup. The row lock serializes concurrent
// callers.
func nextSeq(tx *store.Tx, nodeID string) (seq int64, err error) {
	err = tx.QueryRow(`
		UPDATE nodes SET commands_cursor = commands_cursor + 1,
			command_seq = CASE WHEN command_seq >= $2 THEN command_seq + 1 ELSE $2 END
		WHERE id = $1 RETURNING command_seq`, nodeID, millis(tx.Now)).Scan(&seq)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, api.Errorf(api.NotFound, "node %q not found", nodeID)
	}
	if err != nil {
		return 0, fmt.Errorf("allocate command sequence number: %w", err)
	}
	return seq, nil
}

// bumpCursor advances the node's commands cursor and nudges it once tx commits.
func (s *Service) bumpCursor(tx *store.Tx, nodeID string) error {
	tx.AfterCommit(func() { s.hub.Nudge(nodeID) })
	_, err := tx.Exec(`UPDATE nodes SET commands_cursor = commands_cursor + 1 WHERE id = $1`, nodeID)
	if err != nil {
		return fmt.Errorf("advance commands cursor: %w", err)
	}
	return nil
}

// BumpCursorsAfterRestore advances every commands cursor to a value that has
// never been used. Otherwise a restored cursor could reach a value that an
// agent has already seen, and the agent would miss the change.
func BumpCursorsAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`UPDATE nodes SET commands_cursor = $1 WHERE commands_cursor < $1`, millis(tx.Now))
	if err != nil {
		return fmt.Errorf("advance commands cursors: %w", err)
	}
	return nil
}
