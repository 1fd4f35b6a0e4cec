package command

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// transitionData holds the optional values stored with a state change.
type transitionData struct {
	reason     string
	ackedBy    string // agent session ID
	result     *api.Result
	resultJSON string
}

// transition performs every command state change. It checks the change against
// [api.State.CanTransitionTo], applies it with a compare-and-swap, records an
// event, and updates the observer and the batch, all in tx. Subscribers are notified
// after the commit.
func (s *Service) transition(tx *store.Tx, c Command, to api.State, data transitionData) error {
	if !c.State.CanTransitionTo(to) {
		return api.Errorf(api.Conflict, "command %s is %s and cannot become %s", c.ID, c.State, to)
	}
	at := millis(tx.Now)
	updated, err := tx.ExecAffected(`
		UPDATE commands SET state = $3, reason = $4, result = $5,
			delivered_at = CASE WHEN $3 = 'delivered' THEN $6 ELSE delivered_at END,
			acked_at     = CASE WHEN $3 = 'acked' THEN $6 ELSE acked_at END,
			acked_by     = CASE WHEN $3 = 'acked' THEN $7 ELSE acked_by END,
			ended_at     = CASE WHEN $8 THEN $6 ELSE ended_at END
		WHERE id = $1 AND state = $2`, c.ID, c.State, to, data.reason, data.resultJSON, at, data.ackedBy, to.Terminal())
	if err != nil {
		return fmt.Errorf("move command to %s: %w", to, err)
	}
	if !updated {
		return api.Errorf(api.Conflict, "command %s was modified concurrently", c.ID)
	}
	if c.State == api.Acked || to == api.Acked {
		ackedCommands.Invalidate(tx, c.NodeID)
	}
	tx.AfterCommit(func() { s.hub.Nudge(c.ID) })
	if to.Terminal() {
		tx.AfterCommit(func() { s.tracer.Record(commandSpan(c, to, data, tx.Now)) })
	}
	err = event.Record(tx, api.Event{
		Kind: "command_" + string(to), NodeID: c.NodeID, AppID: c.AppID, App: c.App,
		Subject: c.ID, Message: data.reason,
	})
	if err != nil {
		return err
	}
	c.Reason = data.reason
	if err := s.observers[c.Kind].CommandChanged(tx, c, to, data.result); err != nil {
		return err
	}
	return s.updateBatch(tx, c, to)
}

func (s *Service) expire(tx *store.Tx, c Command) error {
	_, err := s.abortUnacked(tx, c, api.Expired, "not_delivered")
	return err
}

// abortUnacked moves a command with no recorded ack to a state that guarantees
// it never ran, and returns the new state. A command that predates a server
// restore becomes lost instead, because the restore may have discarded its ack.
func (s *Service) abortUnacked(tx *store.Tx, c Command, to api.State, reason string) (api.State, error) {
	historyComplete, err := event.HistoryComplete(tx, c.CreatedAt)
	if err != nil {
		return to, err
	}
	if !historyComplete {
		to, reason = api.Lost, "server_restored"
	}
	if err := s.bumpCursor(tx, c.NodeID); err != nil {
		return to, err
	}
	return to, s.transition(tx, c, to, transitionData{reason: reason})
}

// expiryCutoff returns a time in Unix milliseconds. A command is overdue if its
// expires_at is at or before that time. The cutoff is normally the current time, but
// lags behind after a database outage, during which no node could ack.
func (s *Service) expiryCutoff(tx *store.Tx) int64 { return millis(s.membership.DeadlineTime(tx.Now)) }

