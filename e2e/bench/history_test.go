package bench

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	_ "modernc.org/sqlite"
)

// BenchmarkHistory measures how a large command history affects server startup,
// listing commands and fetching a node's queue. The baseline is the same server
// before the history is added.
func BenchmarkHistory(b *testing.B) {
	s := startServer(b, sqlite)
	n := s.join(b, 1)[0]
	for range 50 { // one full page
		if _, err := callWithRetry(b.Context(), s.operator, api.SendCommand, stopCommand(n.id, 0)); err != nil {
			b.Fatal(err)
		}
	}
	s.shutDown(b)
	before := s.measureLatencies(b, n)
	s.seedHistory(b, n)
	after := s.measureLatencies(b, n)
	const baselineName = "same server without history"
	results.add(b,
		result{
			name: "Startup with 100,000 finished commands", unit: "ms", metric: "ms/start",
			value: after.start, baseline: before.start, baselineName: baselineName,
		},
		result{
			name: "List 50 of 100,000 commands", unit: "ms", metric: "ms/list",
			value: after.list, baseline: before.list, baselineName: baselineName,
		},
		result{
			name: "Fetch with 100,000 finished commands", unit: "ms", metric: "ms/fetch",
			value: after.fetch, baseline: before.fetch, baselineName: baselineName,
		})
}

// latencies holds durations in milliseconds.
type latencies struct{ start, list, fetch float64 }

// measureLatencies starts the stopped server, times its startup and requests,
// and stops it again.
func (s *server) measureLatencies(b *testing.B, n node) (l latencies) {
	b.Helper()
	millisSince := func(start time.Time) float64 { return float64(time.Since(start).Microseconds()) / 1000 }
	start := time.Now()
	s.start(b)
	l.start = millisSince(start)
	conn := n.connect(s.agentURL, true)
	defer conn.close()
	const iterations = 200
	list := func() error {
		_, err := client.Call(b.Context(), s.operator, api.ListCommands, api.ListCommandsRequest{})
		return err
	}
	fetch := func() error {
		_, err := client.Call(b.Context(), conn.client, api.FetchCommands, api.CommandsRequest{})
		return err
	}
	meanLatency := func(request func() error) float64 {
		if err := request(); err != nil { // untimed request to open the connection
			b.Fatal(err)
		}
		start := time.Now()
		for range iterations {
			if err := request(); err != nil {
				b.Fatal(err)
			}
		}
		return millisSince(start) / iterations
	}
	l.list, l.fetch = meanLatency(list), meanLatency(fetch)
	s.shutDown(b)
	return l
}

// seedHistory inserts 100,000 finished commands for n, with one event each. The
// server must be stopped.
func (s *server) seedHistory(b *testing.B, n node) {
	b.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(s.dataDir, "beckon.db"))
	if err != nil {
		b.Fatal(err)
	}
	now := time.Now().UnixMilli()
	const numbers = `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) `
	_, err = db.Exec(numbers+`
		INSERT INTO commands (id, node_id, seq, kind, payload, app_id, state,
			created_at, expires_at, delivered_at, acked_at, acked_by, ended_at, result)
		SELECT printf('cmd_%08d', i), ?1, i, 'stop', '{"app_id":"app_none","app":"none"}',
			'app_none', 'succeeded', ?2, ?2, ?2, ?2, 'e.1.r', ?2,
			'{"status":"succeeded","output":{"deployment_ids":[]}}' FROM n`, n.id, now)
	if err == nil {
		_, err = db.Exec(numbers+`
			INSERT INTO events (id, at, kind, node_id, subject)
			SELECT printf('evt_%08d', i), ?2, 'command_succeeded', ?1, printf('cmd_%08d', i)
			FROM n`, n.id, now)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		b.Fatal(err)
	}
}
