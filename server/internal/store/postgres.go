package store

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5/pgconn"
)

type postgres struct {
	url       string
	connector *postgresConnector
}

const (
	maxWriters    = 16                    // size of the write connection pool
	migrationLock = int64(0x6265636b6f6e) // advisory lock key: "beckon" in ASCII
)

func (d postgres) open() (read, write *sql.DB, err error) {
	if write, err = d.connector.openPool(d.url, maxWriters, writePoolSettings); err != nil {
		return nil, nil, err
	}
	read, err = d.connector.openPool(d.url, maxReaders, poolSettings)
	return read, write, err
}

// String omits the URL, which may contain a password.
func (postgres) String() string { return "PostgreSQL database" }

func (postgres) singleWriter() bool { return false }

// retryable matches serialization_failure and deadlock_detected.
func (postgres) retryable(err error) bool {
	state := sqlState(err)
	return state == "40001" || state == "40P01"
}

func (postgres) lockMigrations(tx *Tx) error {
	_, err := tx.Exec(`SELECT pg_advisory_xact_lock($1)`, migrationLock)
	return err
}

// These are the keys of advisory locks. They include the schema, because several
// installations may share a database.
const (
	schemaOID    = `(SELECT oid::int FROM pg_namespace WHERE nspname = current_schema())`
	mutationLock = schemaOID + `, 1`
	logLock      = schemaOID + `, 2`
)

// lockMutations takes an advisory lock before the transaction's snapshot, so that
// the transaction sees everything that committed while it waited.
//
// PostgreSQL takes the snapshot at the start of the first SELECT, even if that SELECT
// then waits for a lock. lockMutations therefore waits for a session-level lock,
// restarts the still empty transaction to get a new snapshot, and then exchanges the
// session-level lock for a transaction-level one, all in one round trip.
func (postgres) lockMutations(tx *Tx) error {
	_, err := tx.Exec(`
		SELECT pg_advisory_lock(` + mutationLock + `);
		COMMIT AND CHAIN;
		SELECT pg_advisory_unlock(` + mutationLock + `) FROM pg_advisory_xact_lock(` + mutationLock + `)`)
	if err != nil {
		// The connection must not return to the pool with the session lock. If this
		// fails too, the driver has closed the connection.
		_, _ = tx.tx.ExecContext(context.WithoutCancel(tx.ctx), `ROLLBACK AND CHAIN; SELECT pg_advisory_unlock_all()`)
	}
	return err
}

// tickBits is the number of bits that follow the milliseconds in the timestamp of a
// UUIDv7. See RFC 9562, section 6.2.
const tickBits = 12

// reserveLogIDs returns a generator of up to n increasing UUIDv7 IDs. It takes a lock
// that lasts until the commit is visible, so that IDs are in commit order.
//
// The timestamps of the IDs come from a PostgreSQL sequence that follows the servers'
// clocks but never goes backward. Unlike a row, a sequence always has its latest
// value, regardless of the transaction's snapshot.
func (postgres) reserveLogIDs(tx *Tx, prefix string, n int) (func() string, error) {
	var tick int64
	err := tx.QueryRow(`
		SELECT setval('log_clock', GREATEST(nextval('log_clock'), $1) + $2) - $2
		FROM pg_advisory_xact_lock(`+logLock+`)`, time.Now().UnixMilli()<<tickBits, n).Scan(&tick)
	return func() string {
		tick++
		const version = 7
		id := uuid.New() // for the variant and the random bits
		binary.BigEndian.PutUint64(id[:], uint64(tick>>tickBits<<16|version<<tickBits|tick%(1<<tickBits)))
		return prefix + "_" + id.String()
	}, err
}

// bootstrap also creates the sequence that reserveLogIDs uses. A migration cannot
// create it, because SQLite has no sequences.
func (postgres) bootstrap() string {
	return createMigrationsTable + `; CREATE SEQUENCE IF NOT EXISTS log_clock`
}

func (postgres) goldenFile() string { return "sql.postgres.golden" }

func (postgres) explainOpenError(err error) error { return err }

// backupBeforeUpgrade only logs a warning: PostgreSQL backups are the
// operator's responsibility.
func (postgres) backupBeforeUpgrade(context.Context, *sql.DB) error {
	slog.Warn("upgrading the PostgreSQL schema without an automatic backup; use pg_dump before upgrades")
	return nil
}

// schema reads the system catalogs. NOT NULL is listed with each column, so the
// equivalent constraints that newer PostgreSQL versions create are skipped.
func (postgres) schema(tx *Tx) (lines []string, err error) {
	rows, err := tx.Query(`
		SELECT line FROM (
			SELECT 'table' AS kind, table_name::text AS name, ordinal_position::int AS ordinal,
				'table ' || table_name || ': ' || column_name || ' ' || data_type ||
				CASE is_nullable WHEN 'NO' THEN ' NOT NULL' ELSE '' END || COALESCE(' DEFAULT ' || column_default, '') AS line
			FROM information_schema.columns WHERE table_schema = current_schema()
			UNION ALL
			SELECT 'constraint', conname::text, 0,
				'constraint ' || conname || ': ' || conrelid::regclass || ' ' || pg_get_constraintdef(oid, true)
			FROM pg_constraint WHERE connamespace = current_schema()::regnamespace AND contype <> 'n'
			UNION ALL
			SELECT 'index', relname::text, 0, 'index ' || relname || ': ' || pg_get_indexdef(indexrelid, 0, true)
			FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
			WHERE relnamespace = current_schema()::regnamespace
		) AS s ORDER BY kind COLLATE "C", name COLLATE "C", ordinal`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var line string
		if err := rows.Scan(&line); err != nil {
			return nil, err
		}
		lines = append(lines, line)
	}
	return lines, rows.Err()
}

// backoff sleeps for a random time that grows with attempt. It returns false if
// ctx is done first.
func backoff(ctx context.Context, attempt int) bool {
	wait := time.Millisecond << min(attempt, 6)
	select {
	case <-ctx.Done():
		return false
	case <-time.After(rand.N(wait)):
		return true
	}
}

// sqlState returns the SQLSTATE code of a PostgreSQL error, or "" for any other
// error.
func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}
