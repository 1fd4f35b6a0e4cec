package sqldump

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func connect(t *testing.T, address string) *pgconn.PgConn {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func mustExec(t *testing.T, conn *pgconn.PgConn, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		if err := conn.Exec(context.Background(), sql).Close(); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// newDatabase returns the URL of an empty database with a new, unprivileged owner.
func newDatabase(t *testing.T) string {
	t.Helper()
	testenv.SkipIfShort(t)
	server := os.Getenv("BECKON_TEST_POSTGRES")
	if server == "" {
		testenv.SkipOrFailInCI(t, "BECKON_TEST_POSTGRES is not set: use scripts/postgres.sh run")
	}
	u, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	admin, name := connect(t, server), "t"+strings.ToLower(rand.Text())
	mustExec(t, admin, "CREATE ROLE "+name+" LOGIN PASSWORD 'secret'", "CREATE DATABASE "+name+" OWNER "+name)
	t.Cleanup(func() { mustExec(t, admin, "DROP DATABASE "+name+" WITH (FORCE)", "DROP ROLE "+name) })
	u.User, u.Path = url.UserPassword(name, "secret"), "/"+name
	return u.String()
}

func pgDump(t *testing.T, address string, flags ...string) string {
	t.Helper()
	out, err := exec.Command("pg_dump", append(flags, address)...).Output()
	if err != nil {
		t.Fatalf("pg_dump %v: %v", flags, err)
	}
	return string(out)
}

func load(t *testing.T, conn *pgconn.PgConn, file string) (api.ImportSummary, error) {
	t.Helper()
	d, err := Open(strings.NewReader(file), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	return Load(t.Context(), conn, d)
}

const sourceDatabaseSQL = `
CREATE EXTENSION citext;
CREATE SCHEMA "Odd; schema";
CREATE TABLE "Odd; schema".t (id serial PRIMARY KEY, owner citext, data bytea);
INSERT INTO "Odd; schema".t (owner, data) VALUES (E'it''s;\n\\.\n\\! ls\t"é" $$ --', '\x5c00'), ('\.', NULL);
INSERT INTO "Odd; schema".t (owner) SELECT n::text FROM generate_series(1, 2100) n;
INSERT INTO "Odd; schema".t (owner) VALUES (repeat('long', 50000));
CREATE TABLE log (id int REFERENCES "Odd; schema".t, note text DEFAULT '\');
CREATE RULE twice AS ON DELETE TO log DO ALSO (NOTIFY a; NOTIFY b);
CREATE FUNCTION f(n int) RETURNS int BEGIN ATOMIC SELECT 1; SELECT CASE WHEN n > 0 THEN 1 END; END;
CREATE FUNCTION g() RETURNS text LANGUAGE plpgsql AS $x$ BEGIN RETURN $$;$$; END $x$;
-- The view depends on the primary key, which pg_dump creates last.
CREATE VIEW cycle AS SELECT id, owner FROM "Odd; schema".t GROUP BY id;
COMMENT ON TABLE log IS 'GRANT; this';
GRANT SELECT ON log TO PUBLIC;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC;
SELECT lo_from_bytea(4242, 'large');
`

func TestLoadPGDumpOutput(t *testing.T) {
	source := newDatabase(t)
	mustExec(t, connect(t, source), sourceDatabaseSQL)
	contents := func(address string) string {
		dump := pgDump(t, address, "--no-owner", "--no-acl")
		return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(dump, "")
	}
	want := contents(source)
	for _, flags := range [][]string{
		{"--format=plain"},
		{"--compress=1", "--column-inserts", "--clean"},
		{"--create", "--clean", "--if-exists", "--quote-all-identifiers", "--use-set-session-authorization"},
	} {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			target := newDatabase(t)
			summary, err := load(t, connect(t, target), pgDump(t, source, flags...))
			if err != nil || summary.SkippedStatements < 3 || summary.SourceVersion == "" {
				t.Fatalf("Load = %+v, %v", summary, err)
			}
			if got := contents(target); got != want {
				t.Errorf("the loaded database differs:\n%.4000s\nwant:\n%.4000s", got, want)
			}
		})
	}

	t.Run("archives", func(t *testing.T) {
		for _, format := range []Format{Custom, Tar} {
			d, err := Open(strings.NewReader(pgDump(t, source, "--format="+string(format))), Limits{})
			if err != nil || d.Format != format || !strings.Contains(want, "database version "+d.SourceVersion) ||
				d.SourceVersion == "" {
				t.Errorf("Open(%s) = %+v, %v", format, d, err)
			}
		}
	})

	t.Run("truncated at every line", func(t *testing.T) {
		dump := pgDump(t, source, "--exclude-table-data=*.t")
		end := 0
		for line := range strings.Lines(dump[:strings.Index(dump, trailerComment)]) {
			end += len(line)
			if _, _, err := scanAndFilter(strings.NewReader(dump[:end])); err == nil {
				t.Fatalf("accepted a dump that ends with %q", line)
			}
		}
	})
}

func TestLoadReportsFailingLine(t *testing.T) {
	address := newDatabase(t)
	mustExec(t, connect(t, address), "CREATE TABLE t (n int)")
	const insert = "INSERT INTO t VALUES (1);\n"
	for _, tc := range []struct {
		script, want string
		line         int
	}{
		{"\xef\xbb\xbfSELECT 1;\r\n\r\nSELECT 'ééééé',\r\nx;", `column "x" does not exist`, 4},
		{"SELECT 1;\nCOPY t FROM stdin;\n1\n2\nthree\n4\n\\.\n", "invalid input syntax", 5},
		{"COPY t FROM stdin;\r\n1\r\n\\.\r\nCOPY missing FROM stdin;\r\n1\r\n\\.\r\n", "does not exist", 4},
		{"COPY t FROM stdin;\n1\n2\n3", "inside COPY data", 4},
		{strings.Repeat(insert, 1500) + "INSERT INTO t VALUES (1/0);\n" + insert, "division by zero", 1501},
		{"INSERT INTO t VALUES (1) RETURNING n;\nINSERT INTO t VALUES (x);\nINSERT INTO t VALUES (1);", `"x"`, 2},
		{"SET standard_conforming_strings = off;\nSELECT '\\';';\nSELECT 1/0;", "division by zero", 3},
		{"\nCREATE EXTENSION IF NOT EXISTS \"no-such\" WITH SCHEMA public;", `needs the extension "no-such"`, 2},
		{"BEGIN;\nINSERT INTO t VALUES (1);\n", "without COMMIT", 3},
		{"SET ROLE beckon;\nCOPY t FROM PROGRAM 'id';", "42501", 2},
		{"DO $$ BEGIN ALTER ROLE CURRENT_USER SUPERUSER; END $$;", "42501", 1},
	} {
		summary, err := load(t, connect(t, address), tc.script)
		checkInvalid(t, err, tc.want)
		checkInvalid(t, err, fmt.Sprintf("line %d: ", tc.line))
		if summary.ErrorLine != tc.line {
			t.Errorf("%.60q: error line = %d, want %d", tc.script, summary.ErrorLine, tc.line)
		}
	}
}