// Expire is a periodic job that expires commands that were not acked in time.
func (s *Service) Expire(ctx context.Context) error {
	const overdue = `WHERE c.state IN ('queued', 'delivered') AND c.expires_at <= $1 `
	var due bool
	err := s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) > 0 FROM commands c `+overdue, s.expiryCutoff(tx)).Scan(&due)
	})
	if err != nil || !due {
		return err
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		return s.forEach(tx, s.expire, overdue+`ORDER BY c.seq LIMIT 500`, s.expiryCutoff(tx))
	})
}

// Prune deletes finished commands and batches beyond the retention limits. A
// result that later arrives for a pruned command is recorded as an event.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	const batchTimes = `SELECT ended_at FROM batches WHERE ended_at > 0 ORDER BY ended_at DESC`
	// Delete the batch_nodes rows first, in chunks. Deleting a batch would cascade
	// to all of them in one transaction.
	err := s.store.Prune(ctx, retention, batchTimes, `
		DELETE FROM batch_nodes WHERE (batch_id, node_id) IN (
			SELECT batch_id, node_id FROM batch_nodes
			WHERE batch_id IN (SELECT id FROM batches WHERE ended_at > 0 AND ended_at < $1) LIMIT $2)`)
	if err != nil {
		return err
	}
	err = s.store.Prune(ctx, retention, batchTimes, `
		DELETE FROM batches
		WHERE id IN (SELECT id FROM batches WHERE ended_at > 0 AND ended_at < $1 ORDER BY ended_at LIMIT $2)`)
	if err != nil {
		return err
	}
	return s.store.Prune(ctx, retention, `SELECT ended_at FROM commands WHERE ended_at > 0 ORDER BY ended_at DESC`, `
		DELETE FROM commands
		WHERE id IN (SELECT id FROM commands WHERE ended_at > 0 AND ended_at < $1 ORDER BY ended_at LIMIT $2)`)
}

// forEach calls fn for each command that matches the WHERE clause.
func (s *Service) forEach(tx *store.Tx, fn func(*store.Tx, Command) error, where string, args ...any) error {
	rows, err := tx.Query(selectCommands+where, args...)
	if err != nil {
		return fmt.Errorf("select commands: %w", err)
	}
	list, err := store.Collect(rows, scan)
	if err != nil {
		return err
	}
	for _, c := range list {
		if err := fn(tx, c); err != nil {
			return err
		}
	}
	return nil
}

// NodeRemoved terminates the unfinished commands of a node that was revoked or has
// left. Unacked commands are canceled, and acked ones are lost.
func (s *Service) NodeRemoved(tx *store.Tx, nodeID, reason string) error {
	return s.forEach(tx, func(tx *store.Tx, c Command) error {
		if c.State == api.Acked {
			return s.transition(tx, c, api.Lost, transitionData{reason: reason})
		}
		_, err := s.abortUnacked(tx, c, api.Canceled, reason)
		return err
	}, `WHERE c.node_id = $1 AND `+isUnfinished+` ORDER BY c.seq`, nodeID)
}

// SessionReplaced is called when a new agent session takes over a node. It
// marks acked commands as lost, unless the new session is a restart of the
// agent that acked them and has the same journal.
func (s *Service) SessionReplaced(tx *store.Tx, nodeID string, next api.AgentSession) error {
	return s.forEach(tx, func(tx *store.Tx, c Command) error {
		ackedBy, err := api.ParseAgentSession(c.AckedBy)
		switch {
		case err == nil && next.CanTakeOverFrom(ackedBy):
			return nil
		case err == nil && next.Epoch == ackedBy.Epoch:
			return s.transition(tx, c, api.Lost, transitionData{reason: "node_state_reverted"})
		}
		return s.transition(tx, c, api.Lost, transitionData{reason: "journal_lost"})
	}, `WHERE c.node_id = $1 AND `+isUnfinished+` AND c.state = 'acked' ORDER BY c.seq`, nodeID)
}

// heartbeatReorderWindow is how long after an ack a heartbeat that was sent
// before the ack may still arrive.
const heartbeatReorderWindow = 15 * time.Second

// JournalReverted reports whether an agent's journal was rolled back, for
// example by restoring a disk snapshot. epoch is the journal's ID, and
// journalSeq is the highest command sequence number in it. A rollback is
// detected if the server has an ack from that journal with a higher sequence
// number.
//
// To avoid reporting a rollback twice, it ignores acks that predate the last
// detected rollback. Commands that are still in the acked state always count,
// because they have not been marked as lost yet.
func JournalReverted(tx *store.Tx, nodeID, epoch string, journalSeq int64) (reverted bool, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM commands c JOIN nodes n ON n.id = c.node_id
		WHERE c.node_id = $1 AND c.seq > $2 AND (c.acked_at > n.state_reverted_at OR c.state = 'acked')
			AND c.acked_by LIKE $3 AND `+
		notRecentlyAcked,
		nodeID, journalSeq, epoch+".%", millis(tx.Now.Add(-heartbeatReorderWindow))).Scan(&reverted)
	if err != nil {
		return false, fmt.Errorf("check for journal rollback: %w", err)
	}
	return reverted, nil
}

