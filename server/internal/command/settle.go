package command

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// change is what a transition brings with it.
type change struct {
	reason string
	by     string // the acking instance
	result *api.Result
	text   string // of result
}

// move is the only way from one state to another: along the table in package
// api, by one guarded UPDATE, with one event, and with the hook of the kind in
// the same transaction. Whoever waits is woken after the commit.
func (s *Service) move(tx *store.Tx, c Command, to api.State, ch change) error {
	if !c.State.CanTransitionTo(to) {
		return api.Errorf(api.Conflict, "command %s is %s and cannot become %s", c.ID, c.State, to)
	}
	at := millis(tx.Now)
	won, err := tx.Changed(`
		UPDATE commands SET state = $3, reason = $4, result = $5,
			delivered_at = CASE WHEN $3 = 'delivered' THEN $6 ELSE delivered_at END,
			acked_at     = CASE WHEN $3 = 'acked' THEN $6 ELSE acked_at END,
			acked_by     = CASE WHEN $3 = 'acked' THEN $7 ELSE acked_by END,
			ended_at     = CASE WHEN $8 THEN $6 ELSE ended_at END
		WHERE id = $1 AND state = $2`, c.ID, c.State, to, ch.reason, ch.text, at, ch.by, to.Terminal())
	if err != nil {
		return fmt.Errorf("move command to %s: %w", to, err)
	}
	if !won {
		return api.Errorf(api.Conflict, "command %s changed meanwhile", c.ID)
	}
	tx.After(func() { s.hub.Nudge(c.ID) })
	if to.Terminal() {
		tx.After(func() { s.tracer.Record(life(c, to, ch, tx.Now)) })
	}
	err = event.Record(tx, api.Event{Kind: "command_" + string(to), NodeID: c.NodeID, AppID: c.AppID, Subject: c.ID, Message: ch.reason})
	if err != nil {
		return err
	}
	c.Reason = ch.reason
	if err := s.observers[c.Kind].CommandChanged(tx, c, to, ch.result); err != nil {
		return err
	}
	return s.follow(tx, c, to)
}

func (s *Service) expire(tx *store.Tx, c Command) error {
	_, err := s.callOff(tx, c, api.Expired, "not_delivered")
	return err
}

// callOff ends a command of which no ack is known: so it has never run. Of one that
// is older than a restore from a backup nobody can tell that.
func (s *Service) callOff(tx *store.Tx, c Command, to api.State, reason string) (api.State, error) {
	known, err := event.HistoryComplete(tx, c.CreatedAt)
	if err != nil {
		return to, err
	}
	if !known {
		to, reason = api.Lost, "server_restored"
	}
	if err := s.changed(tx, c.NodeID); err != nil {
		return to, err
	}
	return to, s.move(tx, c, to, change{reason: reason})
}

