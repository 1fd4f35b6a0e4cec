package sqldump

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// scanAndFilter returns the statements and COPY data that Load would send to the
// PostgreSQL server. On error, line is the line number of the item that caused it.
func scanAndFilter(r io.Reader) (sent []string, line int, err error) {
	s := newScanner(bufio.NewReaderSize(r, 16))
	var filter script
	for {
		it, err := s.next()
		if errors.Is(err, io.EOF) {
			return sent, it.line, filter.checkComplete()
		}
		if err == nil {
			it.text, err = filter.filter(it)
		}
		if err != nil {
			return sent, it.line, err
		}
		if it.text != "" {
			sent = append(sent, it.text)
		}
		if copyInPattern.MatchString(it.outline) {
			var data []byte
			rows, err := s.copyData()
			if err == nil {
				data, err = io.ReadAll(rows)
			}
			if err != nil {
				return sent, it.line, err
			}
			sent = append(sent, string(data))
		}
	}
}

// intactStatements must each reach the server unchanged and in one piece.
var intactStatements = []string{
	`SELECT 'a;''b', "c;""d";`,
	`SELECT 'ends with \';`,
	`SELECT E'a\';', e'\\';`,
	`SELECT date'\';`,
	`SELECT $$;$$, $a$ $$; $b$; $a$, $$$$, $x$$x$;`,
	`SELECT $$$;$$;`,
	`SELECT a$b$c, $1;`,
	`SELECT /* ; /* ; */ ' */ 1;`,
	"SELECT -- ; ' \\!\r\n1;",
	"SELECT '\n\\! rm -rf /\n-- PostgreSQL database dump\n';",
	`CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2);`,
	"CREATE FUNCTION f() RETURNS int\nBEGIN ATOMIC\n SELECT CASE WHEN true THEN 1 END;\n SELECT 2;\nEND;",
	`CREATE FUNCTION begin(atomic int) RETURNS int RETURN CASE WHEN true THEN 1 END;`,
	`BEGIN;`,
	`COPY (SELECT * FROM stdin) TO stdout;`,
	`ALTER TABLE t RENAME COLUMN owner TO author;`,
	`ALTER TABLE t ADD c int, OWNER TO bob;`,
	`ALTER TABLE "x owner to y" SET LOGGED;`,
	`CREATE USER MAPPING FOR PUBLIC SERVER s;`,
	`COMMENT ON TABLE t IS 'grant';`,
	`COMMENT ON SCHEMA publications IS 'x';`,
	`SET row_security = off;`,
	`DROP TABLE t;`,
}

func TestSplitStatements(t *testing.T) {
	for _, separator := range []string{"", "\r\n", " ; /* ; */ -- ;\n"} {
		got, _, err := scanAndFilter(strings.NewReader(strings.Join(intactStatements, separator)))
		if err != nil || !slices.Equal(got, intactStatements) {
			t.Errorf("separator %q: got %v and\n%s", separator, err, strings.Join(got, "\n---\n"))
		}
	}
}

func TestSkippedStatements(t *testing.T) {
	for _, sql := range []string{
		`ALTER TABLE public.t OWNER TO bob;`,
		`alter function public.f(a int, b int) owner /**/ to "Bob, Jr.";`,
		`GRANT ALL ON t TO bob;`,
		`REVOKE USAGE ON SCHEMA public FROM PUBLIC;`,
		`ALTER DEFAULT PRIVILEGES FOR ROLE bob GRANT ALL ON TABLES TO eve;`,
		`SET ROLE postgres;`,
		`SET SESSION AUTHORIZATION 'bob';`,
		`SET LOCAL SESSION AUTHORIZATION DEFAULT;`,
		`RESET SESSION AUTHORIZATION;`,
		`COMMENT ON EXTENSION pgcrypto IS 'x';`,
		`COMMENT ON SCHEMA "public" IS 'x';`,
		`ALTER ROLE app SUPERUSER;`,
		`DROP DATABASE app;`,
		`SET default_tablespace = fast;`,
		"CREATE DATABASE shop;\n\\connect shop\nALTER DATABASE shop SET x TO 1;\n\\connect shop\n",
	} {
		if got, _, err := scanAndFilter(strings.NewReader(sql)); err != nil || len(got) > 0 {
			t.Errorf("%s: sent %q, error %v", sql, got, err)
		}
	}
}

