package storetest

import (
	"crypto/sha256"
	"database/sql"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const pooledPrefix = "beckon_test_"

// MigratedPostgres is like [Postgres], but the schema is already migrated.
//
// Creating and dropping the tables costs more than most tests do, so all test
// processes share a pool of schemas named beckon_test_N. A test reserves one
// with an advisory lock and empties it. The schemas remain on the server.
func MigratedPostgres(t *testing.T) string {
	t.Helper()
	serverURL := postgresServer(t)
	db, err := sql.Open("pgx", serverURL)
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(1) // the lock belongs to the session
	t.Cleanup(func() { db.Close() })

	s := pooledSchema{t: t, db: db}
	for n, locked := 1, false; !locked; n++ {
		s.name = fmt.Sprint(pooledPrefix, n)
		s.scan(&locked, `SELECT pg_try_advisory_lock(hashtext($1))`)
	}
	url := withSchema(t, serverURL, s.name)
	var recorded string
	s.scan(&recorded, `SELECT COALESCE(obj_description(to_regnamespace($1), 'pg_namespace'), '')`)
	if recorded == s.fingerprint() {
		s.deleteRows()
	} else {
		s.recreate(url)
	}
	return url
}

// pooledSchema is a schema that a test has reserved.
type pooledSchema struct {
	t    *testing.T
	db   *sql.DB
	name string
}

// fingerprint changes if a migration changes or a test alters the tables. The
// xmin of a catalog row identifies the transaction that last modified it.
func (s pooledSchema) fingerprint() string {
	var catalog string
	s.scan(&catalog, `
		SELECT COALESCE(string_agg(concat_ws(' ', oid, xmin,
			(SELECT SUM(xmin::text::bigint) FROM pg_attribute WHERE attrelid = c.oid),
			(SELECT COUNT(*) FROM pg_trigger WHERE tgrelid = c.oid)), ',' ORDER BY oid), '')
		FROM pg_class c WHERE relnamespace = to_regnamespace($1)`)
	hash := sha256.New()
	hash.Write([]byte(catalog))
	paths, err := fs.Glob(schema.Files, "sql/*.sql")
	s.check(err)
	for _, path := range paths {
		text, err := schema.Files.ReadFile(path)
		s.check(err)
		fmt.Fprintf(hash, "%s %s", path, text)
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// recreate migrates a new schema and records its fingerprint in its comment. A
// schema in which the migrations insert rows is never reused, because
// deleteRows would not restore them.
func (s pooledSchema) recreate(url string) {
	s.exec(fmt.Sprintf(`DROP SCHEMA IF EXISTS %s CASCADE; CREATE SCHEMA %[1]s`, s.name))
	st, err := store.Open(s.t.Context(), url, time.Now)
	s.check(err)
	s.check(st.Close())
	if s.deleteClauses() == "" {
		s.exec(fmt.Sprintf(`COMMENT ON SCHEMA %s IS '%s'`, s.name, s.fingerprint()))
	}
}

// deleteRows empties the tables. It uses a single statement, so that foreign keys do
// not dictate the order of the deletions.
func (s pooledSchema) deleteRows() {
	if clauses := s.deleteClauses(); clauses != "" {
		s.exec("WITH " + clauses + " SELECT")
	}
}

// deleteClauses returns a WITH clause for each table that has been written to.
func (s pooledSchema) deleteClauses() (clauses string) {
	s.scan(&clauses, `
		SELECT COALESCE(string_agg(format('d%s AS (DELETE FROM %s)', oid, oid::regclass), ', ')
			FILTER (WHERE pg_relation_size(oid) > 0), '')
		FROM pg_class
		WHERE relnamespace = to_regnamespace($1) AND relkind = 'r' AND relname <> 'migrations'`)
	return clauses
}

// scan runs a query whose parameter is the schema's name.
func (s pooledSchema) scan(dest any, query string) {
	s.t.Helper()
	s.check(s.db.QueryRow(query, s.name).Scan(dest))
}

func (s pooledSchema) exec(query string) {
	s.t.Helper()
	_, err := s.db.Exec(query)
	s.check(err)
}

func (s pooledSchema) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("prepare schema %s: %v", s.name, err)
	}
}
