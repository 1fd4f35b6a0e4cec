package database

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// cliFixture is a testbed with the database "orders" and a linked client app.
type cliFixture struct {
	*testbed.Database
	t *testing.T
}

// newCLIFixture fills the table "items" with enough rows that a dump in any format
// needs several transfer chunks.
func newCLIFixture(t *testing.T) cliFixture {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := cliFixture{testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{}), t}
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	b.SQL(`CREATE TABLE items AS SELECT i, sha512(i::text::bytea) AS data FROM generate_series(1, 20000) i`)
	return b
}

func (b cliFixture) checksum() string {
	b.t.Helper()
	return b.SQL(`SELECT md5(string_agg(items::text, '' ORDER BY i)) FROM items`)
}

func (b cliFixture) expectChecksum(after, want string) {
	b.t.Helper()
	if got := b.checksum(); got != want {
		b.t.Fatalf("checksum after %s = %s, want %s", after, got, want)
	}
}

// expect runs the CLI and returns the submatches of pattern in its output.
func (b cliFixture) expect(pattern string, args ...string) []string {
	b.t.Helper()
	out := b.Beckon(args...)
	match := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(out)
	if match == nil {
		b.t.Fatalf("beckon %s printed:\n%s\nwant a match for %s", strings.Join(args, " "), out, pattern)
	}
	return match
}

// pipe runs the CLI with the given stdin and returns its stdout.
func (b cliFixture) pipe(stdin []byte, args ...string) []byte {
	b.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(b.t.Context(), filepath.Join(b.Server.BinDir, "beckon"), args...)
	cmd.Env = proc.Environ("BECKON_URL="+b.Server.URL, "BECKON_TOKEN="+b.Server.Token)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		b.t.Fatalf("beckon %s: %v\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return out
}

// serveFiles serves the project directory at an address that the node can reach,
// and returns its URL. /redirect?to=URL redirects.
func (b cliFixture) serveFiles() string {
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(b.Dir)))
	mux.HandleFunc("/redirect", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, r.FormValue("to"), http.StatusFound)
	})
	listener, err := net.Listen("tcp", b.Engine.Network.GatewayIP+":0")
	if err != nil {
		b.t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.Start()
	b.t.Cleanup(server.Close)
	return server.URL
}

func TestCLILifecycle(t *testing.T) {
	b := newCLIFixture(t)
	want := b.checksum()
	b.expect(`^orders +\d+ +node-1 +running .* of 10 GiB +client `, "db", "list")
	b.expect(`^last backup: +never$`, "db", "show", "orders")
	wait.For(t, "the log", func() error {
		if out := b.Beckon("db", "logs", "orders", "--tail", "all"); !strings.Contains(out, "ready to accept") {
			return fmt.Errorf("the log is %q", out)
		}
		return nil
	})

	b.expect(`^warning: .*client`, "db", "stop", "orders")
	b.BeckonFails("is stopped", "db", "backup", "orders")
	b.expect(`^database orders started$`, "db", "start", "orders")
	b.Beckon("db", "update", "orders", "--storage", "1g", "--allow", "client", "--allow", "reports")
	b.expect(`of 1 GiB$(?s:.*)^allowed apps: +client, reports$`, "db", "show", "orders")
	b.pipe([]byte("chosen p@ss/word\n"), "db", "rotate-password", "orders", "--password-file", "-")
	if got := b.Exec("client", "psql", `echo "$PGPASSWORD"`); got != "chosen p@ss/word" {
		t.Errorf("PGPASSWORD = %q, want the chosen password", got)
	}
	b.expectChecksum("the rotation", want)

	id := b.expect(`^backup (\S+) of database orders .* on node node-1 and off-node$`, "db", "backup", "orders")[1]
	b.expect(`verified$`, "backup", "verify", id)
	b.expect(`^last backup: +\d.*\nlast off-node copy: +\d.*\nlast verified: +\d`, "db", "show", "orders")
	b.SQL(`DELETE FROM items WHERE i > 10`)
	changed := b.checksum()
	safety := b.expect(`previous data is in backup (\S+)`, "db", "restore", "orders", "latest")[1]
	b.expectChecksum("the restore", want)
	operation := b.expect(`beckon operation wait (\S+)`, "db", "restore", "orders", safety, "--detach")[1]
	b.expect(`restored from backup `+safety, "operation", "wait", operation)
	b.expectChecksum("undoing the restore", changed)

	b.Beckon("backup", "schedule", "set", "nightly", "--database", "orders", "--cron", "0 3 1 1 *", "--local-only")
	b.expect(`on node node-1 only$`, "backup", "schedule", "run", "nightly")
	b.expect(`^nightly +database orders .* ok$`, "backup", "schedule", "list")
	b.expect(` scheduled +succeeded .* node +- `, "db", "backups", "orders")

	b.BeckonFails("is linked to client", "db", "remove", "orders")
	b.Beckon("app", "remove", "client")
	final := b.expect(`--from-backup (\S+)`, "db", "remove", "orders")[1]
	b.expect(`^orders .* removed `, "db", "list", "--all")
	b.expect(`^database orders created on node node-1 from backup `+final,
		"db", "create", "orders", "--from-backup", "orders:latest", "--allow", "client")
	b.DeployClient("orders")
	b.expectChecksum("undoing the removal", changed)
}

