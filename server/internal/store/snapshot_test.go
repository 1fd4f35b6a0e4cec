package store_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// rowsPerTable is large enough to need more than one INSERT when copying.
const rowsPerTable = 70

// A snapshot of either database preserves every table and column type, and can
// be imported into PostgreSQL.
func TestSnapshotAndImportRoundTrip(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		s, err := store.Open(t.Context(), url, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, s)
		tables := fillAllTables(t, s)
		want := snapshotRows(t, s, tables)
		if len(want) != len(tables)*rowsPerTable {
			t.Errorf("snapshot has %d rows, want %d", len(want), len(tables)*rowsPerTable)
		}

		targetURL := storetest.Postgres(t)
		src, err := store.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "other.db"), time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, src)
		fillAllTables(t, src)
		for _, archiveSchema := range []string{"", "before_" + schemaOf(t, targetURL)} {
			names, err := store.PostgresTables(t.Context(), targetURL)
			if err != nil || (len(names) == 0) != (archiveSchema == "") {
				t.Errorf("PostgresTables() = %v, %v; want tables only after the first import", names, err)
			}
			if err := store.ImportPostgres(t.Context(), targetURL, src, archiveSchema); err != nil {
				t.Fatal(err)
			}
			imported, err := store.OpenShared(t.Context(), targetURL, time.Now)
			if err != nil {
				t.Fatal(err)
			}
			if got := snapshotRows(t, imported, tables); strings.Join(got, "\n") != strings.Join(want, "\n") {
				t.Errorf("rows differ after import: exported %d, imported %d", len(want), len(got))
			}
			if archiveSchema != "" {
				if n := queryInt(t, imported, `SELECT COUNT(*) FROM `+archiveSchema+`.nodes`); n != rowsPerTable {
					t.Errorf("archived schema has %d nodes, want %d", n, rowsPerTable)
				}
				mustExec(t, imported, `DROP SCHEMA `+archiveSchema+` CASCADE`)
			}
			closeStore(t, imported)
		}
		err = store.ImportPostgres(t.Context(), targetURL, src, "")
		if err == nil || !strings.Contains(err.Error(), "already contains tables") {
			t.Errorf("ImportPostgres() = %v, want an error about existing tables", err)
		}
	})
}

func schemaOf(t *testing.T, address string) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return u.Query().Get("search_path")
}

// snapshotRows takes a snapshot of s and returns its rows as text.
func snapshotRows(t *testing.T, s *store.Store, tables []string) (all []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy.db")
	c, err := s.Snapshot(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if c.Schema == "" || len(c.Rows) != len(tables) || c.Rows["nodes"] != rowsPerTable {
		t.Errorf("Snapshot() = %+v, want %d tables of %d rows", c, len(tables), rowsPerTable)
	}
	if err := s.Check(t.Context()); err != nil {
		t.Errorf("Check() = %v, want nil", err)
	}
	copied, err := store.OpenUnchecked("sqlite:"+path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, copied)
	for _, table := range tables {
		forEachRow(t, copied, `SELECT * FROM `+table+` ORDER BY 1`, func(_ []*sql.ColumnType, row []any) {
			all = append(all, fmt.Sprintf("%s %#v", table, row))
		})
	}
	return all
}

// fillAllTables populates every table. Row n has the same values in all tables,
// which satisfies the foreign keys.
func fillAllTables(t *testing.T, s *store.Store) (tables []string) {
	t.Helper()
	for line := range strings.Lines(readGoldenSchema(t)) {
		name, found := strings.CutPrefix(line, "table ")
		name, _, _ = strings.Cut(name, ":")
		if found && name != "migrations" && (len(tables) == 0 || tables[len(tables)-1] != name) {
			tables = append(tables, name)
		}
	}
	for remaining := tables; len(remaining) > 0; {
		var deferred []string
		for _, table := range remaining { // retry tables whose referenced tables are still empty
			if err := fillTable(t, s, table); err != nil && strings.Contains(strings.ToLower(err.Error()), "foreign key") {
				deferred = append(deferred, table)
			} else if err != nil {
				t.Fatalf("%s: %v", table, err)
			}
		}
		if len(deferred) == len(remaining) {
			t.Fatalf("cannot satisfy the foreign keys of %v", deferred)
		}
		remaining = deferred
	}
	return tables
}

func readGoldenSchema(t *testing.T) string {
	t.Helper()
	data, err := os.ReadFile("../../../schema/sql.golden")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func fillTable(t *testing.T, s *store.Store, table string) error {
	t.Helper()
	var typeNames []string
	forEachRow(t, s, `SELECT * FROM `+table+` WHERE 1 = 0`, func(types []*sql.ColumnType, _ []any) {
		for _, col := range types {
			typeNames = append(typeNames, col.DatabaseTypeName())
		}
	})
	return s.Update(t.Context(), func(tx *store.Tx) error {
		for n := range rowsPerTable {
			var placeholders []string
			var values []any
			for i, typeName := range typeNames {
				placeholders = append(placeholders, fmt.Sprintf("$%d", i+1))
				switch typeName {
				case "TEXT":
					values = append(values, fmt.Sprintf("row %04d ü", n))
				case "BOOLEAN", "BOOL":
					values = append(values, n%2 == 0)
				case "BYTEA":
					values = append(values, []byte{0, 0xff, byte(n)}[:min(n, 3)]) // unique; empty in row 0
				default:
					values = append(values, int64(n)<<40)
				}
			}
			_, err := tx.Exec(`INSERT INTO `+table+` VALUES (`+strings.Join(placeholders, ", ")+`)`, values...)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// forEachRow calls fn for each row, or once with a nil row if there are none.
func forEachRow(t *testing.T, s *store.Store, query string, fn func([]*sql.ColumnType, []any)) {
	t.Helper()
	err := s.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(query)
		if err != nil {
			return err
		}
		defer rows.Close()
		types, err := rows.ColumnTypes()
		if err != nil {
			return err
		}
		empty := true
		for rows.Next() {
			row, dest := make([]any, len(types)), make([]any, len(types))
			for i := range row {
				dest[i] = &row[i]
			}
			if err := rows.Scan(dest...); err != nil {
				return err
			}
			empty = false
			fn(types, row)
		}
		if empty {
			fn(types, nil)
		}
		return rows.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestInspectRejectsCorruptFile(t *testing.T) {
	t.Parallel()
	s := openWithMigrations(t, "sqlite:"+filepath.Join(t.TempDir(), "state.db"), schemaV1)
	defer closeStore(t, s)
	mustExec(t, s, `
		INSERT INTO t (a, b) WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 500)
		SELECT n, $1 FROM r`, strings.Repeat("x", 200))
	path := filepath.Join(t.TempDir(), "copy.db")
	if _, err := s.Snapshot(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	valid, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{
		"not a database": []byte("plain text"),
		"truncated":      valid[:len(valid)/2],
		"zeroed page":    append(append(valid[:8192:8192], make([]byte, 4096)...), valid[12288:]...),
	} {
		if err := errors.Join(os.Remove(path), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		if c, err := store.Inspect(t.Context(), path); err == nil {
			t.Errorf("%s: Inspect() = %+v, want an error", name, c)
		}
	}
}
