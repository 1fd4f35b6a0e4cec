package command

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	maxFetch         = 50                   // commands per response
	maxResponseBytes = api.MaxBody - 4<<10  // total size of commands; leaves room for the other fields
	maxItemBytes     = api.MaxBody - 64<<10 // size of one command after JSON escaping
)

// Fetch implements [api.FetchCommands]. It durably marks the commands as
// delivered before returning them, and cancels those that need a capability the
// agent is known to lack. See PROTOCOL.md, "Fetch".
func (s *Service) Fetch(ctx context.Context, req api.CommandsRequest) (res api.CommandsResponse, err error) {
	caller := auth.CallerFrom(ctx)
	limit := req.Limit
	if limit <= 0 || limit > maxFetch {
		limit = maxFetch
	}
	var page pendingPage
	read := func(tx *store.Tx) (err error) {
		page, err = s.readPending(tx, caller.Node, req.After, limit)
		return err
	}
	unsupported := s.unsupportedBy(caller)
	needsWrite := func(c Command) bool { return isQueued(c) || unsupported(c) }
	// Read first, to avoid a write transaction if nothing new is queued. Skip that read
	// if a command was probably just queued.
	if _, probablyQueued := s.newlyQueued.LoadAndDelete(caller.Node); !probablyQueued {
		if err := s.store.View(ctx, read); err != nil {
			return res, err
		}
		if !slices.ContainsFunc(page.commands, needsWrite) {
			return s.signPage(caller.Node, page)
		}
	}
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		if err := read(tx); err != nil {
			return err
		}
		if slices.ContainsFunc(page.commands, unsupported) {
			if err := s.cancelUnsupported(tx, caller.Node, unsupported); err != nil {
				return err
			}
			if err := read(tx); err != nil {
				return err
			}
		}
		for _, c := range page.commands {
			if !isQueued(c) {
				continue
			}
			if err := s.transition(tx, c, api.Delivered, transitionData{}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return res, err
	}
	fault.CrashPoint("delivered")
	return s.signPage(caller.Node, page)
}

func isQueued(c Command) bool { return c.State == api.Queued }

// pendingPage holds as many pending commands as fit in one response.
type pendingPage struct {
	commands []Command
	items    []api.CommandItem // one per command, not signed yet
	cursor   int64
	more     bool
}

func (s *Service) readPending(tx *store.Tx, nodeID string, after int64, limit int) (page pendingPage, err error) {
	if page.commands, err = s.listPending(tx, nodeID, after, limit+1); err != nil {
		return page, err
	}
	if err := tx.QueryRow(`SELECT commands_cursor FROM nodes WHERE id = $1`, nodeID).Scan(&page.cursor); err != nil {
		return page, fmt.Errorf("read cursor: %w", err)
	}
	total := 0
	for i, c := range page.commands {
		item, size, err := s.unsignedItem(c)
		if err != nil {
			return page, err
		}
		if total += size + 1; i == limit || total > maxResponseBytes {
			page.commands, page.more = page.commands[:i], true
			break
		}
		page.items = append(page.items, item)
	}
	return page, nil
}

// signPage returns the response for a page whose commands are all delivered. Signing
// is slow, so it happens outside the transaction.
func (s *Service) signPage(nodeID string, page pendingPage) (api.CommandsResponse, error) {
	res := api.CommandsResponse{Commands: []json.RawMessage{}, Cursor: page.cursor, More: page.more}
	for _, item := range page.items {
		item.Envelope = s.authority.Signer().Sign(seal.TagCommand, nodeID, item.Seq, []byte(item.Data))
		encoded, err := json.Marshal(item)
		if err != nil {
			return api.CommandsResponse{}, fmt.Errorf("encode command: %w", err)
		}
		res.Commands = append(res.Commands, encoded)
	}
	return res, nil
}

// listPending returns the node's queued and delivered commands that have not
// expired, ordered by seq.
func (s *Service) listPending(tx *store.Tx, nodeID string, after int64, limit int) ([]Command, error) {
	rows, err := tx.Query(selectCommands+`
		WHERE c.node_id = $1 AND `+isUnfinished+` AND c.state <> 'acked' AND c.seq > $2 AND c.expires_at > $3
		ORDER BY c.seq LIMIT $4`,
		nodeID, after, s.expiryCutoff(tx), limit)
	if err != nil {
		return nil, fmt.Errorf("list commands: %w", err)
	}
	return store.Collect(rows, scan)
}

// unsignedItem returns c as it will be delivered, but with a blank signature, and
// the size of its JSON encoding.
func (s *Service) unsignedItem(c Command) (item api.CommandItem, size int, err error) {
	data, err := c.jsonToSign()
	if err != nil {
		return item, 0, fmt.Errorf("encode command: %w", err)
	}
	item.State = api.Delivered
	item.Envelope = api.Envelope{
		Data: string(data), Seq: c.Seq, Signature: make([]byte, ed25519.SignatureSize), Key: s.authority.Signer().ID,
	}
	if c.Trace.Parent != "" {
		item.Trace = &api.Trace{Parent: c.Trace.Parent, State: c.Trace.State}
	}
	encoded, err := json.Marshal(item)
	return item, len(encoded), err
}

// Ack records that the calling agent has journaled the command and permits it
// to run. After that, the command can no longer expire or be canceled. Ack is
// idempotent for the same agent process and for restarts that keep its journal.
//
// It returns [api.CommandExpired], [api.CommandCanceled], [api.CommandLost],
// [api.CommandFinished] or [api.AckedElsewhere] if the command must not run.
// See PROTOCOL.md, "Acknowledgement".
func (s *Service) Ack(ctx context.Context, req api.AckRequest) (res api.AckResponse, err error) {
	caller, err := requireSession(ctx)
	if err != nil {
		return res, err
	}
	var rejection error // returned after the commit, so that a state change such as expiry is stored
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		rejection = nil
		c, err := getForNode(tx, req.ID, caller.Node)
		if err != nil {
			return err
		}
		res, rejection, err = s.ack(tx, c, caller, req.Capabilities)
		return err
	})
	if err == nil {
		err = rejection
	}
	if err != nil {
		return api.AckResponse{}, err
	}
	fault.CrashPoint("acked")
	res.State = api.Acked
	return res, nil
}

