// Package event keeps what happened, for people and for scripts that watch.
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

// Record keeps e in the caller's transaction: an event and what it tells of
// stand or fall together. ID and At are made here.
func Record(tx *store.Tx, e api.Event) error {
	_, err := tx.Exec(`
		INSERT INTO events (id, at, kind, node_id, app_id, subject, message) VALUES ($1, $2, $3, $4, $5, $6, $7)`,
		tx.NewID("evt"), tx.Now.UnixMilli(), e.Kind, e.NodeID, e.AppID, e.Subject, e.Message)
	if err != nil {
		return fmt.Errorf("record event: %w", err)
	}
	tx.Note(words(e))
	if strings.HasPrefix(e.Kind, ofAgents) {
		e.Kind = strings.TrimSuffix(ofAgents, "_")
	}
	tx.Count(e.Kind)
	return nil
}

// ofAgents begins the kinds that agents make up, which may be any number.
const ofAgents = "agent_"

// mostTold is how many events of an hour are what one node says unasked.
const mostTold = 500

// AgentQuota is how many more of these a node may have now: else whoever is root there would
// push out the events of all others, and fill the disk.
func AgentQuota(tx *store.Tx, node string) (n int, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) FROM (SELECT kind, at FROM events WHERE node_id = $1 ORDER BY id DESC LIMIT $2) AS newest
		WHERE at > $3 AND (kind LIKE 'agent_%' OR kind LIKE 'orphan_%' OR kind = 'result_for_unknown_command')`, node, 2*mostTold, tx.Now.Add(-time.Hour).UnixMilli()).Scan(&n)
	if err != nil {
		return 0, fmt.Errorf("count what a node has said: %w", err)
	}
	return max(0, mostTold-n), nil
}

// RecordFromAgent is Record of what a node says unasked, as far as it has room.
func RecordFromAgent(tx *store.Tx, e api.Event) error {
	if room, err := AgentQuota(tx, e.NodeID); room == 0 || err != nil {
		return err
	}
	return Record(tx, e)
}

// mostChanges is how many events a node may have in an hour, whatever they are of, before
// what it says of its deployments makes no more of them.
const mostChanges = 1000

// RecordStateChange is Record of how a deployment does, as its node says unasked. One that says now
// this and now that would else push out the events of all others, too.
func RecordStateChange(tx *store.Tx, e api.Event) error {
	var at int64
	err := tx.QueryRow(`SELECT COALESCE((SELECT at FROM events WHERE node_id = $1 ORDER BY id DESC LIMIT 1 OFFSET $2), 0)`,
		e.NodeID, mostChanges-1).Scan(&at)
	if err != nil {
		return fmt.Errorf("look how much a node has said: %w", err)
	}
	if at > tx.Now.Add(-time.Hour).UnixMilli() {
		return nil
	}
	return Record(tx, e)
}

// words are an event in a line: its kind, the ids of what it is about, and its
// message.
func words(e api.Event) string {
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

// Service answers operators.
type Service struct {
	store    *store.Store
	stopping <-chan struct{} // closed when streams are to end
	log      *slog.Logger
}

// New returns a Service backed by st. Closing stopping ends all event streams.
func New(st *store.Store, stopping <-chan struct{}, log *slog.Logger) *Service {
	return &Service{store: st, stopping: stopping, log: log}
}

// Prune deletes old events. Their ids rise with time. Any server may run it.
func (s *Service) Prune(ctx context.Context, h store.Retention) error {
	return s.store.Prune(ctx, h, `SELECT at FROM events ORDER BY id DESC`, `
		DELETE FROM events WHERE id IN (SELECT id FROM events ORDER BY id LIMIT $2) AND at < $1`)
}

// List is api.ListEvents. Node and app are ids or names.
func (s *Service) List(ctx context.Context, req api.ListEventsRequest) (page api.Page[api.Event], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		direction, order := ">", "ASC"
		if req.NewestFirst {
			direction, order = "<", "DESC"
		}
		rows, err := tx.Query(`
			SELECT e.id, e.at, e.kind, e.node_id, e.app_id, e.subject, e.message FROM events e
			LEFT JOIN nodes n ON n.id = e.node_id
			LEFT JOIN apps a ON a.id = e.app_id
			WHERE ($1 = '' OR e.id `+direction+` $1) AND ($2 = '' OR e.node_id = $2 OR n.name = $2) AND ($3 = '' OR e.app_id = $3 OR a.name = $3)
				AND ($4 = '' OR e.subject = $4) AND e.at >= $6
			ORDER BY e.id `+order+` LIMIT $5`, req.After, req.Node, req.App, req.Subject, req.PageLimit()+1, since(req.Since))
		if err != nil {
			return fmt.Errorf("list events: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(e api.Event) string { return e.ID })
		return err
	})
	return page, err
}

// since is the first moment that is asked for.
func since(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func scan(row store.Scanner) (e api.Event, err error) {
	var at int64
	err = row.Scan(&e.ID, &at, &e.Kind, &e.NodeID, &e.AppID, &e.Subject, &e.Message)
	e.At = time.UnixMilli(at).UTC()
	return e, err
}
