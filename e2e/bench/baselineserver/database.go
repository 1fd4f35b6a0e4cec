package main

import (
	"database/sql"
	"fmt"
	"net/url"
	"runtime"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"
)

// pragmas matches the server's SQLite settings.
const pragmas = "?_dqs=0&_pragma=busy_timeout(10000)&_txlock=immediate" +
	"&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=foreign_keys(1)" +
	"&_pragma=wal_autocheckpoint(2000)&_pragma=journal_size_limit(67108864)&_pragma=temp_store(MEMORY)"

// Each of these statements must change exactly one row.
const (
	advanceCursor = `UPDATE nodes SET commands_cursor = commands_cursor + 1, command_seq = command_seq + 1 WHERE id = $1`
	insertCommand = `
		INSERT INTO commands (id, node_id, seq, kind, payload, app_id, state, created_at, expires_at)
		VALUES ($1, $2, $3, $4, $5, 'app_bench', 'queued', $6, $7)`
	markDelivered = `UPDATE commands SET state = 'delivered', delivered_at = $2 WHERE id = $1 AND state = 'queued'`
	markAcked     = `UPDATE commands SET state = 'acked', acked_at = $2, acked_by = $3 WHERE id = $1 AND state = 'delivered'`
	markSucceeded = `UPDATE commands SET state = 'succeeded', ended_at = $2, result = $3 WHERE id = $1 AND state = 'acked'`
	insertEvent   = `
		INSERT INTO events (id, at, kind, node_id, app_id, subject) VALUES ($1, $2, $3, $4, 'app_bench', $5)`
	insertKey = `
		INSERT INTO idempotency_keys (scope, idempotency_key, request_hash, status, response, created_at)
		VALUES ('bench POST /api/v1/commands', $1, $2, 201, $3, $4)`
	insertAudit = `
		INSERT INTO audit (seq, at, actor_id, actor, address, operation, target, outcome, summary,
			request_count, previous_hash, hash, signature, key_id)
		VALUES ($1, $2, 'bench', 'bench', '127.0.0.1', 'POST /api/v1/commands', $3, 'ok', '', 1, $4, $4, $5, 'bench')`
)

// maxGroup is the largest number of writes in one transaction.
const maxGroup = 64

type statement struct {
	query string
	args  []any
}

func exec(query string, args ...any) statement { return statement{query, args} }

// database writes with group commit: one goroutine commits all queued writes in
// one transaction.
type database struct {
	db       *sql.DB
	prepared map[string]*sql.Stmt
	queue    chan write
}

type write struct {
	statements []statement
	done       chan error
}

// openDatabase opens a PostgreSQL URL or a SQLite file for the life of the process.
func openDatabase(address string) (*database, error) {
	driver := "pgx"
	if !strings.HasPrefix(address, "postgres") {
		driver, address = "sqlite", "file:"+(&url.URL{Path: address}).EscapedPath()+pragmas
	}
	db, err := sql.Open(driver, address)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1)
	d := &database{db: db, prepared: map[string]*sql.Stmt{}, queue: make(chan write, maxGroup)}
	for _, query := range []string{
		advanceCursor, insertCommand, markDelivered, markAcked, markSucceeded, insertEvent, insertKey, insertAudit,
	} {
		if d.prepared[query], err = db.Prepare(query); err != nil {
			return nil, fmt.Errorf("prepare %q: %w", query, err)
		}
	}
	go d.writeLoop()
	return d, nil
}

// commit returns once the statements are on disk.
func (d *database) commit(statements ...statement) error {
	w := write{statements, make(chan error, 1)}
	d.queue <- w
	return <-w.done
}

func (d *database) writeLoop() {
	for first := range d.queue {
		group := []write{first}
		// On one CPU, other writes can join the group only if this goroutine yields.
		for yields := 0; len(group) < maxGroup && yields < 3; {
			select {
			case w := <-d.queue:
				group, yields = append(group, w), 0
			default:
				runtime.Gosched()
				yields++
			}
		}
		err := d.commitGroup(group)
		for _, w := range group {
			w.done <- err
		}
	}
}

func (d *database) commitGroup(group []write) error {
	tx, err := d.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, w := range group {
		for _, s := range w.statements {
			res, err := tx.Stmt(d.prepared[s.query]).Exec(s.args...)
			if err != nil {
				return fmt.Errorf("run %q: %w", s.query, err)
			}
			if n, err := res.RowsAffected(); err != nil || n != 1 {
				return fmt.Errorf("%q did not change exactly one row", s.query)
			}
		}
	}
	return tx.Commit()
}
