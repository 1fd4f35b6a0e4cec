package bench

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// What a server with a long history should do as quickly as one without: start, list
// commands, and answer a node that asks for work. The limit is the same server before.
func BenchmarkHistory(b *testing.B) {
	s := startServer(b)
	n := s.join(b, 1)[0]
	req := stopCommand(n.id)
	req.Wait = 0
	for range 50 { // a page of commands
		if _, err := client.Call(b.Context(), s.operator, api.SendCommand, req); err != nil {
			b.Fatal(err)
		}
	}
	s.rest(b)
	before := s.look(b, n)
	s.remember(b, n)
	after := s.look(b, n)
	const of = "the same server without them"
	figures.add(b,
		figure{name: "start with 100,000 ended commands", unit: "ms", metric: "ms/start", of: of, value: after.start, limit: before.start},
		figure{name: "then list 50 of them", unit: "ms", metric: "ms/list", of: of, value: after.list, limit: before.list},
		figure{name: "then tell a node its work", unit: "ms", metric: "ms/fetch", of: of, value: after.fetch, limit: before.fetch})
}

// rest ends a server that is to start again.
func (s *server) rest(b *testing.B) {
	b.Helper()
	if _, err := s.Stop(); err != nil {
		b.Fatal(err)
	}
}

// latencies are in milliseconds.
type latencies struct{ start, list, fetch float64 }

// look starts a server that has ended, asks, and ends it.
func (s *server) look(b *testing.B, n node) (l latencies) {
	b.Helper()
	since := func(began time.Time) float64 { return float64(time.Since(began).Microseconds()) / 1000 }
	began := time.Now()
	s.process = start(b, true, "beckon", nil, s.args...)
	s.answers(b)
	l.start = since(began)
	w := n.connect(s.agents, true)
	defer w.close()
	const times = 200
	list := func() error {
		_, err := client.Call(b.Context(), s.operator, api.ListCommands, api.ListCommandsRequest{})
		return err
	}
	fetch := func() error {
		_, err := client.Call(b.Context(), w.client, api.FetchCommands, api.CommandsRequest{})
		return err
	}
	each := func(do func() error) float64 {
		if err := do(); err != nil { // the first one connects
			b.Fatal(err)
		}
		began := time.Now()
		for range times {
			if err := do(); err != nil {
				b.Fatal(err)
			}
		}
		return since(began) / times
	}
	l.list, l.fetch = each(list), each(fetch)
	s.rest(b)
	return l
}

// remember writes 100,000 ended commands of a node, with their events, into the
// database of a server that does not run.
func (s *server) remember(b *testing.B, n node) {
	b.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(s.data, "beckon.db"))
	if err != nil {
		b.Fatal(err)
	}
	now := time.Now().UnixMilli()
	const numbers = `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) `
	_, err = db.Exec(numbers+`
		INSERT INTO commands (id, node_id, seq, kind, payload, app_id, state, created_at, expires_at, delivered_at, acked_at, acked_by, ended_at, result)
		SELECT printf('cmd_%08d', i), ?1, i, 'stop', '{"app_id":"app_none","app":"none"}', 'app_none', 'succeeded', ?2, ?2, ?2, ?2, 'e.1.r', ?2,
			'{"status":"succeeded","output":{"deployment_ids":[]}}' FROM n`, n.id, now)
	if err == nil {
		_, err = db.Exec(numbers+`
			INSERT INTO events (id, at, kind, node_id, subject) SELECT printf('evt_%08d', i), ?2, 'command_succeeded', ?1, printf('cmd_%08d', i) FROM n`, n.id, now)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		b.Fatal(err)
	}
}
