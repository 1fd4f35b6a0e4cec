package database

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const defaultLogTail = 200

// logLine is a stored line. Its JSON form is that of the embedded type.
type logLine struct {
	api.DatabaseLogLine
	seq int64
}

func queryLog(tx *store.Tx, clause string, args ...any) ([]logLine, error) {
	rows, err := tx.Query(`SELECT seq, at_ns, line FROM database_logs `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read database log: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (l logLine, err error) {
		var at int64
		err = row.Scan(&l.seq, &at, &l.Line)
		l.At = time.Unix(0, at).UTC()
		return l, err
	})
}

// appendLog stores the lines that are not stored yet and enforces the line limit.
// An agent sends lines again after a lost response or a restart.
func appendLog(tx *store.Tx, log api.DatabaseLog) error {
	if len(log.Lines) == 0 {
		return nil
	}
	// Lock the row to serialize with a concurrent report, such as a retry that reached
	// another server. Otherwise, both would store the lines, and readers could miss the
	// later commit.
	if _, err := tx.Exec(`UPDATE databases SET node_id = node_id WHERE id = $1`, log.DatabaseID); err != nil {
		return fmt.Errorf("lock database: %w", err)
	}
	type key struct {
		at   int64
		line string
	}
	oldest := slices.MinFunc(log.Lines, func(a, b api.DatabaseLogLine) int { return a.At.Compare(b.At) })
	overlap, err := queryLog(tx, `WHERE database_id = $1 AND at_ns >= $2`, log.DatabaseID, oldest.At.UnixNano())
	if err != nil {
		return err
	}
	stored := map[key]int{}
	for _, l := range overlap {
		stored[key{l.At.UnixNano(), l.Line}]++
	}
	var seq int64
	err = tx.QueryRow(`SELECT COALESCE(MAX(seq), 0) FROM database_logs WHERE database_id = $1`,
		log.DatabaseID).Scan(&seq)
	if err != nil {
		return fmt.Errorf("read database log: %w", err)
	}
	seq = max(seq, tx.Now.UnixMilli()) // cursors remain valid after all lines are pruned
	for _, l := range log.Lines {
		k := key{l.At.UnixNano(), api.Printable(l.Line)}
		if stored[k] > 0 {
			stored[k]--
			continue
		}
		seq++
		_, err := tx.Exec(`
			INSERT INTO database_logs (database_id, seq, at_ns, received_at, line) VALUES ($1, $2, $3, $4, $5)`,
			log.DatabaseID, seq, k.at, tx.Now.UnixMilli(), k.line)
		if err != nil {
			return fmt.Errorf("store database log: %w", err)
		}
	}
	_, err = tx.Exec(`
		DELETE FROM database_logs WHERE database_id = $1
			AND seq <= (SELECT seq FROM database_logs WHERE database_id = $1 ORDER BY seq DESC LIMIT 1 OFFSET $2)`,
		log.DatabaseID, api.MaxStoredDatabaseLogLines)
	if err != nil {
		return fmt.Errorf("truncate database log: %w", err)
	}
	return nil
}

// Logs implements [api.GetDatabaseLogs]. It returns the newest lines that fit in a
// response or, if there is a cursor, the oldest ones after it.
func (s *Service) Logs(ctx context.Context, req api.DatabaseLogsRequest) (res api.DatabaseLogs, err error) {
	order, limit := "DESC", cmp.Or(req.Tail, defaultLogTail)
	if req.After > 0 {
		order = "ASC"
	}
	var page api.Page[logLine]
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		r, err := dbrecord.Find(tx, req.Database)
		if err != nil {
			return err
		}
		lines, err := queryLog(tx, `WHERE database_id = $1 AND seq > $2 ORDER BY seq `+order+` LIMIT $3`,
			r.ID, req.After, limit)
		if err == nil {
			page, err = store.Paginate(lines, limit, func(l logLine) string {
				return strconv.FormatInt(l.seq, 10)
			})
		}
		return err
	})
	slices.SortFunc(page.Items, func(a, b logLine) int { return cmp.Compare(a.seq, b.seq) })
	res = api.DatabaseLogs{Lines: []api.DatabaseLogLine{}, Cursor: max(req.After, 1)}
	for _, l := range page.Items {
		res.Lines, res.Cursor = append(res.Lines, l.DatabaseLogLine), l.seq
	}
	return res, err
}

// PruneLogs deletes the lines that were received more than
// [api.DatabaseLogRetention] ago.
func (s *Service) PruneLogs(ctx context.Context) error {
	for more := true; more; {
		err := s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
			more, err = tx.ExecAffected(`
				DELETE FROM database_logs WHERE (database_id, seq) IN (
					SELECT database_id, seq FROM database_logs WHERE received_at < $1 LIMIT 1000)`,
				tx.Now.Add(-api.DatabaseLogRetention).UnixMilli())
			return err
		})
		if err != nil {
			return fmt.Errorf("prune database logs: %w", err)
		}
	}
	return nil
}
