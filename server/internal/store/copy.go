package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/schema"
)

// atOnce is how many rows travel in one statement. Either database takes 30,000
// values in one.
const atOnce = 50

// OpenUnchecked opens a database as it stands, of whatever version, to View what is in it.
func OpenUnchecked(url string, clock func() time.Time) (*Store, error) {
	if err := CheckExists(url); err != nil {
		return nil, err
	}
	return connect(url, clock)
}

// ImportPostgres makes a PostgreSQL database hold what the SQLite database from does, all at
// once or not at all. The tables that are there go to a schema of the name aside,
// as they are; where aside is "" there must be none.
func ImportPostgres(ctx context.Context, url string, from *Store, aside string) error {
	to, err := connect(url, from.clock)
	if err != nil {
		return err
	}
	known, err := migrations(schema.Files)
	if err == nil {
		err = to.alone(ctx, func(tx *Tx) error {
			if err := moveAway(tx, aside); err != nil {
				return err
			}
			if _, err := tx.Exec(createMigrations); err != nil {
				return err
			}
			if err := apply(tx, known); err != nil {
				return err
			}
			return from.View(ctx, func(source *Tx) error {
				tables, err := tables(source)
				if err != nil {
					return err
				}
				return copyRows(source, tx, tables)
			})
		})
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return fmt.Errorf("fill the %s: %w", to.dialect, trouble(err))
	}
	return nil
}

// moveAway gives the tables of a PostgreSQL database another schema.
func moveAway(tx *Tx, aside string) error {
	there, err := postgresTables(tx)
	if err != nil || len(there) == 0 {
		return err
	}
	if aside == "" {
		return errors.New("there are tables in it already")
	}
	if _, err := tx.Exec(`CREATE SCHEMA ` + aside); err != nil {
		return fmt.Errorf("make a schema for what is there: %w", err)
	}
	for _, name := range there {
		if _, err := tx.Exec(`ALTER TABLE ` + name + ` SET SCHEMA ` + aside); err != nil {
			return fmt.Errorf("move table %s aside: %w", name, err)
		}
	}
	return nil
}

// PostgresTables lists the tables in a PostgreSQL database, of whatever version.
func PostgresTables(ctx context.Context, url string) (names []string, err error) {
	s, err := connect(url, time.Now)
	if err != nil {
		return nil, err
	}
	err = s.View(ctx, func(tx *Tx) error {
		names, err = postgresTables(tx)
		return err
	})
	if err = errors.Join(err, s.Close()); err != nil {
		return nil, fmt.Errorf("look into the %s: %w", s.dialect, err)
	}
	return names, nil
}

func postgresTables(tx *Tx) ([]string, error) {
	rows, err := tx.Query(`SELECT table_name::text FROM information_schema.tables WHERE table_schema = current_schema() ORDER BY 1`)
	if err != nil {
		return nil, err
	}
	return Collect(rows, ScanText)
}

func copyRows(from, to *Tx, tables []string) error {
	for _, name := range tables {
		if err := copyTable(from, to, name); err != nil {
			return fmt.Errorf("copy table %s: %w", name, err)
		}
	}
	return nil
}

func copyTable(from, to *Tx, name string) error {
	rows, err := from.Query(`SELECT * FROM ` + name)
	if err != nil {
		return err
	}
	defer rows.Close()
	kinds, err := rows.ColumnTypes()
	if err != nil {
		return err
	}
	var columns []string
	for _, k := range kinds {
		columns = append(columns, k.Name())
	}
	into := `INSERT INTO ` + name + ` (` + strings.Join(columns, ", ") + `) VALUES `
	var values []any
	flush := func() error {
		if len(values) == 0 {
			return nil
		}
		_, err := to.Exec(into+places(len(values)/len(columns), len(columns)), values...)
		values = values[:0]
		return err
	}
	for rows.Next() {
		row := make([]any, len(columns))
		into := make([]any, len(columns))
		for i := range row {
			into[i] = &row[i]
		}
		if err := rows.Scan(into...); err != nil {
			return err
		}
		for i, k := range kinds {
			values = append(values, plainly(k, row[i]))
		}
		if len(values) >= atOnce*len(columns) {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return errors.Join(rows.Err(), flush())
}

// places is "($1, $2), ($3, $4)".
func places(rows, columns int) string {
	var text strings.Builder
	for i := range rows * columns {
		switch {
		case i == 0:
			text.WriteString("(")
		case i%columns == 0:
			text.WriteString("), (")
		default:
			text.WriteString(", ")
		}
		fmt.Fprintf(&text, "$%d", i+1)
	}
	return text.String() + ")"
}

// plainly is a value as either database takes it. SQLite answers a number for a
// boolean, and bytes from a column of text where somebody gave it some.
func plainly(k *sql.ColumnType, v any) any {
	kind := k.DatabaseTypeName()
	switch v := v.(type) {
	case int64:
		if kind == "BOOLEAN" {
			return v != 0
		}
	case []byte:
		if kind == "TEXT" {
			return string(v)
		}
		return append([]byte{}, v...) // nil would be taken for NULL
	}
	return v
}
