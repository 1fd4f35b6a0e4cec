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

// rowsEach is more than travel at once.
const rowsEach = 70

// Whichever database it is of, a snapshot holds all that is in it, and either
// database can be filled from it: every table, every kind of value.
func TestSnapshotsAreOfOneKind(t *testing.T) {
	storetest.EachURL(t, func(t *testing.T, url string) {
		s, err := store.Open(t.Context(), url, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, s)
		tables := crowd(t, s)
		want := snapshot(t, s, tables)
		if len(want) != len(tables)*rowsEach {
			t.Errorf("%d rows of %d tables", len(want), len(tables))
		}

		aside := storetest.Postgres(t)
		from, err := store.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "other.db"), time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, from)
		crowd(t, from)
		for _, there := range []string{"", "before_" + schemaOf(t, aside)} {
			if names, err := store.PostgresTables(t.Context(), aside); (len(names) == 0) != (there == "") || err != nil {
				t.Errorf("there are %v, %v", names, err)
			}
			if err := store.ImportPostgres(t.Context(), aside, from, there); err != nil {
				t.Fatal(err)
			}
			other, err := store.OpenShared(t.Context(), aside, time.Now)
			if err != nil {
				t.Fatal(err)
			}
			if got := snapshot(t, other, tables); strings.Join(got, "\n") != strings.Join(want, "\n") {
				t.Errorf("%d rows came back as %d others", len(want), len(got))
			}
			if there != "" {
				if n := number(t, other, `SELECT COUNT(*) FROM `+there+`.nodes`); n != rowsEach {
					t.Errorf("%d nodes were put aside", n)
				}
				mustExec(t, other, `DROP SCHEMA `+there+` CASCADE`)
			}
			closeStore(t, other)
		}
		if err := store.ImportPostgres(t.Context(), aside, from, ""); err == nil || !strings.Contains(err.Error(), "there are tables in it already") {
			t.Errorf("into one that is in use: %v", err)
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

// snapshot is all rows of a snapshot of s, as text.
func snapshot(t *testing.T, s *store.Store, tables []string) (all []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy.db")
	c, err := s.Snapshot(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if c.Schema == "" || len(c.Rows) != len(tables) || c.Rows["nodes"] != rowsEach {
		t.Errorf("it holds %+v", c)
	}
	if err := s.Check(t.Context()); err != nil {
		t.Errorf("the database is not sound: %v", err)
	}
	copied, err := store.OpenUnchecked("sqlite:"+path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, copied)
	for _, table := range tables {
		rowsOf(t, copied, `SELECT * FROM `+table+` ORDER BY 1`, func(_ []*sql.ColumnType, row []any) { all = append(all, fmt.Sprintf("%s %#v", table, row)) })
	}
	return all
}

// crowd fills every table with rows: those of one number belong together.
func crowd(t *testing.T, s *store.Store) (tables []string) {
	t.Helper()
	for line := range strings.Lines(golden(t)) {
		name, found := strings.CutPrefix(line, "table ")
		name, _, _ = strings.Cut(name, ":")
		if found && name != "migrations" && (len(tables) == 0 || tables[len(tables)-1] != name) {
			tables = append(tables, name)
		}
	}
	for left := tables; len(left) > 0; {
		var later []string
		for _, table := range left { // one that refers to others may come too early
			if err := fill(t, s, table); err != nil && strings.Contains(strings.ToLower(err.Error()), "foreign key") {
				later = append(later, table)
			} else if err != nil {
				t.Fatalf("%s: %v", table, err)
			}
		}
		if len(later) == len(left) {
			t.Fatalf("nobody can fill %v", later)
		}
		left = later
	}
	return tables
}

func golden(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../schema/sql.golden")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func fill(t *testing.T, s *store.Store, table string) error {
	t.Helper()
	var kinds []string
	rowsOf(t, s, `SELECT * FROM `+table+` WHERE 1 = 0`, func(types []*sql.ColumnType, _ []any) {
		for _, k := range types {
			kinds = append(kinds, k.DatabaseTypeName())
		}
	})
	return s.Update(t.Context(), func(tx *store.Tx) error {
		for n := range rowsEach {
			var places []string
			var values []any
			for i, kind := range kinds {
				places = append(places, fmt.Sprintf("$%d", i+1))
				switch kind {
				case "TEXT":
					values = append(values, fmt.Sprintf("row %04d ü", n))
				case "BOOLEAN", "BOOL":
					values = append(values, n%2 == 0)
				case "BYTEA":
					values = append(values, []byte{0, 0xff, byte(n)}[:n%4])
				default:
					values = append(values, int64(n)<<40)
				}
			}
			if _, err := tx.Exec(`INSERT INTO `+table+` VALUES (`+strings.Join(places, ", ")+`)`, values...); err != nil {
				return err
			}
		}
		return nil
	})
}

// rowsOf calls do for every row, or once with the columns where there is none.
func rowsOf(t *testing.T, s *store.Store, query string, do func([]*sql.ColumnType, []any)) {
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
		none := true
		for rows.Next() {
			row, into := make([]any, len(types)), make([]any, len(types))
			for i := range row {
				into[i] = &row[i]
			}
			if err := rows.Scan(into...); err != nil {
				return err
			}
			none = false
			do(types, row)
		}
		if none {
			do(types, nil)
		}
		return rows.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
}

// What is no database, or a damaged one, is no good copy.
func TestInspectDamaged(t *testing.T) {
	s := openFiles(t, "sqlite:"+filepath.Join(t.TempDir(), "state.db"), first)
	defer closeStore(t, s)
	for n := range 500 {
		mustExec(t, s, `INSERT INTO t (a, b) VALUES ($1, $2)`, n, strings.Repeat("x", 200))
	}
	path := filepath.Join(t.TempDir(), "copy.db")
	if _, err := s.Snapshot(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for what, text := range map[string][]byte{
		"text": []byte("no database"), "half": whole[:len(whole)/2], "a page of NULs": append(append(whole[:8192:8192], make([]byte, 4096)...), whole[12288:]...),
	} {
		if err := errors.Join(os.Remove(path), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		if c, err := store.Inspect(t.Context(), path); err == nil {
			t.Errorf("%s is taken for %+v", what, c)
		}
	}
}