// requireSession returns the caller, or an error if it sent no session ID. The
// ID ensures that only one of a node's agent processes runs a command.
func requireSession(ctx context.Context) (auth.Caller, error) {
	caller := auth.CallerFrom(ctx)
	if caller.Session == (api.AgentSession{}) {
		return caller, api.Errorf(api.Invalid, "missing header %s (format: <epoch>.<starts>.<random>)",
			api.HeaderAgentSession)
	}
	return caller, nil
}

func (s *Service) ack(
	tx *store.Tx, c Command, caller auth.Caller, capabilities []string,
) (res api.AckResponse, rejection, err error) {
	switch c.State {
	case api.Acked:
		if rejection, err = s.handleRepeatedAck(tx, c, caller.Session); rejection != nil || err != nil {
			return res, rejection, err
		}
	case api.Queued, api.Delivered:
		if s.expiryCutoff(tx) >= c.ExpiresAt {
			state, err := s.abortUnacked(tx, c, api.Expired, "not_delivered")
			return res, terminalAckError(state, c), err
		}
		if stale, err := unsafeAfterRestore(tx, c); err != nil {
			return res, nil, err
		} else if stale {
			state, err := s.abortUnacked(tx, c, api.Lost, "server_restored")
			return res, terminalAckError(state, c), err
		}
		if canceled, err := inCanceledBatch(tx, c); err != nil {
			return res, nil, err
		} else if canceled {
			state, err := s.abortUnacked(tx, c, api.Canceled, "operator")
			return res, terminalAckError(state, c), err
		}
	default:
		return res, terminalAckError(c.State, c), nil
	}
	// Use the capabilities in the ack request, not those from the last heartbeat. An
	// agent that is too old to check a command's requirements itself may ack the
	// command before sending its first heartbeat.
	if err = checkCapabilities(c.Node, c.Requires, capabilities); err == nil {
		res, err = s.sealSecrets(tx, c, caller)
	}
	// Abort only on a permanent error. The agent retries after other errors.
	if cause, ok := errors.AsType[*api.Error](err); ok && cause.NextAction() == api.ActionGiveUp {
		rejection, err = s.abortAtAck(tx, c, cause)
		return res, rejection, err
	}
	if err == nil && c.State != api.Acked {
		err = s.applyMissingTransitions(tx, &c, api.Succeeded, caller.Session)
	}
	return res, nil, err
}

// unsafeAfterRestore reports whether c acts on stored data and predates a server
// restore. It may have run or been canceled since the backup, so running it could
// destroy newer data.
func unsafeAfterRestore(tx *store.Tx, c Command) (bool, error) {
	if k, err := api.LookupKind(c.Kind); err != nil || !k.ServerOnly() {
		return false, nil
	}
	complete, err := event.HistoryComplete(tx, c.CreatedAt)
	return !complete, err
}

// abortAtAck terminates a command that the agent cannot run. It is marked canceled
// if it was never acked, and lost (outcome unknown) otherwise.
func (s *Service) abortAtAck(tx *store.Tx, c Command, cause *api.Error) (rejection, err error) {
	if c.State != api.Acked {
		state, err := s.abortUnacked(tx, c, api.Canceled, string(cause.Code))
		return terminalAckError(state, c), err
	}
	if err := s.bumpCursor(tx, c.NodeID); err != nil {
		return nil, err
	}
	return terminalAckError(api.Lost, c), s.transition(tx, c, api.Lost, transitionData{reason: string(cause.Code)})
}

