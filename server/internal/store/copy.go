package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/schema"

	"github.com/beckon-fleet/beckon/api"
)

// rowsPerInsert is the number of rows in one INSERT statement. Both databases
// accept at least 30,000 parameters per statement.
const rowsPerInsert = 50

// OpenUnchecked opens an existing database without migrating it or verifying
// its schema. Use it only for reading.
func OpenUnchecked(url string, clock func() time.Time) (*Store, error) {
	if err := CheckExists(url); err != nil {
		return nil, err
	}
	return connect(url, clock)
}

// ImportPostgres atomically copies the SQLite database src into the PostgreSQL
// database at url. Existing tables are moved, unchanged, to a new schema named
// archiveSchema. If archiveSchema is empty, there must be no existing tables.
func ImportPostgres(ctx context.Context, url string, src *Store, archiveSchema string) error {
	dst, err := connect(url, src.clock)
	if err != nil {
		return err
	}
	known, err := loadMigrations(schema.Files)
	if err == nil {
		err = dst.withMigrationLock(ctx, func(tx *Tx) error {
			if err := archiveTables(tx, archiveSchema); err != nil {
				return err
			}
			if _, err := tx.Exec(dst.dialect.bootstrap()); err != nil {
				return err
			}
			if err := applyAll(tx, known); err != nil {
				return err
			}
			return src.View(ctx, func(srcTx *Tx) error {
				tables, err := sqliteTables(srcTx)
				if err != nil {
					return err
				}
				return copyRows(srcTx, tx, tables)
			})
		})
	}
	if err = errors.Join(err, dst.Close()); err != nil {
		return fmt.Errorf("import into %s: %w", dst.dialect, toAPIError(err))
	}
	return nil
}

// archiveTables moves all tables in the current PostgreSQL schema to a new one.
func archiveTables(tx *Tx, archiveSchema string) error {
	existing, err := postgresTables(tx)
	if err != nil || len(existing) == 0 {
		return err
	}
	if archiveSchema == "" {
		return errors.New("the database already contains tables")
	}
	if _, err := tx.Exec(`CREATE SCHEMA ` + archiveSchema); err != nil {
		return fmt.Errorf("create schema for existing tables: %w", err)
	}
	for _, name := range existing {
		if _, err := tx.Exec(`ALTER TABLE ` + name + ` SET SCHEMA ` + archiveSchema); err != nil {
			return fmt.Errorf("archive table %s: %w", name, err)
		}
	}
	return nil
}

// PostgresTables lists the tables in the PostgreSQL database at url, regardless
// of its schema version. Maintenance commands call it before any other query, so it
// returns the underlying database error, which is normally hidden from API clients.
func PostgresTables(ctx context.Context, url string) (names []string, err error) {
	s, err := connect(url, time.Now)
	if err != nil {
		return nil, err
	}
	err = s.View(ctx, func(tx *Tx) error {
		names, err = postgresTables(tx)
		return err
	})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Unwrap() != nil {
		err = e.Unwrap()
	}
	if err = errors.Join(err, s.Close()); err != nil {
		return nil, fmt.Errorf("list tables in %s: %w", s.dialect, err)
	}
	return names, nil
}

func postgresTables(tx *Tx) ([]string, error) {
	rows, err := tx.Query(`
		SELECT table_name::text FROM information_schema.tables
		WHERE table_schema = current_schema() ORDER BY 1`)
	if err != nil {
		return nil, err
	}
	return Collect(rows, ScanText)
}

func copyRows(src, dst *Tx, tables []string) error {
	for _, name := range tables {
		if err := copyTable(src, dst, name); err != nil {
			return fmt.Errorf("copy table %s: %w", name, err)
		}
	}
	return nil
}

func copyTable(src, dst *Tx, name string) error {
	rows, err := src.Query(`SELECT * FROM ` + name)
	if err != nil {
		return err
	}
	defer rows.Close()
	columnTypes, err := rows.ColumnTypes()
	if err != nil {
		return err
	}
	var columns []string
	for _, col := range columnTypes {
		columns = append(columns, col.Name())
	}
	insert := `INSERT INTO ` + name + ` (` + strings.Join(columns, ", ") + `) VALUES `
	var values []any
	flush := func() error {
		if len(values) == 0 {
			return nil
		}
		_, err := dst.Exec(insert+placeholders(len(values)/len(columns), len(columns)), values...)
		values = values[:0]
		return err
	}
	for rows.Next() {
		row := make([]any, len(columns))
		dest := make([]any, len(columns))
		for i := range row {
			dest[i] = &row[i]
		}
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		for i, col := range columnTypes {
			values = append(values, portableValue(col, row[i]))
		}
		if len(values) >= rowsPerInsert*len(columns) {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return errors.Join(rows.Err(), flush())
}

// placeholders returns a VALUES list such as "($1, $2), ($3, $4)".
func placeholders(rows, columns int) string {
	var b strings.Builder
	for i := range rows * columns {
		switch {
		case i == 0:
			b.WriteString("(")
		case i%columns == 0:
			b.WriteString("), (")
		default:
			b.WriteString(", ")
		}
		b.WriteString("$" + strconv.Itoa(i+1))
	}
	return b.String() + ")"
}

// portableValue converts v to a type that both databases accept. SQLite returns
// booleans as integers, and returns bytes from a TEXT column if bytes were
// stored in it.
func portableValue(col *sql.ColumnType, v any) any {
	typeName := col.DatabaseTypeName()
	switch v := v.(type) {
	case int64:
		if typeName == "BOOLEAN" {
			return v != 0
		}
	case []byte:
		if typeName == "TEXT" {
			return string(v)
		}
		return append([]byte{}, v...) // a nil slice would be stored as NULL
	}
	return v
}
