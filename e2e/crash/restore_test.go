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

// deathsOfRestore is where a restore is killed, whether the new counts then, and
// whether it happens with SQLite (false) and with PostgreSQL (true).
var deathsOfRestore = []struct {
	point    string
	restored bool
	with     []bool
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
func TestKilledRestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	k := killer{t, filepath.Join(suite.BinDir(t), "beckon"), filepath.Join(dir, "trap"), ""}
	old, backup := server.Config{DataDir: filepath.Join(dir, "old")}, filepath.Join(dir, "backup")
	k.tokens(old)
	for _, point := range []string{"backup copied", "backup finished"} {
		k.run(point, "backup", backup, "--data", old.DataDir)
		if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("killed at %q, it left something: %v", point, err)
		}
	}
	k.run("", "backup", backup, "--data", old.DataDir) // of one token
	if _, err := server.MintToken(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	if n := k.tokens(old); n != 2 {
		t.Fatalf("there are %d tokens", n)
	}
	if left, err := filepath.Glob(filepath.Join(old.DataDir, ".tmp-*")); len(left) > 0 || err != nil {
		t.Errorf("killed backups left %v, %v", left, err)
	}
	latest := filepath.Join(dir, "latest")
	k.run("", "backup", latest, "--data", old.DataDir)
	t.Run("sqlite", func(t *testing.T) { k.restores(t, "", old.DataDir, backup, latest) })
	t.Run("postgres", func(t *testing.T) { k.restores(t, postgres(t), old.DataDir, backup, latest) })
}

// restores kills one at each point, and wants what is then there to be backup or
// latest, of which the first has one token and the other two.
func (k killer) restores(t *testing.T, database, data, backup, latest string) {
	k.t = t
	for _, d := range deathsOfRestore {
		if !slices.Contains(d.with, database != "") {
			continue
		}
		cfg := server.Config{DataDir: durabletest.Copy(t, data), Database: database}
		k.database = database
		to := []string{"--data", cfg.DataDir, "--replace"}
		if database != "" {
			k.run("", append([]string{"restore", latest}, to...)...)
		}
		k.run(d.point, append([]string{"restore", backup}, to...)...)
		if n, want := k.tokens(cfg), map[bool]int64{true: 1, false: 2}[d.restored]; n != want {
			t.Errorf("killed at %q with %q, the next server has %d tokens, want %d", d.point, database, n, want)
		}
		if left, err := filepath.Glob(filepath.Join(cfg.DataDir, ".restore-*")); len(left) > 0 || err != nil {
			t.Errorf("killed at %q, %v is left, %v", d.point, left, err)
		}
	}
}

// killer runs a program that dies where it is told to.
type killer struct {
	t            *testing.T
	beckon, trap string
	database     string // "" is SQLite
}

// run wants it killed at a point; with "" it ends well.
func (k killer) run(point string, args ...string) {
	k.t.Helper()
	if err := os.WriteFile(k.trap, []byte(point), 0o600); err != nil {
		k.t.Fatal(err)
	}
	cmd := exec.CommandContext(k.t.Context(), k.beckon, args...)
	cmd.Env = proc.Environ("BECKON_FAULT="+k.trap, "BECKON_DATABASE="+k.database)
	out, err := cmd.CombinedOutput()
	if killed := cmd.ProcessState.ExitCode() == -1; killed != (point != "") || !killed && err != nil {
		k.t.Fatalf("%v, to be killed at %q: %v\n%s", args, point, err, out)
	}
}

// tokens starts a server, and says how many operator tokens it has. All that it
// keeps is as it should be.
func (k killer) tokens(cfg server.Config) int64 {
	k.t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	s, err := server.New(k.t.Context(), cfg)
	if err != nil {
		k.t.Fatal(err)
	}
	_, err = s.FirstToken(k.t.Context())
	s.Close()
	findings, checkErr := server.Check(k.t.Context(), cfg)
	for _, f := range findings {
		if f.Status != server.CheckOK {
			k.t.Errorf("%+v", f)
		}
	}
	m, backupErr := server.Backup(k.t.Context(), cfg, io.Discard, "")
	if err := errors.Join(err, checkErr, backupErr); err != nil {
		k.t.Fatal(err)
	}
	return m.Rows["operator_tokens"]
}

// postgres is a database of its own on the PostgreSQL that there is for tests.
func postgres(t *testing.T) string {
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
	do := func(statement string) {
		if out, err := exec.Command("psql", address, "-c", statement).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", statement, err, out)
		}
	}
	name := "beckon_" + strings.ToLower(rand.Text())
	do("CREATE DATABASE " + name)
	t.Cleanup(func() { do("DROP DATABASE " + name + " WITH (FORCE)") })
	u.Path = "/" + name
	return u.String()
}