func TestCopyData(t *testing.T) {
	const copyIn = "COPY t (a) FROM stdin;"
	for _, rows := range []string{
		"",
		"a;\n'\n\\\\.\n\\.x\n\\! ls\n",
		"0123456789abcdef\\.\n", // not a terminator, although it starts a buffer
		"a\r\n\r\n",
	} {
		for _, eol := range []string{"\n", "\r\n"} {
			got, _, err := scanAndFilter(strings.NewReader(copyIn + eol + rows + `\.` + eol + "END;"))
			if want := []string{copyIn, rows, "END;"}; err != nil || !slices.Equal(got, want) {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		}
	}
}

func TestScriptErrors(t *testing.T) {
	for _, tc := range []struct {
		script, want string
		line         int
	}{
		{"SELECT 1;\n\\! touch /tmp/x\n", `meta-command \! is not`, 2},
		{"SELECT '\n';\n\\copy t from program 'id'", `meta-command \copy is not`, 3},
		{"SELECT 1 \\g |sh\n;", `meta-command \g is not`, 1},
		{"\\connect postgres\n", `meta-command \connect is not`, 1},
		{"CREATE DATABASE a;\n\\connect a\n\\connect b\n", `meta-command \connect is not`, 3},
		{"CREATE DATABASE a;\nCREATE DATABASE b;", "more than one database", 2},
		{"SELECT 1;\r\n\r\nDELETE FROM t", "lacks a semicolon", 3},
		{"SELECT $a$ ;", "truncated", 1},
		{"SELECT 1; /* /* */", "inside a comment", 1},
		{"COPY t FROM stdin;\n1\n", "inside COPY data", 1},
		{"COPY t FROM stdout;\n1\n", "inside COPY data", 1}, // the server would wait for rows forever
		{"COPY t FROM stdin; SELECT 1;\n\\.\n", "last statement on its line", 1},
		{"SELECT 1;\n\x00\x00\x00", "null byte", 2},
		{headerComment + "\nSELECT 1;\n", "final comment", 3},
		{headerComment + "\nSELECT 1;\n" + headerComment + "\n" + trailerComment, "another dump begins", 3},
		{"--\n-- Postgre", "no SQL statements", 2},
	} {
		_, line, err := scanAndFilter(strings.NewReader(tc.script))
		checkInvalid(t, err, tc.want)
		if line != tc.line {
			t.Errorf("%q: line = %d, want %d", tc.script, line, tc.line)
		}
	}
}

func TestStatementSizeIsLimited(t *testing.T) {
	s := newScanner(bufio.NewReader(strings.NewReader("abc")))
	s.text = make([]byte, maxStatementBytes-2, maxStatementBytes)
	s.takeQuoted('\'', false)
	checkInvalid(t, s.err, "longer than 64 MiB")
}

// FuzzDump checks that no input causes a panic, and that a statement that was split
// off is a single statement when scanned again.
func FuzzDump(f *testing.F) {
	f.Add(strings.Join(intactStatements, "\n"))
	f.Add(plainHeader("15.4") + "COPY t FROM stdin;\n1\n\\.\n" + trailerComment)
	f.Add(gzipped(tarred("toc.dat", archiveHeader(14, 3, "15.4", "15.4"))))
	f.Add(archiveHeader(16, 1, "17.2", "17.2"))
	f.Fuzz(func(t *testing.T, file string) {
		_, _, _ = scanAndFilter(strings.NewReader(file))
		d, err := Open(strings.NewReader(file), Limits{MaxBytes: 1 << 20, MajorVersion: 17})
		if err != nil {
			return
		}
		s := newScanner(d.content)
		for it, err := s.next(); err == nil; it, err = s.next() {
			if it.kind != statement {
				continue
			}
			again, err := newScanner(bufio.NewReader(strings.NewReader(it.text))).next()
			if err != nil || again.text != it.text || again.outline != it.outline {
				t.Fatalf("%+v became %+v, %v", it, again, err)
			}
		}
	})
}
