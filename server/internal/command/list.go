package command

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Get implements [api.GetCommand].
func (s *Service) Get(ctx context.Context, req api.CommandRequest) (status api.CommandStatus, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		c, err := getForOperator(tx, req.ID)
		if err != nil {
			return err
		}
		status, err = s.status(tx, c)
		return err
	})
	if err != nil || req.Wait == 0 || status.State.Terminal() {
		return status, err
	}
	statuses, err := s.Await(ctx, []string{req.ID}, req.Wait.Duration())
	if err != nil {
		return status, err
	}
	return statuses[0], nil
}

// List implements [api.ListCommands].
func (s *Service) List(ctx context.Context, req api.ListCommandsRequest) (page api.Page[api.CommandStatus], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		nodeID := ""
		if req.Node != "" {
			n, err := node.Find(tx, req.Node)
			if err != nil {
				return err
			}
			nodeID = n.ID
		}
		query, args := listQuery(req, nodeID, auth.AllowedApps(ctx))
		rows, err := tx.Query(query, args...)
		if err != nil {
			return fmt.Errorf("list commands: %w", err)
		}
		raw, err := store.Page(rows, req.PageLimit(), scan, func(c Command) string { return c.ID })
		if err != nil {
			return err
		}
		page, err = s.statusPage(tx, raw)
		return err
	})
	return page, err
}

// listQuery builds the query for List. Conditions on indexed columns
// are added only when set, because a condition of the form "parameter is empty
// OR column = parameter" cannot use an index.
func listQuery(req api.ListCommandsRequest, nodeID string, apps []string) (query string, args []any) {
	query = selectCommands + ` WHERE ($1 = '' OR c.app_id = $1 OR c.app = $1)`
	args = []any{req.App, req.PageLimit() + 1}
	filter := func(condition, value string) {
		if value != "" {
			args = append(args, value)
			query += fmt.Sprintf(" AND %s $%d", condition, len(args))
		}
	}
	filter(`c.node_id =`, nodeID)
	filter(`c.id <`, req.After)
	// The redundant <> conditions let the database use the partial indexes.
	filter(`c.state <> '' AND c.state =`, string(req.State))
	filter(`c.batch_id <> '' AND c.batch_id =`, req.Batch)
	query += store.AndIn(&args, "c.app", apps)
	return query + ` ORDER BY c.id DESC LIMIT $2`, args
}

func (s *Service) statusPage(tx *store.Tx, raw api.Page[Command]) (page api.Page[api.CommandStatus], err error) {
	page.Items, page.Next = make([]api.CommandStatus, len(raw.Items)), raw.Next
	for i, c := range raw.Items {
		if page.Items[i], err = s.status(tx, c); err != nil {
			return page, err
		}
	}
	return page, nil
}

// Statuses returns the status of each command in the order of ids, or
// [api.NotFound].
func (s *Service) Statuses(tx *store.Tx, ids []string) ([]api.CommandStatus, error) {
	list := make([]api.CommandStatus, len(ids))
	for i, id := range ids {
		c, err := get(tx, id)
		if err != nil {
			return nil, err
		}
		if list[i], err = s.status(tx, c); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// skipFinished drops the IDs of finished commands from the start of ids and
// returns the rest.
func skipFinished(tx *store.Tx, ids []string) ([]string, error) {
	for i, id := range ids {
		var state api.State
		err := tx.QueryRow(`SELECT state FROM commands WHERE id = $1`, id).Scan(&state)
		switch {
		case errors.Is(err, sql.ErrNoRows):
			return nil, nil // Statuses reports the missing command
		case err != nil:
			return nil, fmt.Errorf("read state: %w", err)
		case !state.Terminal():
			return ids[i:], nil
		}
	}
	return nil, nil
}

// Await waits until all the commands have finished, wait has elapsed or ctx is
// done, and returns their statuses. Cancellation is not an error: the commands
// remain queued, and the response may be stored for an idempotent retry.
func (s *Service) Await(ctx context.Context, ids []string, wait time.Duration) (list []api.CommandStatus, err error) {
	if wait > 0 {
		remaining := ids
		err = s.waitWhile(ctx, wait, ids, func(tx *store.Tx) (pending bool, err error) {
			remaining, err = skipFinished(tx, remaining)
			return len(remaining) > 0, err
		})
	}
	if err != nil {
		return nil, err
	}
	err = s.store.View(context.WithoutCancel(ctx), func(tx *store.Tx) error {
		list, err = s.Statuses(tx, ids)
		return err
	})
	return list, err
}

// waitWhile runs check in a read transaction immediately and after each notification
// on one of the topics, until check returns false or an error, wait has elapsed or ctx
// is done.
func (s *Service) waitWhile(
	ctx context.Context, wait time.Duration, topics []string, check func(*store.Tx) (pending bool, err error),
) error {
	return s.hub.WaitWhile(ctx, wait, topics, func() (pending bool, err error) {
		// The final check runs even if the client has disconnected.
		err = s.store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
			pending, err = check(tx)
			return err
		})
		return pending, err
	})
}

