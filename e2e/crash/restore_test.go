package crash

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// restoreCrashPoints are the steps at which beckon restore is killed.
var restoreCrashPoints = []struct {
	point    string
	restored bool     // the restore has committed by this point
	backends []string // databases for which the point is reached
}{
	{"restore unpacked", false, []string{"sqlite", "postgres"}},
	{"restore pending", false, []string{"postgres"}},
	{"restore imported", true, []string{"postgres"}},
	{"restore committed", true, []string{"sqlite"}},
	{"restore archiving", true, []string{"sqlite", "postgres"}},
	{"restore installing", true, []string{"sqlite", "postgres"}},
}

// A killed backup leaves no partial file. After a killed restore, the server
// starts with either all of the old data or all of the restored data.
func TestBackupAndRestoreAreAtomic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := crashRunner{t, filepath.Join(suite.BinDir(t), "beckon"), filepath.Join(dir, "fault"), ""}
	old := server.Config{DataDir: filepath.Join(dir, "old")}
	backup := filepath.Join(dir, "backup")
	r.countTokens(old) // initializes the data directory with one token
	for _, point := range []string{"backup copied", "backup finished"} {
		r.run(point, "backup", backup, "--data", old.DataDir)
		if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("crash at %q: Stat(backup) = %v, want ErrNotExist", point, err)
		}
	}
	r.run("", "backup", backup, "--data", old.DataDir) // contains one token
	if _, err := server.CreateAdminToken(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	if n := r.countTokens(old); n != 2 {
		t.Fatalf("got %d tokens, want 2", n)
	}
	if leftovers, err := filepath.Glob(filepath.Join(old.DataDir, ".tmp-*")); len(leftovers) > 0 || err != nil {
		t.Errorf("leftover temporary files: %v (error: %v)", leftovers, err)
	}
	latest := filepath.Join(dir, "latest")
	r.run("", "backup", latest, "--data", old.DataDir)
	t.Run("sqlite", func(t *testing.T) { r.testRestore(t, "", old.DataDir, backup, latest) })
	t.Run("postgres", func(t *testing.T) {
		testenv.SkipUnlessFull(t)
		r.testRestore(t, suite.NewPostgresDatabase(t), old.DataDir, backup, latest)
	})
}

// testRestore restores backup (one token) over the data of latest (two tokens),
// crashing at each point. The token count shows which data survived.
func (r crashRunner) testRestore(t *testing.T, database, dataDir, backup, latest string) {
	r.t = t
	backend := "sqlite"
	if database != "" {
		backend = "postgres"
	}
	for _, tc := range restoreCrashPoints {
		if !slices.Contains(tc.backends, backend) {
			continue
		}
		cfg := server.Config{DataDir: durabletest.Copy(t, dataDir), Database: database}
		r.database = database
		flags := []string{"--data", cfg.DataDir, "--replace"}
		if database != "" {
			r.run("", append([]string{"restore", latest}, flags...)...)
		}
		r.run(tc.point, append([]string{"restore", backup}, flags...)...)
		if n, want := r.countTokens(cfg), map[bool]int64{true: 1, false: 2}[tc.restored]; n != want {
			t.Errorf("crash at %q: got %d tokens, want %d", tc.point, n, want)
		}
		if leftovers, err := filepath.Glob(filepath.Join(cfg.DataDir, ".restore-*")); len(leftovers) > 0 || err != nil {
			t.Errorf("crash at %q: leftover files: %v (error: %v)", tc.point, leftovers, err)
		}
	}
}

// crashRunner runs beckon subcommands with a crash point enabled.
type crashRunner struct {
	t                 *testing.T
	beckon, faultFile string
	database          string // PostgreSQL URL, or empty for SQLite
}

// run runs beckon, which must be killed at point or, if point is empty,
// succeed.
func (r crashRunner) run(point string, args ...string) {
	r.t.Helper()
	if err := os.WriteFile(r.faultFile, []byte(point), 0o600); err != nil {
		r.t.Fatal(err)
	}
	cmd := exec.CommandContext(r.t.Context(), r.beckon, args...)
	cmd.Env = proc.Environ("BECKON_FAULT="+r.faultFile, "BECKON_DATABASE="+r.database)
	out, err := cmd.CombinedOutput()
	if killed := cmd.ProcessState.ExitCode() == -1; killed != (point != "") || !killed && err != nil {
		r.t.Fatalf("beckon %v with crash point %q: unexpected result %v\n%s", args, point, err, out)
	}
}

// countTokens opens the server, verifies the integrity of its data and returns
// the number of operator tokens.
func (r crashRunner) countTokens(cfg server.Config) int64 {
	r.t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	srv, err := server.New(r.t.Context(), cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	_, err = srv.FirstToken(r.t.Context())
	srv.Close()
	findings, checkErr := server.Check(r.t.Context(), cfg)
	for _, f := range findings {
		if f.Status != server.CheckOK {
			r.t.Errorf("integrity check failed: %+v", f)
		}
	}
	m, backupErr := server.Backup(r.t.Context(), cfg, io.Discard, "")
	if err := errors.Join(err, checkErr, backupErr); err != nil {
		r.t.Fatal(err)
	}
	return m.Rows["operator_tokens"]
}
