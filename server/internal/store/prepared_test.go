package store

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"testing"
)

// cachedQueries returns the queries cached on the write connection.
func cachedQueries(t *testing.T, s *Store) (queries []string) {
	t.Helper()
	c, err := s.write.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.Raw(func(c any) error {
		for _, s := range c.(*cachingConn).idle {
			queries = append(queries, s.query)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return queries
}

// The same query can be open several times at once with different arguments.
func TestNestedUseOfCachedStatement(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	exec(t, s, `INSERT INTO t (a) VALUES (1), (2), (3), (4)`)
	const selectAbove = `SELECT a FROM t WHERE a > $1 ORDER BY a`
	var walk func(tx *Tx, from int) (int, error)
	walk = func(tx *Tx, from int) (paths int, err error) {
		rows, err := tx.Query(selectAbove, from)
		if err != nil {
			return 0, err
		}
		defer rows.Close()
		for rows.Next() {
			var a int
			if err := rows.Scan(&a); err != nil {
				return 0, err
			}
			more, err := walk(tx, a)
			if err != nil {
				return 0, err
			}
			paths += 1 + more
		}
		return paths, rows.Err()
	}
	for range 3 {
		err := s.Update(t.Context(), func(tx *Tx) error {
			if paths, err := walk(tx, 0); err != nil || paths != 15 {
				t.Errorf("walk() = %d, %v; want 15", paths, err)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	cached := 0
	for _, text := range cachedQueries(t, s) {
		if text == selectAbove {
			cached++
		}
	}
	if cached != 5 {
		t.Errorf("got %d cached statements, want 5 (one per nesting level)", cached)
	}
}

// A cached statement adapts to schema changes and recovers from errors.
func TestCachedStatementSurvivesSchemaChange(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	read := func() (columns int, err error) {
		err = s.Update(t.Context(), func(tx *Tx) error {
			rows, err := tx.Query(`SELECT * FROM t`)
			if err != nil {
				return err
			}
			defer rows.Close()
			names, err := rows.Columns()
			columns = len(names)
			return err
		})
		return columns, err
	}
	for _, step := range []struct {
		change string
		want   int
	}{
		{`INSERT INTO t (a) VALUES (1)`, 2},
		{`ALTER TABLE t ADD COLUMN c TEXT`, 3},
		{`DROP TABLE t`, 0},
		{`CREATE TABLE t (a BIGINT)`, 1},
	} {
		exec(t, s, step.change)
		if got, err := read(); got != step.want || (err == nil) != (step.want > 0) {
			t.Errorf("after %s: got %d columns, want %d (error: %v)", step.change, got, step.want, err)
		}
	}
}

// The cache evicts old statements and never holds a PRAGMA.
func TestStatementCacheEviction(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	for i := range 2 * maxCachedStatements {
		exec(t, s, fmt.Sprintf(`DELETE FROM t WHERE a = %d`, i))
	}
	if n := len(cachedQueries(t, s)); n != maxCachedStatements {
		t.Errorf("got %d cached statements, want %d", n, maxCachedStatements)
	}
	for _, want := range []string{"0", "1", "0"} {
		exec(t, s, `PRAGMA recursive_triggers = `+want)
		var got sql.NullString
		err := s.Update(t.Context(), func(tx *Tx) error { return tx.QueryRow(`PRAGMA recursive_triggers`).Scan(&got) })
		if err != nil || got.String != want {
			t.Errorf("recursive_triggers = %q, want %q (error: %v)", got.String, want, err)
		}
	}
}
