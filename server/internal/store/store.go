// Package store provides transactions, migrations and snapshots on top of
// SQLite or PostgreSQL. It contains no application queries: each service runs
// its own SQL through a [Tx], using the same text for both databases.
//
// Use [Store.View] to read, [Store.Mutate] for the change that an audited API
// request asks for, and [Store.Update] for all other writes.
package store

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/bus"
)

const maxReaders = 8 // size of the read connection pool

// Store is an open database. It is safe for concurrent use.
type Store struct {
	dialect     dialect
	clock       func() time.Time
	read, write *sql.DB
	committer   *groupCommitter // nil if the database supports concurrent writers
	mutations   chan struct{}   // limits concurrent Mutate calls; nil if there is a committer
	stats       statsRecorder
	bus         *bus.Bus
	cache       cache
	keyed       keyedEntries // contents of every KeyedCache
	localLocks  localLocks
	remoteLocks *remoteLocks // nil for SQLite

	mu       sync.Mutex
	closed   bool
	inFlight sync.WaitGroup // operations in progress
}

// dialect abstracts the differences between SQLite and PostgreSQL.
type dialect interface {
	// String names the database in error messages.
	fmt.Stringer
	// open creates the connection pools.
	open() (read, write *sql.DB, err error)
	// explainOpenError adds a cause and a remedy to an error, if it can.
	explainOpenError(error) error
	// singleWriter reports whether writes should use group commit.
	singleWriter() bool
	// retryable reports whether a transaction failed because of a concurrent one.
	retryable(error) bool

	// lockMigrations blocks other migrations until the transaction ends.
	lockMigrations(*Tx) error
	// lockMutations serializes the transactions that call it. It must be called
	// before the transaction reads anything.
	lockMutations(*Tx) error
	// reserveLogIDs returns a function that generates up to n increasing IDs. They
	// are less than the IDs of any transaction that commits later.
	reserveLogIDs(tx *Tx, prefix string, n int) (next func() string, err error)
	// bootstrap returns the statements that run before any migration.
	bootstrap() string

	// schema returns one line per column, constraint and index.
	schema(*Tx) ([]string, error)
	// goldenFile names the file that holds the expected output of schema.
	goldenFile() string

	// backupBeforeUpgrade runs before an existing database is migrated.
	backupBeforeUpgrade(ctx context.Context, db *sql.DB) error
	// snapshot copies s to the empty file at path, in SQLite format.
	snapshot(ctx context.Context, s *Store, path string) error
	// check reads the entire database to detect corruption.
	check(*Tx) error
	// reclaimSpace returns unused space to the file system.
	reclaimSpace(ctx context.Context, s *Store) error
}

// Open opens the database at url ("sqlite:PATH" or "postgres://..."), applies
// pending migrations and verifies the resulting schema. It saves a copy of an
// existing SQLite file before migrating it. clock provides [Tx.Now].
func Open(ctx context.Context, url string, clock func() time.Time) (*Store, error) {
	return open(ctx, url, clock, schema.Files, false)
}

// OpenShared is like [Open] for a database that a running server may be using.
// It fails instead of applying pending migrations.
func OpenShared(ctx context.Context, url string, clock func() time.Time) (*Store, error) {
	return open(ctx, url, clock, schema.Files, true)
}

// OpenCopy is like [Open] for a disposable SQLite file. It saves no copy before
// migrating.
func OpenCopy(ctx context.Context, path string, clock func() time.Time) (*Store, error) {
	s, err := connect("sqlite:"+path, clock)
	if err != nil {
		return nil, err
	}
	s.dialect = disposableSQLite{sqlite{path}}
	return s.migrateAndVerify(ctx, schema.Files, false)
}

type disposableSQLite struct{ sqlite }

func (disposableSQLite) backupBeforeUpgrade(context.Context, *sql.DB) error { return nil }

func open(ctx context.Context, url string, clock func() time.Time, files fs.FS, noUpgrade bool) (*Store, error) {
	s, err := connect(url, clock)
	if err != nil {
		return nil, err
	}
	return s.migrateAndVerify(ctx, files, noUpgrade)
}

