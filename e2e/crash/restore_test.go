package crash

import (
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// restoreCrashPoints is where a restore is killed, whether the new counts then, and
// whether it happens with SQLite (false) and with PostgreSQL (true).
var restoreCrashPoints = []struct {
	point    string
	restored bool
	postgres []bool
}{
	{"restore unpacked", false, []bool{false, true}},
	{"restore waits", false, []bool{true}},
	{"restore filled", true, []bool{true}},
	{"restore decided", true, []bool{false}},
	{"restore moving away", true, []bool{false, true}},
	{"restore moving in", true, []bool{false, true}},
}

// Wherever a backup is killed there is no half one; wherever a restore is, the
// server that starts next is the old or the new one, whole.
func TestBackupAndRestoreAreAtomic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := crashRunner{t, filepath.Join(suite.BinDir(t), "beckon"), filepath.Join(dir, "trap"), ""}
	old, backup := server.Config{DataDir: filepath.Join(dir, "old")}, filepath.Join(dir, "backup")
	r.countTokens(old)
	for _, point := range []string{"backup copied", "backup finished"} {
		r.run(point, "backup", backup, "--data", old.DataDir)
		if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("killed at %q, it left something: %v", point, err)
		}
	}
	r.run("", "backup", backup, "--data", old.DataDir) // of one token
	if _, err := server.MintToken(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	if n := r.countTokens(old); n != 2 {
		t.Fatalf("there are %d tokens", n)
	}
	if leftovers, err := filepath.Glob(filepath.Join(old.DataDir, ".tmp-*")); len(leftovers) > 0 || err != nil {
		t.Errorf("killed backups left %v, %v", leftovers, err)
	}
	latest := filepath.Join(dir, "latest")
	r.run("", "backup", latest, "--data", old.DataDir)
	t.Run("sqlite", func(t *testing.T) { r.testRestore(t, "", old.DataDir, backup, latest) })
	t.Run("postgres", func(t *testing.T) { r.testRestore(t, newPostgresDatabase(t), old.DataDir, backup, latest) })
}

// testRestore kills one at each point, and wants what is then there to be backup or
// latest, of which the first has one token and the other two.
func (r crashRunner) testRestore(t *testing.T, database, data, backup, latest string) {
	r.t = t
	for _, d := range restoreCrashPoints {
		if !slices.Contains(d.postgres, database != "") {
			continue
		}
		cfg := server.Config{DataDir: durabletest.Copy(t, data), Database: database}
		r.database = database
		flags := []string{"--data", cfg.DataDir, "--replace"}
		if database != "" {
			r.run("", append([]string{"restore", latest}, flags...)...)
		}
		r.run(d.point, append([]string{"restore", backup}, flags...)...)
		if n, want := r.countTokens(cfg), map[bool]int64{true: 1, false: 2}[d.restored]; n != want {
			t.Errorf("killed at %q with %q, the next server has %d tokens, want %d", d.point, database, n, want)
		}
		if leftovers, err := filepath.Glob(filepath.Join(cfg.DataDir, ".restore-*")); len(leftovers) > 0 || err != nil {
			t.Errorf("killed at %q, %v is left, %v", d.point, leftovers, err)
		}
	}
}

// crashRunner runs a program that dies where it is told to.
type crashRunner struct {
	t                 *testing.T
	beckon, faultFile string
	database          string // "" is SQLite
}

// run wants it killed at a point; with "" it ends well.
func (r crashRunner) run(point string, args ...string) {
	r.t.Helper()
	if err := os.WriteFile(r.faultFile, []byte(point), 0o600); err != nil {
		r.t.Fatal(err)
	}
	cmd := exec.CommandContext(r.t.Context(), r.beckon, args...)
	cmd.Env = proc.Environ("BECKON_FAULT="+r.faultFile, "BECKON_DATABASE="+r.database)
	out, err := cmd.CombinedOutput()
	if killed := cmd.ProcessState.ExitCode() == -1; killed != (point != "") || !killed && err != nil {
		r.t.Fatalf("%v, to be killed at %q: %v\n%s", args, point, err, out)
	}
}

// countTokens starts a server, and says how many operator tokens it has. All that it
// keeps is as it should be.
func (r crashRunner) countTokens(cfg server.Config) int64 {
	r.t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	f, err := server.New(r.t.Context(), cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	_, err = f.FirstToken(r.t.Context())
	f.Close()
	findings, checkErr := server.Check(r.t.Context(), cfg)
	for _, f := range findings {
		if f.Status != server.CheckOK {
			r.t.Errorf("%+v", f)
		}
	}
	m, backupErr := server.Backup(r.t.Context(), cfg, io.Discard, "")
	if err := errors.Join(err, checkErr, backupErr); err != nil {
		r.t.Fatal(err)
	}
	return m.Rows["operator_tokens"]
}

// newPostgresDatabase is a database of its own on the PostgreSQL that there is for tests.
func newPostgresDatabase(t *testing.T) string {
	t.Helper()
	address := os.Getenv("BECKON_TEST_POSTGRES")
	if address == "" {
		testenv.Missing(t, "BECKON_TEST_POSTGRES is not set: scripts/test.sh sets it")
	}
	testenv.Tools(t, "psql")
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	execSQL := func(statement string) {
		if out, err := exec.Command("psql", address, "-c", statement).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", statement, err, out)
		}
	}
	name := "beckon_" + strings.ToLower(rand.Text())
	execSQL("CREATE DATABASE " + name)
	t.Cleanup(func() { execSQL("DROP DATABASE " + name + " WITH (FORCE)") })
	u.Path = "/" + name
	return u.String()
}
