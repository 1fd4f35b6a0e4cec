package store

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver
)

type postgres struct{ url string }

const (
	maxWriters    = 16                    // size of the write connection pool
	migrationLock = int64(0x6265636b6f6e) // advisory lock key: "beckon" in ASCII
)

func (d postgres) open() (read, write *sql.DB, err error) {
	if write, err = openPool(d.url, maxWriters); err != nil {
		return nil, nil, err
	}
	read, err = openPool(d.url, maxReaders)
	return read, write, err
}

func openPool(url string, maxConns int) (*sql.DB, error) {
	db, err := sql.Open("pgx", url)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(maxConns)
	db.SetMaxIdleConns(maxConns)
	db.SetConnMaxIdleTime(5 * time.Minute)
	return db, nil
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

// lockMutations takes a table lock because LOCK TABLE, unlike the SELECT needed
// for a row or advisory lock, does not take the transaction's snapshot. The
// transaction therefore sees everything that committed while it waited.
func (postgres) lockMutations(tx *Tx) error {
	_, err := tx.Exec(`LOCK TABLE mutation_lock IN EXCLUSIVE MODE`)
	return err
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