// migrateAndVerify migrates the database and verifies its schema. It closes s on
// failure.
func (s *Store) migrateAndVerify(ctx context.Context, files fs.FS, noUpgrade bool) (*Store, error) {
	err := s.migrate(ctx, files, noUpgrade)
	if err == nil {
		err = s.verifySchema(ctx, files)
	}
	if err == nil {
		err = s.recordIdentity(ctx, files)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", s.dialect, s.dialect.explainOpenError(err)), s.Close())
	}
	return s, nil
}

func connect(url string, clock func() time.Time) (*Store, error) {
	d, err := dialectOf(url)
	if err != nil {
		return nil, err
	}
	read, write, err := d.open()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", d, err)
	}
	s := &Store{dialect: d, clock: clock, read: read, write: write}
	if d.singleWriter() {
		s.committer, s.bus = newGroupCommitter(s), bus.NewLocal()
	} else {
		s.remoteLocks = &remoteLocks{database: d.(postgres)}
		s.bus, s.mutations = bus.New(url, write), make(chan struct{}, maxMutations)
	}
	s.cache.subscribe(s.bus)
	s.keyed.init(s.bus)
	return s, nil
}

// Bus returns the message bus shared by all servers that use the database. On
// PostgreSQL, [Cached] does not cache until the bus is running.
func (s *Store) Bus() *bus.Bus { return s.bus }

func dialectOf(url string) (dialect, error) {
	if path, ok := strings.CutPrefix(url, "sqlite:"); ok && path != "" {
		return sqlite{path}, nil
	}
	if strings.HasPrefix(url, "postgres://") || strings.HasPrefix(url, "postgresql://") {
		return postgres{url, newPostgresConnector()}, nil
	}
	// Do not include url, which may contain a password.
	return nil, errors.New("the database URL must be sqlite:PATH or postgres://USER@HOST/NAME")
}

// Close waits for operations in progress and closes the database. For SQLite,
// this checkpoints and removes the WAL, leaving a single file.
func (s *Store) Close() error {
	s.mu.Lock()
	alreadyClosed := s.closed
	s.closed = true
	s.mu.Unlock()
	if alreadyClosed {
		return nil
	}
	s.inFlight.Wait()
	if s.committer != nil {
		s.committer.close()
	}
	if s.remoteLocks != nil {
		s.remoteLocks.close()
	}
	// Close the writer last: SQLite checkpoints when the last connection
	// closes, and a read-only connection cannot do that.
	if err := errors.Join(s.read.Close(), s.write.Close()); err != nil {
		return fmt.Errorf("close database: %w", err)
	}
	return nil
}

// startOperation registers an operation with s.inFlight, or returns ErrClosed.
func (s *Store) startOperation() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	s.inFlight.Add(1)
	return nil
}

// Update runs fn in a write transaction and returns once it is durable.
//
// fn may run more than once. It must not start another write transaction, and
// must defer side effects with [Tx.AfterCommit]. Reading and then writing the same
// row is atomic. PostgreSQL does allow write skew, however, so an invariant
// that spans rows needs a unique index or a conditional UPDATE.
//
// Update returns [api.StorageFull] if the disk is full, [api.Unavailable] if
// the database cannot be reached, and [ErrMutateRequired] if ctx has hooks that
// [Store.Mutate] has yet to commit.
func (s *Store) Update(ctx context.Context, fn func(*Tx) error) error {
	if begin, preCommit := hooksFrom(ctx); begin.pending() || preCommit.pending() {
		return ErrMutateRequired
	}
	return s.commit(ctx, fn)
}

// commit runs a write transaction, then its [Tx.AfterCommit] callbacks.
func (s *Store) commit(ctx context.Context, fn func(*Tx) error) error {
	if err := s.startOperation(); err != nil {
		return toAPIError(err)
	}
	defer s.inFlight.Done()
	start := time.Now()
	fn, done := s.cache.wrapWrite(fn)
	fn, keyedDone := s.keyed.wrapWrite(fn)
	fn, publishDone := s.withPublish(s.withLogs(fn))
	tx, err := s.update(ctx, fn)
	publishDone(err)
	done()
	keyedDone(err)
	if err != nil {
		return toAPIError(err)
	}
	s.stats.add(tx, time.Since(start))
	for _, fn := range tx.afterCommit {
		fn()
	}
	return nil
}

