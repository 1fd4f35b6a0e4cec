package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/google/uuid"
)

// Tx is a database transaction. It is valid only until the function that
// received it returns. It has no Commit method and its methods take no context,
// because the store may run the updates of several callers in one underlying
// transaction (group commit).
type Tx struct {
	Now         time.Time // start time in UTC, truncated to the stored precision of milliseconds
	callerCtx   context.Context
	ctx         context.Context
	tx          querier
	rows        []*sql.Rows
	singleRows  []*sql.Row
	logs        []pendingLog
	afterCommit []func()
	auditNotes  []string
	messages    []bus.Message

	counters []string

	cache            *cache // nil in a write transaction
	cacheVersion     int64  // cache.version, read before this transaction began
	invalidatesCache bool
	changes          map[change]bool
	keyedChanges     []keyedChange
}

// querier is a [sql.Tx], or a [sql.Conn] on which a transaction is open.
type querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Now returns the value that [Tx.Now] would have in a new transaction.
func (s *Store) Now() time.Time { return s.clock().UTC().Truncate(time.Millisecond) }

// newTx wraps tx. Statements run with ctx; callerCtx only provides values.
func (s *Store) newTx(callerCtx, ctx context.Context, tx querier) *Tx {
	return &Tx{Now: s.Now(), callerCtx: callerCtx, ctx: ctx, tx: tx}
}

// CallerContext returns the context passed to View, Update or Mutate. Use it
// for request values such as the caller's identity, not for cancellation.
func (t *Tx) CallerContext() context.Context { return t.callerCtx }

// Publish sends a message to the other servers if and when the transaction commits.
// PostgreSQL commits such transactions one at a time, so prefer [bus.Bus.Publish]
// for messages that may safely be lost.
//
// This server normally does not receive its own message, and updates its own state in
// [Tx.AfterCommit] callbacks. However, a commit can succeed in PostgreSQL and still
// return an error, for example if the connection is lost. The callbacks then do not
// run, so the bus delivers the message to this server's subscribers as well.
func (t *Tx) Publish(topic, payload string) {
	t.messages = append(t.messages, bus.Message{Topic: topic, Payload: payload})
}

// Exec runs a statement that returns no rows.
func (t *Tx) Exec(query string, args ...any) (sql.Result, error) {
	return t.tx.ExecContext(t.ctx, query, args...)
}

// Query runs a statement that returns rows. Rows that the caller leaves open
// are closed when the transaction ends.
func (t *Tx) Query(query string, args ...any) (*sql.Rows, error) {
	rows, err := t.tx.QueryContext(t.ctx, query, args...)
	if err == nil {
		t.rows = append(t.rows, rows)
	}
	return rows, err
}

// QueryStrings runs a statement that returns one TEXT column, and returns its values
// in a non-nil slice.
func (t *Tx) QueryStrings(query string, args ...any) ([]string, error) {
	rows, err := t.Query(query, args...)
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	return Collect(rows, ScanText)
}

// closeRows closes any rows left open. SQLite cannot release a savepoint while
// a write statement is still returning rows.
func (t *Tx) closeRows() (err error) {
	for _, rows := range t.rows {
		err = errors.Join(err, rows.Close())
	}
	for _, row := range t.singleRows {
		_ = row.Scan() // the only way to close a Row; it always fails
	}
	return err
}

// QueryRow runs a statement that returns at most one row.
func (t *Tx) QueryRow(query string, args ...any) *sql.Row {
	row := t.tx.QueryRowContext(t.ctx, query, args...)
	t.singleRows = append(t.singleRows, row)
	return row
}

// ExecAffected runs a statement and reports whether it affected any rows.
func (t *Tx) ExecAffected(query string, args ...any) (bool, error) {
	result, err := t.Exec(query, args...)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

// NewID returns an ID of the form <prefix>_<UUIDv7>. IDs with the same prefix
// sort by creation time.
func (t *Tx) NewID(prefix string) string { return prefix + "_" + uuid.Must(uuid.NewV7()).String() }

// IDTime returns when [Tx.NewID] created an ID, or the zero time if it is malformed.
func IDTime(id string) time.Time {
	_, text, _ := strings.Cut(id, "_")
	parsed, err := uuid.Parse(text)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(parsed.Time().UnixTime())
}

// ClampMillis converts an untrusted timestamp of a past event to Unix
// milliseconds, clamped between the epoch and t.Now.
func (t *Tx) ClampMillis(at time.Time) int64 { return max(0, min(at.UnixMilli(), t.Now.UnixMilli())) }

// AfterCommit schedules fn to run once the transaction is durable, for example to
// notify an agent of the change. fn does not run if the transaction fails.
func (t *Tx) AfterCommit(fn func()) { t.afterCommit = append(t.afterCommit, fn) }

// IncrementCounter increments the named counter in [Stats] if the transaction commits.
// Names must come from a small, fixed set.
func (t *Tx) IncrementCounter(name string) { t.counters = append(t.counters, name) }

// AddAuditNote adds a line describing the transaction's changes, for its audit entry.
func (t *Tx) AddAuditNote(text string) { t.auditNotes = append(t.auditNotes, text) }

// AuditNotes returns the lines added by [Tx.AddAuditNote].
func (t *Tx) AuditNotes() []string { return t.auditNotes }

// withRecovery converts a panic in fn into an error, so that it cannot abort the
// other updates in a group commit.
func withRecovery(fn func(*Tx) error) func(*Tx) error {
	return func(tx *Tx) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("transaction function panicked: %v\n%s", p, debug.Stack())
			}
		}()
		return fn(tx)
	}
}