// Counts returns, for each non-terminal state, the number of commands in it and
// the earliest time at which one of them entered it.
func Counts(tx *store.Tx) (counts map[api.State]int, since map[api.State]time.Time, err error) {
	rows, err := tx.Query(`
		SELECT state, COUNT(*),
			MIN(CASE state WHEN 'acked' THEN acked_at WHEN 'delivered' THEN delivered_at ELSE created_at END)
		FROM commands WHERE state IN ('queued', 'delivered', 'acked') GROUP BY state`)
	if err != nil {
		return nil, nil, fmt.Errorf("count commands: %w", err)
	}
	counts, since = map[api.State]int{api.Queued: 0, api.Delivered: 0, api.Acked: 0}, map[api.State]time.Time{}
	_, err = store.Collect(rows, func(row store.Scanner) (state api.State, err error) {
		var n int
		var first int64
		err = row.Scan(&state, &n, &first)
		counts[state], since[state] = n, time.UnixMilli(first)
		return state, err
	})
	return counts, since, err
}

// CountUnfinished is like [Counts], but omits the times. It reads only an index,
// which is much faster while many commands are unfinished.
func CountUnfinished(tx *store.Tx) (map[api.State]int, error) {
	const count = `(SELECT COUNT(*) FROM commands WHERE state <> '' AND state = `
	var queued, delivered, acked int
	err := tx.QueryRow(`SELECT `+count+`'queued'), `+count+`'delivered'), `+count+`'acked')`).
		Scan(&queued, &delivered, &acked)
	if err != nil {
		return nil, fmt.Errorf("count commands: %w", err)
	}
	return map[api.State]int{api.Queued: queued, api.Delivered: delivered, api.Acked: acked}, nil
}

// agentResultRetention is how long agents retain results.
const agentResultRetention = 7 * 24 * time.Hour

// ackedCommands caches the result of [Service.MissingResults] by node ID.
const ackedCommands store.KeyedCache[[]string] = "acked_commands"

// MissingResults returns the IDs of the commands whose results the agent should
// send: up to 50 acked commands, oldest first. Callers must not modify the slice.
func (s *Service) MissingResults(ctx context.Context, nodeID string) ([]string, error) {
	return ackedCommands.Get(ctx, s.store, nodeID, func(tx *store.Tx, nodeID string) ([]string, error) {
		return queryCommandIDs(tx, isUnfinished+` AND c.state = 'acked'`, nodeID)
	})
}

// ResultsMissingAfterRestore returns the IDs of up to 50 commands that predate a
// recent server restore and have no result, because the restore may have discarded
// their results.
func ResultsMissingAfterRestore(tx *store.Tx, nodeID string) ([]string, error) {
	// A command's seq is roughly its creation time in Unix milliseconds (see
	// nextSeq), and the timelines table has one row per restore. This selects
	// commands from about the last month that predate a recent restore.
	return queryCommandIDs(tx, `
		c.state IN ('queued', 'delivered', 'lost', 'abandoned') AND c.result = '' AND c.late_result = ''
		AND c.seq > $2 AND c.seq <= (SELECT COALESCE(MAX(started_at), 0) FROM timelines WHERE started_at > $3)`,
		nodeID, millis(tx.Now.Add(-agentResultRetention-api.MaxCommandTTL)), millis(tx.Now.Add(-agentResultRetention)))
}

func queryCommandIDs(tx *store.Tx, condition string, args ...any) ([]string, error) {
	return tx.QueryStrings(`
		SELECT c.id FROM commands c WHERE c.node_id = $1 AND `+condition+` ORDER BY c.seq LIMIT 50`, args...)
}
