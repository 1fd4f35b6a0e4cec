// Package event records fleet events and serves them to operators as lists and
// streams.
package event

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// eventLog makes events visible in the order of their IDs.
var eventLog = store.NewLog("events", "evt",
	[]string{"at", "kind", "node_id", "app_id", "subject", "message", "app"},
	func(e api.Event) []any {
		return []any{e.At.UnixMilli(), e.Kind, e.NodeID, e.AppID, e.Subject, e.Message, e.App}
	})

// Record stores e when tx commits, together with the change it describes. Queries
// in tx do not see the event. Record assigns the ID and time, adds the event to the
// transaction's audit summary and counts it for metrics. e.App defaults to the name
// of the app e.AppID, if that still exists.
func Record(tx *store.Tx, e api.Event) error {
	if e.App == "" && e.AppID != "" {
		err := tx.QueryRow(`SELECT COALESCE((SELECT name FROM apps WHERE id = $1), '')`, e.AppID).Scan(&e.App)
		if err != nil {
			return fmt.Errorf("record event: %w", err)
		}
	}
	e.At = tx.Now
	eventLog.Append(tx, e)
	tx.AddAuditNote(describe(e))
	if strings.HasPrefix(e.Kind, agentKindPrefix) {
		e.Kind = strings.TrimSuffix(agentKindPrefix, "_")
	}
	tx.IncrementCounter(e.Kind)
	return nil
}

// agentKindPrefix marks event kinds defined by agents. They share one counter,
// to bound the number of metric labels.
const agentKindPrefix = "agent_"

// maxAgentEventsPerHour limits the events that one agent can originate.
const maxAgentEventsPerHour = 500

// AgentQuota returns how many more events the node's agent may originate now.
// The limit prevents a compromised node from filling the disk or pushing other
// nodes' events out of the retained history.
func AgentQuota(tx *store.Tx, node string) (n int, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) FROM (SELECT kind, at FROM events WHERE node_id = $1 ORDER BY id DESC LIMIT $2) AS newest
		WHERE at > $3 AND (kind LIKE 'agent_%' OR kind LIKE 'orphan_%'
			OR kind IN ('result_for_unknown_command', 'database_unmanaged'))`,
		node, 2*maxAgentEventsPerHour, tx.Now.Add(-time.Hour).UnixMilli()).Scan(&n)
	if err != nil {
		return 0, fmt.Errorf("count agent events: %w", err)
	}
	for _, e := range eventLog.Pending(tx) {
		if e.NodeID == node && isFromAgent(e.Kind) {
			n++
		}
	}
	return max(0, maxAgentEventsPerHour-n), nil
}

// isFromAgent matches the same kinds as the query in [AgentQuota].
func isFromAgent(kind string) bool {
	return strings.HasPrefix(kind, agentKindPrefix) || strings.HasPrefix(kind, "orphan_") ||
		kind == "result_for_unknown_command" || kind == "database_unmanaged"
}

// RecordFromAgent is like [Record] for an event that an agent originated. It
// drops the event if the node's [AgentQuota] is exhausted, and returns an error for
// a kind that the quota does not count.
func RecordFromAgent(tx *store.Tx, e api.Event) error {
	if !isFromAgent(e.Kind) {
		return fmt.Errorf("event kind %q does not count toward the agent quota", e.Kind)
	}
	if quota, err := AgentQuota(tx, e.NodeID); quota == 0 || err != nil {
		return err
	}
	return Record(tx, e)
}

// maxNodeEventsPerHour is the number of events of any kind after which a node's
// state changes stop producing events.
const maxNodeEventsPerHour = 1000

// RecordStateChange is like [Record] for a state change that an agent can cause.
// It drops the event if the node had too many events in the last hour, so that
// a flapping deployment or collector cannot displace other history.
func RecordStateChange(tx *store.Tx, e api.Event) error {
	allowed := maxNodeEventsPerHour
	for _, pending := range eventLog.Pending(tx) {
		if pending.NodeID == e.NodeID {
			allowed--
		}
	}
	if allowed <= 0 {
		return nil
	}
	var at int64
	err := tx.QueryRow(`SELECT COALESCE((SELECT at FROM events WHERE node_id = $1 ORDER BY id DESC LIMIT 1 OFFSET $2), 0)`,
		e.NodeID, allowed-1).Scan(&at)
	if err != nil {
		return fmt.Errorf("check node event rate: %w", err)
	}
	if at > tx.Now.Add(-time.Hour).UnixMilli() {
		return nil
	}
	return Record(tx, e)
}

// describe formats an event as one line: its kind, related IDs and message.
func describe(e api.Event) string {
	text := e.Kind
	for _, id := range []string{e.Subject, e.NodeID, e.AppID} {
		if id != "" {
			text += " " + id
		}
	}
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// Service implements the events endpoint of the operator API.
type Service struct {
	store    *store.Store
	stopping <-chan struct{} // closed at server shutdown
	log      *slog.Logger
}

// New returns a Service backed by st. Closing stopping ends all event streams.
func New(st *store.Store, stopping <-chan struct{}, log *slog.Logger) *Service {
	return &Service{store: st, stopping: stopping, log: log}
}

// Prune deletes the events that exceed the retention limits. It relies on IDs
// being ordered by time.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	return s.store.Prune(ctx, retention, `SELECT at FROM events ORDER BY id DESC`, `
		DELETE FROM events WHERE id IN (SELECT id FROM events ORDER BY id LIMIT $2) AND at < $1`)
}

type appsKey struct{}

// LimitToApps returns a copy of ctx with which lists and streams include only
// the events of the named apps. A nil list means no limit.
func LimitToApps(ctx context.Context, names []string) context.Context {
	return context.WithValue(ctx, appsKey{}, names)
}

// List implements [api.ListEvents]. The node and app filters accept an ID or a
// name.
func (s *Service) List(ctx context.Context, req api.ListEventsRequest) (page api.Page[api.Event], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		direction, order := ">", "ASC"
		if req.NewestFirst {
			direction, order = "<", "DESC"
		}
		var filter store.Filter
		filter.Add("e.id "+direction+" ?", req.After)
		filter.Add("e.node_id IN (SELECT id FROM nodes WHERE name = ? UNION ALL SELECT ?)", req.Node)
		if api.ValidName(req.App) {
			// The redundant <> condition lets the query planner use the partial index.
			filter.Add("e.app <> '' AND e.app = ?", req.App)
		} else {
			filter.Add("e.app_id = ?", req.App)
		}
		filter.Add("e.subject = ?", req.Subject)
		filter.Since("e.at", req.Since)
		apps, _ := ctx.Value(appsKey{}).([]string)
		filter.In("e.app", apps)
		clause, args := filter.PageClause("e.id "+order, req.PageLimit())
		rows, err := tx.Query(`
			SELECT e.id, e.at, e.kind, e.node_id, COALESCE(n.name, ''), e.app_id, e.app, e.subject, e.message
			FROM events e
			LEFT JOIN nodes n ON n.id = e.node_id `+clause, args...)
		if err != nil {
			return fmt.Errorf("list events: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(e api.Event) string { return e.ID })
		return err
	})
	return page, err
}

func scan(row store.Scanner) (e api.Event, err error) {
	var at int64
	err = row.Scan(&e.ID, &at, &e.Kind, &e.NodeID, &e.Node, &e.AppID, &e.App, &e.Subject, &e.Message)
	e.At = time.UnixMilli(at).UTC()
	return e, err
}
