package build

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// maxLogBytes limits the log of a build. The oldest lines are dropped, because
	// errors are at the end.
	maxLogBytes = 2 << 20
	// lineOverhead is added to the size of each line, so that maxLogBytes also limits
	// the number of lines.
	lineOverhead = 100

	logPageLines    = 1000
	failureLogLines = 30
)

// appendLog adds lines to a build's log. taskID is empty for lines about the whole
// build. The caller must have locked the build.
func appendLog(tx *store.Tx, buildID, taskID string, lines ...string) error {
	var number, size int64
	err := tx.QueryRow(`SELECT log_lines, log_bytes FROM builds WHERE id = $1`, buildID).Scan(&number, &size)
	if err != nil {
		return fmt.Errorf("read build log size: %w", err)
	}
	for _, line := range lines {
		line = api.Truncate(strings.ReplaceAll(api.Printable(line), "\n", " "), api.MaxLogLineBytes)
		number, size = number+1, size+int64(len(line))+lineOverhead
		_, err := tx.Exec(`
			INSERT INTO build_logs (build_id, number, end_offset, at, task_id, line) VALUES ($1, $2, $3, $4, $5, $6)`,
			buildID, number, size, tx.Now.UnixMilli(), taskID, line)
		if err != nil {
			return fmt.Errorf("append to build log: %w", err)
		}
	}
	_, err = tx.Exec(`UPDATE builds SET log_lines = $2, log_bytes = $3 WHERE id = $1`, buildID, number, size)
	if err == nil && size > maxLogBytes {
		_, err = tx.Exec(`
			DELETE FROM build_logs WHERE build_id = $1 AND number < (
				SELECT number FROM build_logs WHERE build_id = $1 AND end_offset > $2 ORDER BY number LIMIT 1)`,
			buildID, size-maxLogBytes)
	}
	if err != nil {
		return fmt.Errorf("update build log size: %w", err)
	}
	return nil
}

// Log appends lines about the whole build to its log, unless the build has ended.
// Log uses its own transaction, and reports a failure only in the server's log.
func (s *Service) Log(ctx context.Context, id string, lines ...string) {
	s.logTask(ctx, id, "", lines...)
}

func (s *Service) logTask(ctx context.Context, buildID, taskID string, lines ...string) {
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if _, err := s.lock(tx, buildID); err != nil {
			return err
		}
		return appendLog(tx, buildID, taskID, lines...)
	})
	if err != nil && !errors.Is(err, ErrEnded) && ctx.Err() == nil {
		s.cfg.Log.Warn("failed to append to build log", "build", buildID, "err", err)
	}
}

// GetLog implements [api.GetBuildLog].
func (s *Service) GetLog(ctx context.Context, req api.BuildLogRequest) (res api.BuildLog, err error) {
	if req.After < 0 || req.Tail < 0 {
		return res, api.Errorf(api.Invalid, "after and tail must not be negative")
	}
	err = s.cfg.Hub.WaitWhile(ctx, req.Wait.Duration(), []string{req.ID}, func() (bool, error) {
		err := s.cfg.Store.View(context.WithoutCancel(ctx), func(tx *store.Tx) error {
			r, err := findForOperator(tx, req.ID)
			if err != nil {
				return err
			}
			after := req.After
			if req.Tail > 0 {
				after = max(after, r.logLines-int64(req.Tail))
			}
			res, err = readLog(tx, r, after)
			return err
		})
		return len(res.Lines) == 0 && !res.Complete, err
	})
	return res, err
}

// readLog returns the lines that follow line number after. Dropped lines are
// replaced by a single notice.
func readLog(tx *store.Tx, r Record, after int64) (res api.BuildLog, err error) {
	tasks, err := tasksOf(tx, r.ID)
	if err != nil {
		return res, err
	}
	rows, err := tx.Query(`
		SELECT number, at, task_id, line FROM build_logs WHERE build_id = $1 AND number > $2
		ORDER BY number LIMIT $3`, r.ID, after, logPageLines)
	if err != nil {
		return res, fmt.Errorf("read build log: %w", err)
	}
	lines, err := store.Collect(rows, func(row store.Scanner) (l api.BuildLogLine, err error) {
		var at int64
		if err := row.Scan(&l.Number, &at, &l.TaskID, &l.Line); err != nil {
			return l, err
		}
		if i := slices.IndexFunc(tasks, func(t task) bool { return t.id == l.TaskID }); i >= 0 {
			l.Service, l.Platform = tasks[i].service, tasks[i].Platform
		}
		l.At = *store.Time(at)
		return l, nil
	})
	if err != nil {
		return res, err
	}
	if len(lines) > 0 && lines[0].Number > after+1 {
		lines = slices.Insert(lines, 0, api.BuildLogLine{
			Number: lines[0].Number - 1, At: lines[0].At,
			Line: fmt.Sprintf("[%d lines were dropped because the log exceeds %d MiB]",
				lines[0].Number-after-1, maxLogBytes>>20),
		})
	}
	page, err := store.Paginate(lines, logPageLines,
		func(l api.BuildLogLine) string { return strconv.FormatInt(l.Number, 10) })
	res = api.BuildLog{Lines: page.Items, Next: after}
	if len(res.Lines) > 0 {
		res.Next = res.Lines[len(res.Lines)-1].Number
	}
	res.Complete = r.State.Terminal() && res.Next >= r.logLines
	return res, err
}

// failureLog returns the last lines that a task logged.
func failureLog(tx *store.Tx, t task) ([]string, error) {
	rows, err := tx.Query(`
		SELECT line FROM build_logs WHERE build_id = $1 AND task_id = $2 ORDER BY number DESC LIMIT $3`,
		t.buildID, t.id, failureLogLines)
	if err != nil {
		return nil, fmt.Errorf("read build log: %w", err)
	}
	lines, err := store.Collect(rows, store.ScanText)
	slices.Reverse(lines)
	return lines, err
}
