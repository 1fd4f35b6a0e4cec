package alert

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const columns = `id, kind, app, summary, remedy, node_count, nodes, started_at, fired_at,
	resolved_at, resolution`

func scanAlert(row store.Scanner, extra ...any) (a api.Alert, err error) {
	var started, fired, resolved int64
	err = row.Scan(append([]any{
		&a.ID, &a.Kind, &a.App, &a.Summary, &a.Remedy, &a.NodeCount, store.JSON(&a.Nodes),
		&started, &fired, &resolved, &a.Resolution,
	}, extra...)...)
	a.StartedAt, a.FiredAt = time.UnixMilli(started).UTC(), time.UnixMilli(fired).UTC()
	if a.State = api.AlertFiring; resolved != 0 {
		a.State, a.ResolvedAt = api.AlertResolved, store.Time(resolved)
	}
	return a, err
}

func loadFiring(tx *store.Tx) (map[api.AlertKind][]storedAlert, error) {
	rows, err := tx.Query(`SELECT ` + columns + `, members FROM alerts WHERE resolved_at = 0 ORDER BY id`)
	if err != nil {
		return nil, fmt.Errorf("list firing alerts: %w", err)
	}
	firing := map[api.AlertKind][]storedAlert{}
	_, err = store.Collect(rows, func(row store.Scanner) (r storedAlert, err error) {
		r.Alert, err = scanAlert(row, store.JSON(&r.members))
		firing[r.Kind] = append(firing[r.Kind], r)
		return r, err
	})
	return firing, err
}

// save stores an alert. If it is new or resolved, save also records an event and
// queues a notification.
func (s *Service) save(tx *store.Tx, r storedAlert) error {
	if err := lockRule(tx, r.Kind); err != nil {
		return err
	}
	var eventKind string
	switch {
	case r.ID == "":
		r.ID, eventKind = tx.NewID("alr"), "alert_firing"
	case r.State == api.AlertResolved:
		r.members, eventKind = nil, "alert_resolved"
	}
	_, err := tx.Exec(`
		INSERT INTO alerts (`+columns+`, members)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)
		ON CONFLICT (id) DO UPDATE SET summary = $4, remedy = $5, node_count = $6, nodes = $7,
			resolved_at = $10, resolution = $11, members = $12`,
		r.ID, r.Kind, r.App, r.Summary, r.Remedy, r.NodeCount, store.JSON(r.Nodes),
		r.StartedAt.UnixMilli(), r.FiredAt.UnixMilli(), store.Millis(r.ResolvedAt), r.Resolution,
		store.JSON(r.members))
	if err != nil {
		return fmt.Errorf("store alert: %w", err)
	}
	if eventKind == "" {
		return nil
	}
	m := message(r.Alert)
	if err := event.Record(tx, api.Event{Kind: eventKind, Subject: r.ID, Message: m.Title}); err != nil {
		return err
	}
	return s.notifier.Enqueue(tx, m)
}

// List implements [api.ListAlerts].
func (s *Service) List(ctx context.Context, req api.ListAlertsRequest) (page api.Page[api.Alert], err error) {
	var filter store.Filter
	filter.Add("id < ?", req.After)
	filter.Add("app = ?", req.App)
	inState := map[api.AlertState]string{
		api.AlertFiring: "AND resolved_at = 0", api.AlertResolved: "AND resolved_at <> 0",
	}[req.State]
	clause, args := filter.Clause(inState)
	args = append(args, req.PageLimit()+1)
	clause += fmt.Sprintf(" ORDER BY id DESC LIMIT $%d", len(args))
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT `+columns+` FROM alerts `+clause, args...)
		if err != nil {
			return fmt.Errorf("list alerts: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(),
			func(row store.Scanner) (api.Alert, error) { return scanAlert(row) },
			func(a api.Alert) string { return a.ID })
		return err
	})
	return page, err
}

// CountFiring returns the number of firing alerts of every kind.
func (s *Service) CountFiring(tx *store.Tx) (map[api.AlertKind]int, error) {
	rows, err := tx.Query(`SELECT kind FROM alerts WHERE resolved_at = 0`)
	if err != nil {
		return nil, fmt.Errorf("count alerts: %w", err)
	}
	counts := map[api.AlertKind]int{}
	for _, k := range s.kinds {
		counts[k.defaults().Kind] = 0
	}
	names, err := store.Collect(rows, store.ScanText)
	for _, name := range names {
		counts[api.AlertKind(name)]++
	}
	return counts, err
}

// Prune deletes the resolved alerts that exceed the retention limits.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	const resolved = ` FROM alerts WHERE resolved_at > 0 `
	return s.store.Prune(ctx, retention, `SELECT resolved_at`+resolved+`ORDER BY resolved_at DESC`, `
		DELETE FROM alerts
		WHERE id IN (SELECT id`+resolved+`AND resolved_at < $1 ORDER BY resolved_at LIMIT $2)`)
}