// handleRepeatedAck handles the ack of a command that is already acked. It accepts only
// the same session, or a restarted agent that has the same journal.
func (s *Service) handleRepeatedAck(tx *store.Tx, c Command, session api.AgentSession) (rejection, err error) {
	ackedBy, err := api.ParseAgentSession(c.AckedBy)
	if err != nil {
		return nil, fmt.Errorf("parse acking session: %w", err)
	}
	if !session.CanTakeOverFrom(ackedBy) {
		return api.Errorf(api.AckedElsewhere,
			"command %s was acked by another agent process; it must not run here", c.ID), nil
	}
	if session != ackedBy {
		_, err = tx.Exec(`UPDATE commands SET acked_by = $2 WHERE id = $1 AND state = 'acked'`, c.ID, session.String())
	}
	return nil, err
}

// terminalAckError returns the error for acking a command in terminal state s.
func terminalAckError(s api.State, c Command) error {
	switch s {
	case api.Expired:
		return api.Errorf(api.CommandExpired, "command %s expired before it was acked; it must not run", c.ID)
	case api.Canceled:
		return api.Errorf(api.CommandCanceled, "command %s was canceled; it must not run", c.ID)
	case api.Lost, api.Abandoned:
		return api.Errorf(api.CommandLost, "command %s was marked %s; it must not run", c.ID, s)
	}
	return api.Errorf(api.CommandFinished, "command %s has already finished (%s); it must not run again", c.ID, s)
}

// Result implements [api.PostResult]. The first result is final: resending it
// succeeds, and a different one returns [api.ResultConflict]. A lost or
// abandoned command accepts one late result without changing state. See
// PROTOCOL.md, "Result".
func (s *Service) Result(ctx context.Context, req api.ResultRequest) (res api.ResultResponse, err error) {
	caller, err := requireSession(ctx)
	if err != nil {
		return res, err
	}
	encoded, err := json.Marshal(req.Result)
	if err != nil {
		return res, fmt.Errorf("encode result: %w", err)
	}
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		c, err := getForNode(tx, req.ID, caller.Node)
		if api.AsError(err).Code == api.NotFound {
			res.State = ""
			return event.RecordFromAgent(tx, api.Event{
				Kind: "result_for_unknown_command", NodeID: caller.Node, Subject: api.Truncate(req.ID, 64),
				Message: fmt.Sprintf("received a result (%s) for an unknown command", req.Status),
			})
		}
		if err != nil {
			return err
		}
		res.State, err = s.applyResult(tx, c, caller.Session, req.Result, string(encoded))
		return err
	})
	if err == nil {
		fault.CrashPoint("result stored")
	}
	return res, err
}

func (s *Service) applyResult(
	tx *store.Tx, c Command, session api.AgentSession, r api.Result, encoded string,
) (api.State, error) {
	to := r.Status.State()
	if err := s.applyMissingTransitions(tx, &c, to, session); err != nil {
		return "", err
	}
	switch {
	case c.State.CanTransitionTo(to):
		return to, s.transition(tx, c, to, transitionData{reason: r.Reason, result: &r, resultJSON: encoded})
	case sameResult(c.Result, encoded), sameResult(c.LateResult, encoded):
		return c.State, nil
	case (c.State == api.Lost || c.State == api.Abandoned) && c.Result == "" && c.LateResult == "":
		return c.State, s.saveLateResult(tx, c, r, encoded)
	}
	return "", api.Errorf(api.ResultConflict,
		"command %s has already finished (%s); its result cannot be changed", c.ID, c.State)
}

// applyMissingTransitions applies any delivered and acked transitions that c needs
// before it can enter the target state. A database restored from a backup may lack
// them. Agents ack before they run a command, so even an "unknown" result implies
// an ack.
func (s *Service) applyMissingTransitions(tx *store.Tx, c *Command, to api.State, session api.AgentSession) error {
	for _, step := range []api.State{api.Delivered, api.Acked} {
		if to != api.Lost && c.State.CanTransitionTo(to) || !c.State.CanTransitionTo(step) {
			continue
		}
		if err := s.transition(tx, *c, step, transitionData{ackedBy: session.String()}); err != nil {
			return err
		}
		c.State = step
	}
	return nil
}

func sameResult(stored, received string) bool { return stored != "" && stored == received }

// saveLateResult stores the result of a lost or abandoned command. The state
// does not change, because terminal states are final.
func (s *Service) saveLateResult(tx *store.Tx, c Command, r api.Result, encoded string) error {
	_, err := tx.Exec(`UPDATE commands SET late_result = $2 WHERE id = $1 AND late_result = ''`, c.ID, encoded)
	if err != nil {
		return fmt.Errorf("store late result: %w", err)
	}
	err = event.Record(tx, api.Event{
		Kind: "command_late_result", NodeID: c.NodeID, AppID: c.AppID, App: c.App,
		Subject: c.ID, Message: string(r.Status),
	})
	if err != nil {
		return err
	}
	return s.observers[c.Kind].CommandChanged(tx, c, r.Status.State(), &r)
}
