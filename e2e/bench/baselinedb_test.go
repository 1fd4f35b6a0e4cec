package bench

import (
	"context"
	"database/sql"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/schema"
	_ "modernc.org/sqlite"
)

// pragmas matches the server's SQLite settings.
const pragmas = "?_dqs=0&_pragma=busy_timeout(10000)&_txlock=immediate" +
	"&_pragma=auto_vacuum(INCREMENTAL)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)" +
	"&_pragma=foreign_keys(1)&_pragma=wal_autocheckpoint(2000)&_pragma=journal_size_limit(67108864)"

// transitions holds the statements for each state change of a command. Each
// must be committed before the next. $1 is the command ID, $2 the node ID, $3
// the time and $4 the event ID.
var transitions = [][]string{
	{
		`UPDATE nodes SET commands_cursor = commands_cursor + 1, command_seq = command_seq + 1 WHERE id = $2`,
		`INSERT INTO commands (id, node_id, seq, kind, payload, app_id, state, created_at, expires_at, start_by)
			SELECT $1, id, command_seq, 'stop', '{"app_id": "app_bench", "app": "bench"}', 'app_bench',
				'queued', $3, $3 + 900000, 0 FROM nodes WHERE id = $2`,
		insertEvent + `'command_queued', $2, 'app_bench', $1, 'stop')`,
	},
	{
		`UPDATE commands SET state = 'delivered', delivered_at = $3 WHERE id = $1 AND state = 'queued'`,
		insertEvent + `'command_delivered', $2, 'app_bench', $1, '')`,
	},
	{
		`UPDATE commands SET state = 'acked', acked_at = $3, acked_by = 'bench.1.one' ` +
			`WHERE id = $1 AND state = 'delivered'`,
		insertEvent + `'command_acked', $2, 'app_bench', $1, '')`,
	},
	{
		`UPDATE commands SET state = 'succeeded', ended_at = $3, ` +
			`result = '{"status":"succeeded","output":{"deployment_ids":[]},` +
			`"started_at":"2026-11-30T12:00:00.123456789Z",` +
			`"finished_at":"2026-11-30T12:00:00.123456789Z","attempt":1}' ` +
			`WHERE id = $1 AND state = 'acked'`,
		insertEvent + `'command_succeeded', $2, 'app_bench', $1, '')`,
	},
}

const insertEvent = `INSERT INTO events (id, at, kind, node_id, app_id, subject, message) VALUES ($4, $3, `

// baselineDB writes command rows directly to SQLite. Like the server, it uses
// group commit: one goroutine commits all queued writes in one transaction.
type baselineDB struct {
	db       *sql.DB
	prepared [][]*sql.Stmt // prepared statements for each transition
	queue    chan writeRequest
	lastID   atomic.Int64
}

// writeRequest asks the writer goroutine to commit one state change.
type writeRequest struct {
	transition        int // index into transitions
	commandID, nodeID string
	done              chan error
}

func openBaselineDB(b *testing.B) *baselineDB {
	b.Helper()
	path := (&url.URL{Path: filepath.Join(b.TempDir(), "baseline.db")}).EscapedPath()
	db, err := sql.Open("sqlite", "file:"+path+pragmas)
	if err != nil {
		b.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	d := &baselineDB{db: db, queue: make(chan writeRequest, queueWorkers)}
	if err := d.prepare(); err != nil {
		b.Fatalf("prepare baseline database: %v", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.writeLoop()
	}()
	b.Cleanup(func() {
		close(d.queue)
		<-done
		if err := db.Close(); err != nil {
			b.Error(err)
		}
	})
	return d
}

// prepare creates the server's schema and one node per worker, and prepares the
// statements.
func (d *baselineDB) prepare() error {
	files, err := fs.Glob(schema.Files, "sql/*.sql")
	if err != nil {
		return err
	}
	for _, file := range files {
		query, err := schema.Files.ReadFile(file)
		if err != nil {
			return err
		}
		if _, err := d.db.Exec(string(query)); err != nil {
			return fmt.Errorf("run %s: %w", file, err)
		}
	}
	for i := range queueWorkers {
		_, err := d.db.Exec(`
			INSERT INTO nodes (id, name, status, labels, created_at)
			VALUES ($1, $1, 'active', '{}', 0)`, nodeName(i))
		if err != nil {
			return fmt.Errorf("create node: %w", err)
		}
	}
	for _, statements := range transitions {
		var prepared []*sql.Stmt
		for _, query := range statements {
			stmt, err := d.db.Prepare(query)
			if err != nil {
				return fmt.Errorf("prepare %q: %w", query, err)
			}
			prepared = append(prepared, stmt)
		}
		d.prepared = append(d.prepared, prepared)
	}
	return nil
}

// runCommand commits every state change of one command for node i.
func (d *baselineDB) runCommand(_ context.Context, i int) error {
	req := writeRequest{commandID: d.newID("cmd"), nodeID: nodeName(i), done: make(chan error, 1)}
	for req.transition = range transitions {
		d.queue <- req
		if err := <-req.done; err != nil {
			return err
		}
	}
	return nil
}

func nodeName(i int) string { return "node_" + strconv.Itoa(i) }

// newID returns an ID with the same length and sort order as the server's IDs.
func (d *baselineDB) newID(prefix string) string {
	n := d.lastID.Add(1)
	return fmt.Sprintf("%s_019ad2f0-%04x-7%03x-8%03x-%012x", prefix, n>>16&0xffff, n>>4&0xfff, n&0xfff, n)
}

func (d *baselineDB) writeLoop() {
	for first := range d.queue {
		group := []writeRequest{first}
		for len(group) < queueWorkers && len(d.queue) > 0 {
			group = append(group, <-d.queue)
		}
		err := d.commit(group)
		for _, req := range group {
			req.done <- err
		}
	}
}

func (d *baselineDB) commit(group []writeRequest) error {
	tx, err := d.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, req := range group {
		for _, statement := range d.prepared[req.transition] {
			_, err := tx.Stmt(statement).Exec(req.commandID, req.nodeID, time.Now().UnixMilli(), d.newID("evt"))
			if err != nil {
				return err
			}
		}
	}
	return tx.Commit()
}
