package store

import (
	"database/sql"
	"errors"
	"net/url"
	"os"
	"strings"

	driver "modernc.org/sqlite"
)

type sqlite struct{ path string }

// Pragmas are set in the DSN so that they apply to every pooled connection.
// busy_timeout comes first because enabling WAL mode may need a lock. _dqs=0
// rejects double-quoted strings, which PostgreSQL treats as identifiers. The
// WAL is checkpointed every 8 MiB, and is truncated to 64 MiB after a
// long-running reader has made it grow. temp_store keeps the savepoint journal
// of a large group commit from spilling to a file.
const (
	commonPragmas = "?_dqs=0&_pragma=busy_timeout(10000)"
	readPragmas   = "&_pragma=query_only(1)"
	writePragmas  = "&_txlock=immediate&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=foreign_keys(1)" +
		"&_pragma=wal_autocheckpoint(2000)&_pragma=journal_size_limit(67108864)&_pragma=temp_store(MEMORY)"
)

func (d sqlite) dsn() string { return "file:" + (&url.URL{Path: d.path}).EscapedPath() + commonPragmas }

func (d sqlite) open() (read, write *sql.DB, err error) {
	dsn := d.dsn()
	writeDSN := dsn + writePragmas
	// auto_vacuum must be set before the first page is written, and persists.
	// Setting it again would need the write lock and fail on a full disk.
	if info, err := os.Stat(d.path); err != nil || info.Size() == 0 {
		writeDSN += "&_pragma=auto_vacuum(INCREMENTAL)"
	}
	if write, err = openSQLite(writeDSN); err != nil {
		return nil, nil, err
	}
	write.SetMaxOpenConns(1)
	if read, err = openSQLite(dsn + readPragmas); err != nil {
		return nil, nil, err
	}
	read.SetMaxOpenConns(maxReaders)
	read.SetMaxIdleConns(maxReaders)
	return read, write, nil
}

func (d sqlite) String() string { return "database " + d.path }

func (sqlite) singleWriter() bool { return true }

func (sqlite) retryable(error) bool { return false }

// lockMigrations does nothing: SQLite write transactions are already exclusive.
func (sqlite) lockMigrations(*Tx) error { return nil }

// lockMutations does nothing: SQLite write transactions are already exclusive.
func (sqlite) lockMutations(*Tx) error { return nil }

// reserveLogIDs takes no lock, because SQLite has only one writer at a time.
func (sqlite) reserveLogIDs(tx *Tx, prefix string, _ int) (func() string, error) {
	return func() string { return tx.NewID(prefix) }, nil
}

func (sqlite) bootstrap() string { return createMigrationsTable }

func (sqlite) goldenFile() string { return "sql.golden" }

// schema returns the normalized CREATE statements, with one line per column for
// tables.
func (sqlite) schema(tx *Tx) (lines []string, err error) {
	rows, err := tx.Query(`
		SELECT type, name, sql FROM sqlite_master
		WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite_%' ORDER BY type, name`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var kind, name, text string
		if err := rows.Scan(&kind, &name, &text); err != nil {
			return nil, err
		}
		text = normalizeSQL(text)
		parts := []string{text}
		if kind == "table" {
			parts = splitCreateTable(text)
		}
		for _, part := range parts {
			lines = append(lines, kind+" "+name+": "+part)
		}
	}
	return lines, rows.Err()
}

// normalizeSQL removes comments and collapses whitespace.
func normalizeSQL(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		code, _, _ := strings.Cut(line, "--")
		out.WriteString(code + "\n")
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// splitCreateTable splits a CREATE TABLE statement into its header, column
// definitions and constraints.
func splitCreateTable(text string) (parts []string) {
	depth, start := 0, 0
	cut := func(end int) {
		if part := strings.TrimSpace(text[start:end]); part != "" {
			parts = append(parts, part)
		}
		start = end + 1
	}
	for i, c := range text {
		switch {
		case c == '(':
			if depth++; depth == 1 {
				cut(i)
			}
		case c == ')':
			if depth--; depth == 0 {
				cut(i)
			}
		case c == ',' && depth == 1:
			cut(i)
		}
	}
	cut(len(text))
	return parts
}

// sqliteCode returns the extended result code of a SQLite error, or 0 for any
// other error.
func sqliteCode(err error) int {
	if e, ok := errors.AsType[*driver.Error](err); ok {
		return e.Code()
	}
	return 0
}
