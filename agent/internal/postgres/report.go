package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// Reporter sends the status and logs of databases and the list of local backups to
// the server. A node without databases or backups sends nothing.
type Reporter struct {
	manager  *Manager
	client   *serverclient.Client
	runner   *loop.Runner
	throttle loop.Throttle
	sentLogs map[string]time.Time // time of the last line sent, by database ID
}

// NewReporter returns a Reporter. A Manager can have only one.
func NewReporter(m *Manager, client *serverclient.Client, runner *loop.Runner) *Reporter {
	return &Reporter{manager: m, client: client, runner: runner, sentLogs: map[string]time.Time{}}
}

// Run reports periodically and after changes, until ctx is done or the node is
// revoked.
func (r *Reporter) Run(ctx context.Context) error {
	return r.runner.Run(ctx, "databases", r.manager.changed, func(ctx context.Context) (time.Duration, error) {
		defer r.throttle.Wait(ctx)
		return api.DatabaseReportInterval, r.reportAll(ctx)
	})
}

// reportAll reports each database separately, because the server rejects the whole
// request if any database in it belongs to another node.
func (r *Reporter) reportAll(ctx context.Context) error {
	m := r.manager
	all, err := m.cfg.Backups.List()
	if err != nil {
		m.cfg.Log.Warn("failed to list local backups", "err", err)
	}
	backups := map[string][]api.LocalBackup{} // by database ID, which is empty for volumes
	for _, b := range all {
		backups[b.Subject.DatabaseID] = append(backups[b.Subject.DatabaseID], b)
	}
	for _, db := range m.all() {
		record := m.recordOf(db)
		if record == nil {
			continue
		}
		report := api.DatabaseReport{Backups: backups[db.id]}
		if record.Removed {
			// A server that was restored from a backup may have no record of the removal.
			// Omit the spec, so that the server cannot register the database again.
			report.Databases = []api.DatabaseStatus{{
				DatabaseID: db.id, State: api.DatabaseStopped, Message: errRemoved(record.Spec.Name).Detail,
			}}
		} else {
			report.Logs = r.newLogs(ctx, db.id)
			status := m.statusOf(db)
			if status.Spec == nil {
				continue // the first observation triggers another report
			}
			report.Databases = []api.DatabaseStatus{status}
		}
		if err := r.send(ctx, report); err != nil {
			return err
		}
	}
	return r.send(ctx, api.DatabaseReport{Backups: backups[""]})
}

func (r *Reporter) send(ctx context.Context, report api.DatabaseReport) error {
	for _, part := range split(report, api.TransferChunkBytes) {
		_, err := serverclient.Call(ctx, r.client, api.PostDatabaseReport, part, 0)
		if errors.Is(err, api.NotOwner) {
			r.manager.cfg.Log.Warn("the server rejected a database report", "err", err)
			return nil
		} else if err != nil {
			return err
		}
		for _, log := range part.Logs {
			r.sentLogs[log.DatabaseID] = log.Lines[len(log.Lines)-1].At
		}
	}
	return nil
}

// newLogs returns the most recent log lines that have not been sent.
func (r *Reporter) newLogs(ctx context.Context, id string) []api.DatabaseLog {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	engine := r.manager.cfg.Engine
	containers, _ := engine.List(ctx, id) // a failure is reported in the status
	if len(containers) == 0 {
		return nil
	}
	after, limit := r.sentLogs[id], api.MaxReportedLogLines
	if after.IsZero() {
		limit = api.InitialDatabaseLogLines
	}
	var lines []api.DatabaseLogLine
	err := engine.Read(ctx, containers[0].ID, after, limit, func(l api.LogLine) error {
		lines = append(lines, api.DatabaseLogLine{
			At: l.At, Line: api.Truncate(l.Line, api.MaxDatabaseLogLineBytes),
		})
		return nil
	})
	if err != nil {
		r.manager.cfg.Log.Debug("failed to read a database's log", "database", id, "err", err)
	}
	if len(lines) == 0 {
		return nil
	}
	return []api.DatabaseLog{{DatabaseID: id, Lines: lines[max(len(lines)-limit, 0):]}}
}

// split divides the report of at most one database into valid requests of less than
// maxBytes. The status is in the first request, and log lines stay in order.
func split(r api.DatabaseReport, maxBytes int) []api.DatabaseReport {
	if len(r.Databases)+len(r.Backups)+len(r.Logs) == 0 {
		return nil
	}
	data, _ := json.Marshal(r) // serverclient.Call reports an encoding error
	if len(data) < maxBytes && len(r.Backups) <= api.MaxReportedBackups {
		return []api.DatabaseReport{r}
	}
	var rest api.DatabaseReport
	half := len(r.Backups) / 2
	r.Backups, rest.Backups = r.Backups[:half], r.Backups[half:]
	if len(r.Logs) > 0 && len(r.Logs[0].Lines) > 1 {
		id, lines := r.Logs[0].DatabaseID, r.Logs[0].Lines
		r.Logs = []api.DatabaseLog{{DatabaseID: id, Lines: lines[:len(lines)/2]}}
		rest.Logs = []api.DatabaseLog{{DatabaseID: id, Lines: lines[len(lines)/2:]}}
	} else if half == 0 {
		r.Backups = rest.Backups
		return []api.DatabaseReport{r} // cannot be divided further
	}
	return slices.Concat(split(r, maxBytes), split(rest, maxBytes))
}