// notRecentlyAcked excludes commands that the node's current session acked
// after time $4, because the heartbeat being processed may predate those acks.
const notRecentlyAcked = `(c.acked_by <> n.agent_session OR c.acked_at <= $4)`

// NodeReverted marks acked commands after journalSeq as lost, because the
// node's journal was rolled back and no longer contains them.
func (s *Service) NodeReverted(tx *store.Tx, nodeID string, journalSeq int64) error {
	return s.forEach(tx, func(tx *store.Tx, c Command) error {
		return s.transition(tx, c, api.Lost, transitionData{reason: "node_state_reverted"})
	}, `WHERE c.node_id = $1 AND `+isUnfinished+` AND c.seq > $2 AND c.state = $3 AND `+
		notRecentlyAcked+` ORDER BY c.seq`,
		nodeID, journalSeq, api.Acked, millis(tx.Now.Add(-heartbeatReorderWindow)))
}

// Cancel implements [api.CancelCommand]. It is idempotent. If it races with an
// ack, exactly one succeeds: either Cancel returns [api.CommandAcked] or the
// ack returns [api.CommandCanceled].
func (s *Service) Cancel(ctx context.Context, req api.CancelCommandRequest) (api.CommandStatus, error) {
	return s.modify(ctx, req.ID, func(tx *store.Tx, c Command) error {
		switch {
		case c.State == api.Acked:
			return api.Errorf(api.CommandAcked, "command %s was acked at %s and can no longer be canceled",
				c.ID, store.Time(c.AckedAt).Format(time.RFC3339))
		case c.State == api.Canceled:
			return nil
		case c.State.Terminal():
			return finishedError(c)
		}
		return s.cancel(tx, c)
	})
}

func (s *Service) cancel(tx *store.Tx, c Command) error {
	_, err := s.abortUnacked(tx, c, api.Canceled, "operator")
	return err
}

// ReasonWithdrawn is the reason of a command that [Service.Withdraw] canceled.
const ReasonWithdrawn = "withdrawn"

// Withdraw cancels an unacked command that is no longer needed.
func (s *Service) Withdraw(tx *store.Tx, id string) error {
	c, err := get(tx, id)
	if err == nil {
		_, err = s.abortUnacked(tx, c, api.Canceled, ReasonWithdrawn)
	}
	return err
}

// Abandon implements [api.AbandonCommand], which stops waiting for the result
// of an acked command. It is idempotent, and returns [api.CommandNotAcked] or
// [api.CommandFinished] for commands in other states.
func (s *Service) Abandon(ctx context.Context, req api.AbandonCommandRequest) (api.CommandStatus, error) {
	return s.modify(ctx, req.ID, func(tx *store.Tx, c Command) error {
		switch {
		case c.State == api.Abandoned:
			return nil
		case c.State.Terminal():
			return finishedError(c)
		case c.State != api.Acked:
			return api.Errorf(api.CommandNotAcked,
				"command %s is %s and has not been acked; cancel it instead", c.ID, c.State)
		}
		return s.transition(tx, c, api.Abandoned, transitionData{reason: req.Reason})
	})
}

func finishedError(c Command) error {
	return api.Errorf(api.CommandFinished, "command %s has already finished (%s)", c.ID, c.State)
}

// modify applies an operator's change to a command and returns the new status.
func (s *Service) modify(
	ctx context.Context, id string, fn func(*store.Tx, Command) error,
) (status api.CommandStatus, err error) {
	err = idempotency.Mutate(ctx, s.store, &status, func(tx *store.Tx) error {
		c, err := getForOperator(tx, id)
		if err != nil {
			return err
		}
		if err := fn(tx, c); err != nil {
			return err
		}
		if c, err = get(tx, id); err != nil {
			return err
		}
		status, err = s.status(tx, c)
		return err
	})
	return status, err
}