// withPublish wraps fn so that the bus messages that it passes to [Tx.Publish] are sent
// when the transaction commits. The caller must call done with the transaction's outcome.
func (s *Store) withPublish(fn func(*Tx) error) (wrapped func(*Tx) error, done func(error)) {
	if !s.bus.MultiServer() {
		return fn, func(error) {}
	}
	var attempts []func(error)
	wrapped = func(tx *Tx) error {
		if err := fn(tx); err != nil || len(tx.messages) == 0 {
			return err
		}
		frames, done := s.bus.Prepare(tx.messages)
		attempts = append(attempts, done)
		_, err := tx.Exec(bus.NotifySQL, frames)
		return err
	}
	return wrapped, func(err error) {
		for _, done := range attempts {
			done(err)
		}
	}
}

func (s *Store) update(ctx context.Context, fn func(*Tx) error) (*Tx, error) {
	fn = withRecovery(fn)
	if s.committer != nil {
		return s.committer.update(ctx, fn)
	}
	for attempt := 0; ; attempt++ {
		tx, err := s.run(ctx, s.write, &sql.TxOptions{Isolation: sql.LevelRepeatableRead}, fn)
		if err == nil || !s.dialect.retryable(err) || !backoff(ctx, attempt) {
			return tx, err
		}
	}
}

// View runs fn in a read-only transaction on a consistent snapshot. Callbacks
// passed to [Tx.AfterCommit] never run.
func (s *Store) View(ctx context.Context, fn func(*Tx) error) error {
	if err := s.startOperation(); err != nil {
		return toAPIError(err)
	}
	defer s.inFlight.Done()
	fn = s.cache.wrapRead(fn)
	_, err := s.run(ctx, s.read, &sql.TxOptions{ReadOnly: true, Isolation: sql.LevelRepeatableRead}, fn)
	return toAPIError(err)
}

// QueryRow is a cheaper [Store.View] for one query that looks up a row by its key.
// The query runs when the result is scanned, without an explicit transaction.
func (s *Store) QueryRow(ctx context.Context, query string, args ...any) Scanner {
	return scannerFunc(func(dest ...any) error {
		if err := s.startOperation(); err != nil {
			return toAPIError(err)
		}
		defer s.inFlight.Done()
		queryCtx := ctx
		if s.dialect.singleWriter() {
			// On SQLite, a cancelable context starts two goroutines, which cost more
			// than the query.
			queryCtx = context.WithoutCancel(ctx)
		}
		return toAPIError(skipBrokenConns(func() error {
			conn, err := s.read.Conn(ctx)
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.QueryRowContext(queryCtx, query, args...).Scan(dest...)
		}))
	})
}

type scannerFunc func(dest ...any) error

// Scan implements [Scanner].
func (f scannerFunc) Scan(dest ...any) error { return f(dest...) }

// skipBrokenConns calls fn until it gets a working connection. A caller waiting on
// the pool can receive a connection that broke when its previous user was
// canceled, and database/sql gives up after three of those. Each attempt
// discards the broken connections it finds.
func skipBrokenConns(fn func() error) (err error) {
	for range maxWriters {
		if err = fn(); !errors.Is(err, driver.ErrBadConn) {
			break
		}
	}
	return err
}

// run runs fn in its own transaction, which is rolled back if ctx is canceled.
func (s *Store) run(ctx context.Context, db *sql.DB, opts *sql.TxOptions, fn func(*Tx) error) (*Tx, error) {
	var tx *sql.Tx
	err := skipBrokenConns(func() (err error) {
		tx, err = db.BeginTx(ctx, opts)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()
	t := s.newTx(ctx, ctx, tx)
	if err := fn(t); err != nil {
		return nil, explainRollback(ctx, err)
	}
	return t, explainRollback(ctx, tx.Commit())
}

// explainRollback returns the error of ctx if err means only that database/sql has
// rolled back the transaction because ctx is done. Otherwise, it returns err.
func explainRollback(ctx context.Context, err error) error {
	if errors.Is(err, sql.ErrTxDone) && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
