package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// Contents summarizes a database.
type Contents struct {
	Schema string           `json:"schema"` // file name of the latest applied migration
	Rows   map[string]int64 `json:"rows"`   // row count by table
}

// Snapshot writes a consistent copy of the database to the empty file at path
// and verifies it with [Inspect], which also calls each function in readers with a
// read transaction on the copy. The copy is always in SQLite format and includes
// every write that committed before the call. Other processes can continue to write.
func (s *Store) Snapshot(ctx context.Context, path string, readers ...func(*Tx) error) (c Contents, err error) {
	if err := s.startOperation(); err != nil {
		return c, err
	}
	defer s.inFlight.Done()
	if err := s.dialect.snapshot(ctx, s, path); err != nil {
		return c, toAPIError(fmt.Errorf("snapshot %s: %w", s.dialect, err))
	}
	return Inspect(ctx, path, readers...)
}

func (sqlite) snapshot(ctx context.Context, s *Store, path string) error {
	_, err := s.write.ExecContext(ctx, `VACUUM INTO $1`, path)
	return err
}

func (postgres) snapshot(ctx context.Context, s *Store, path string) error {
	dst, err := Open(ctx, "sqlite:"+path, s.clock)
	if err != nil {
		return err
	}
	err = s.View(ctx, func(src *Tx) error {
		if err := checkSchemaNotNewer(src); err != nil {
			return err
		}
		return dst.withMigrationLock(ctx, func(tx *Tx) error {
			tables, err := sqliteTables(tx)
			if err != nil {
				return err
			}
			return copyRows(src, tx, tables)
		})
	})
	return errors.Join(err, dst.Close())
}

// Inspect checks the integrity of the SQLite file at path, calls each function in
// readers with a read transaction on the file, and returns a summary. The file must
// not change during the call.
func Inspect(ctx context.Context, path string, readers ...func(*Tx) error) (c Contents, err error) {
	db, err := sql.Open("sqlite", sqlite{path}.dsn()+readPragmas+"&immutable=1")
	if err != nil {
		return c, err
	}
	s := &Store{clock: time.Now}
	_, err = s.run(ctx, db, &sql.TxOptions{ReadOnly: true}, func(tx *Tx) error {
		if err := checkIntegrity(tx); err != nil {
			return err
		}
		if c, err = summarize(tx); err != nil {
			return err
		}
		for _, fn := range readers {
			if err := fn(tx); err != nil {
				return err
			}
		}
		return nil
	})
	if err = errors.Join(err, db.Close()); err != nil {
		return c, fmt.Errorf("inspect snapshot: %w", err)
	}
	return c, nil
}

// Check reads the entire database to detect corruption. It is safe to call
// while a server is running.
func (s *Store) Check(ctx context.Context) error {
	return s.View(ctx, func(tx *Tx) error { return s.dialect.check(tx) })
}

func (sqlite) check(tx *Tx) error { return checkIntegrity(tx) }

// check reads every row, which makes PostgreSQL verify the page checksums.
func (postgres) check(tx *Tx) error {
	names, err := postgresTables(tx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, err := tx.Exec(`SELECT SUM(LENGTH(t::text)) FROM ` + name + ` t`); err != nil {
			return fmt.Errorf("read table %s: %w", name, err)
		}
	}
	return nil
}

// checkIntegrity runs SQLite's integrity check.
func checkIntegrity(tx *Tx) error {
	result := ""
	if err := tx.QueryRow(`PRAGMA integrity_check(1)`).Scan(&result); err != nil {
		return err
	}
	if result != "ok" {
		return fmt.Errorf("integrity check failed: %s", result)
	}
	return nil
}

func summarize(tx *Tx) (c Contents, err error) {
	if err := tx.QueryRow(`SELECT MAX(name) FROM migrations`).Scan(&c.Schema); err != nil {
		return c, err
	}
	names, err := sqliteTables(tx)
	c.Rows = map[string]int64{}
	for _, name := range names {
		var n int64
		if err := tx.QueryRow(`SELECT COUNT(*) FROM ` + name).Scan(&n); err != nil {
			return c, err
		}
		c.Rows[name] = n
	}
	return c, err
}

// sqliteTables lists the data tables of a SQLite database in creation order, so
// each table follows the ones it references.
func sqliteTables(tx *Tx) ([]string, error) {
	rows, err := tx.Query(`
		SELECT name FROM sqlite_master
		WHERE type = 'table' AND name NOT LIKE 'sqlite_%' AND name <> 'migrations' ORDER BY rowid`)
	if err != nil {
		return nil, err
	}
	return Collect(rows, ScanText)
}