func TestCLIImportAndExport(t *testing.T) {
	b := newCLIFixture(t)
	want, url := b.checksum(), b.serveFiles()
	for format, command := range map[string]string{
		"plain": "pg_dump", "plain+gzip": "pg_dump | gzip", "custom": "pg_dump -Fc", "tar": "pg_dump -Ft",
	} {
		b.Exec("client", "psql", command+" >/tmp/dump")
		b.Engine.Docker("cp", b.Container("client", "psql")+":/tmp/dump", filepath.Join(b.Dir, format))
		for _, source := range []string{format, url + "/" + format} {
			b.SQL(`DROP TABLE items`)
			b.expect(`^dump imported into database orders: `+regexp.QuoteMeta(format)+` format, .* from PostgreSQL \d`,
				"db", "import", "orders", source)
			b.expectChecksum("importing "+source, want)
		}
	}
	b.BeckonFails("not empty", "db", "import", "orders", "plain")

	var export struct {
		BackupID string `json:"backup_id"`
		SHA256   string `json:"sha256"`
	}
	if err := json.Unmarshal([]byte(b.Beckon("db", "export", "orders", "out", "-o", "json")), &export); err != nil {
		t.Fatal(err)
	}
	dump, err := os.ReadFile(filepath.Join(b.Dir, "out"))
	if sum := sha256.Sum256(dump); err != nil || hex.EncodeToString(sum[:]) != export.SHA256 ||
		len(dump) <= api.TransferChunkBytes {
		t.Fatalf("exported %d bytes with SHA-256 %x (%v), want several chunks with %s",
			len(dump), sum, err, export.SHA256)
	}
	b.expect(`^sha256: +`+export.SHA256, "backup", "show", export.BackupID)
	b.BeckonFails("already exists", "db", "export", "orders", "out")
	if piped := b.pipe(nil, "db", "export", "orders", "-", "--backup", "latest"); !bytes.Equal(piped, dump) {
		t.Errorf("exporting the same backup to stdout gave %d different bytes", len(piped))
	}
	b.SQL(`DELETE FROM items WHERE i > 10`)
	b.pipe(dump, "db", "import", "orders", "-", "--replace")
	b.expectChecksum("importing the export from stdin", want)
	b.expect(` safety +succeeded `, "db", "backups", "orders")
}

func TestCLIRejectsBadImports(t *testing.T) {
	b := newCLIFixture(t)
	want, url := b.checksum(), b.serveFiles()
	const preamble = "CREATE TABLE t (line text);\n\n"
	for statement, message := range map[string]string{
		`INSERT INTO missing VALUES (1);`:                    `relation "missing" does not exist`,
		`\! touch /tmp/pwned`:                                `\!`,
		`COPY t FROM PROGRAM 'touch /tmp/pwned';`:            "program",
		`INSERT INTO t SELECT pg_read_file('/etc/passwd');`:  "permission denied",
		`DO $$ BEGIN ALTER ROLE app SUPERUSER; END $$;`:      "superuser",
		`SELECT set_config('role', 'postgres', false);`:      "permission denied",
		`CREATE FUNCTION f() RETURNS int AS 'x' LANGUAGE c;`: "permission denied",
	} {
		b.Write("bad.sql", preamble+statement+"\n")
		out := b.BeckonFails("failed: line 3: ", "db", "import", "orders", "bad.sql", "--replace")
		if !strings.Contains(strings.ToLower(out), message) {
			t.Errorf("importing %s printed %q, want it to mention %q", statement, out, message)
		}
	}
	const secret = "?signature=s3cr3t"
	for source, message := range map[string]string{
		"http://127.0.0.1:1/":                        "are not allowed",
		"http://localhost:1/":                        "are not allowed",
		"http://[::1]:1/":                            "are not allowed",
		"http://169.254.169.254/":                    "are not allowed",
		url + "/redirect?to=http://169.254.169.254/": "are not allowed",
		url + "/missing":                             "404",
		"file:///etc/passwd":                         "must be an http or https URL",
	} {
		out := b.BeckonFails(message, "db", "import", "orders", source+secret, "--replace")
		if strings.Contains(out, secret) {
			t.Errorf("importing %s printed the URL: %s", source, out)
		}
	}
	b.expectChecksum("the failed imports", want)

	// Real dumps contain statements about roles, so those are skipped.
	b.Write("roles.sql", preamble+"ALTER ROLE app SUPERUSER;\n")
	b.expect(`1 statement skipped`, "db", "import", "orders", "roles.sql", "--replace")
	if got := b.SQL(`SELECT rolsuper FROM pg_roles WHERE rolname = current_user`); got != "f" {
		t.Errorf("rolsuper = %s, want f", got)
	}
	id := b.expect(`^id: +(\S+)`, "db", "show", "orders")[1]
	b.Exec(id, "beckon-postgres", "test ! -e /tmp/pwned")
	b.Shell("test ! -e /tmp/pwned")
}