// Expire ends commands that were not acked in time. Any server may run it.
func (s *Service) Expire(ctx context.Context) error {
	const overdue = `WHERE c.state IN ('queued', 'delivered') AND c.expires_at <= $1 `
	var due bool
	err := s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) > 0 FROM commands c `+overdue, millis(tx.Now)).Scan(&due)
	})
	if err != nil || !due {
		return err
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		return s.each(tx, s.expire, overdue+`ORDER BY c.seq LIMIT 500`, millis(tx.Now))
	})
}

// Prune deletes commands and batches that ended long ago. Any server may run it. A
// result that comes for one later is kept as an event.
func (s *Service) Prune(ctx context.Context, h store.Retention) error {
	err := s.store.Prune(ctx, h, `SELECT ended_at FROM batches WHERE ended_at > 0 ORDER BY ended_at DESC`, `
		DELETE FROM batches WHERE id IN (SELECT id FROM batches WHERE ended_at > 0 AND ended_at < $1 ORDER BY ended_at LIMIT $2)`)
	if err != nil {
		return err
	}
	return s.store.Prune(ctx, h, `SELECT ended_at FROM commands WHERE ended_at > 0 ORDER BY ended_at DESC`, `
		DELETE FROM commands WHERE id IN (SELECT id FROM commands WHERE ended_at > 0 AND ended_at < $1 ORDER BY ended_at LIMIT $2)`)
}

// each does do for every command that the clause selects.
func (s *Service) each(tx *store.Tx, do func(*store.Tx, Command) error, where string, args ...any) error {
	rows, err := tx.Query(selectCommands+where, args...)
	if err != nil {
		return fmt.Errorf("select commands: %w", err)
	}
	list, err := store.Collect(rows, scan)
	if err != nil {
		return err
	}
	for _, c := range list {
		if err := do(tx, c); err != nil {
			return err
		}
	}
	return nil
}

// NodeRemoved ends the commands of a node that is shut out: what it never acked has
// never run, and of the rest nobody can tell.
func (s *Service) NodeRemoved(tx *store.Tx, node, reason string) error {
	return s.each(tx, func(tx *store.Tx, c Command) error {
		if c.State == api.Acked {
			return s.move(tx, c, api.Lost, change{reason: reason})
		}
		_, err := s.callOff(tx, c, api.Canceled, reason)
		return err
	}, `WHERE c.node_id = $1 AND `+isOpen+` ORDER BY c.seq`, node)
}

// SessionReplaced ends what an earlier process of the node had acked, unless next is a
// later start on the same journal and goes on with it.
func (s *Service) SessionReplaced(tx *store.Tx, node string, next api.AgentSession) error {
	return s.each(tx, func(tx *store.Tx, c Command) error {
		held, err := api.ParseAgentSession(c.AckedBy)
		switch {
		case err == nil && next.Inherits(held):
			return nil
		case err == nil && next.Epoch == held.Epoch:
			return s.move(tx, c, api.Lost, change{reason: "node_state_reverted"})
		}
		return s.move(tx, c, api.Lost, change{reason: "journal_lost"})
	}, `WHERE c.node_id = $1 AND `+isOpen+` AND c.state = 'acked' ORDER BY c.seq`, node)
}

// overtaken is how long after an ack a heartbeat may arrive that was made before.
const overtaken = 15 * time.Second

// JournalReverted reports whether a journal that ends at a seq had acked what is above,
// since it was last noticed that the node was set back; or earlier, where that has not
// ended, since a process was between the one that acked it and the one that forgot it.
func JournalReverted(tx *store.Tx, node, epoch string, applied int64) (forgotten bool, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM commands c JOIN nodes n ON n.id = c.node_id
		WHERE c.node_id = $1 AND c.seq > $2 AND (c.acked_at > n.state_reverted_at OR c.state = 'acked') AND c.acked_by LIKE $3 AND `+beforeNow,
		node, applied, epoch+".%", millis(tx.Now.Add(-overtaken))).Scan(&forgotten)
	if err != nil {
		return false, fmt.Errorf("look for forgotten commands: %w", err)
	}
	return forgotten, nil
}

// beforeNow leaves out what the process that holds the node has acked since $4:
// its heartbeat may have been made before that.
const beforeNow = `(c.acked_by <> n.agent_session OR c.acked_at <= $4)`

// NodeReverted ends what a node had acked and does not know any more: its journal ends
// at a seq.
func (s *Service) NodeReverted(tx *store.Tx, node string, applied int64) error {
	return s.each(tx, func(tx *store.Tx, c Command) error {
		return s.move(tx, c, api.Lost, change{reason: "node_state_reverted"})
	}, `WHERE c.node_id = $1 AND `+isOpen+` AND c.seq > $2 AND c.state = $3 AND `+beforeNow+` ORDER BY c.seq`,
		node, applied, api.Acked, millis(tx.Now.Add(-overtaken)))
}

// Cancel is api.CancelCommand. Of a cancel and an ack that race one wins, and
// both sides learn which.
func (s *Service) Cancel(ctx context.Context, req api.CancelCommandRequest) (api.CommandStatus, error) {
	return s.change(ctx, req.ID, func(tx *store.Tx, c Command) error {
		switch {
		case c.State == api.Acked:
			return api.Errorf(api.CommandAcked, "command %s was acked at %s; what its agent has taken cannot be canceled",
				c.ID, store.Time(c.AckedAt).Format(time.RFC3339))
		case c.State == api.Canceled: // a repeat
			return nil
		case c.State.Terminal():
			return finished(c)
		}
		return s.cancel(tx, c)
	})
}

func (s *Service) cancel(tx *store.Tx, c Command) error {
	_, err := s.callOff(tx, c, api.Canceled, "operator")
	return err
}

// Abandon is api.AbandonCommand.
func (s *Service) Abandon(ctx context.Context, req api.AbandonCommandRequest) (api.CommandStatus, error) {
	return s.change(ctx, req.ID, func(tx *store.Tx, c Command) error {
		switch {
		case c.State == api.Abandoned: // a repeat
			return nil
		case c.State.Terminal():
			return finished(c)
		case c.State != api.Acked:
			return api.Errorf(api.CommandNotAcked, "command %s is %s: no agent has taken it, so cancel it", c.ID, c.State)
		}
		return s.move(tx, c, api.Abandoned, change{reason: req.Reason})
	})
}

func finished(c Command) error {
	return api.Errorf(api.CommandFinished, "command %s has ended as %s", c.ID, c.State)
}

// change has an operator do something to a command, and shows how it then stands.
func (s *Service) change(ctx context.Context, id string, do func(*store.Tx, Command) error) (status api.CommandStatus, err error) {
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		c, err := get(tx, id)
		if err != nil {
			return err
		}
		if err := do(tx, c); err != nil {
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
