package store_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// commitLoopEnv names a directory in which the test binary commits rows until
// it is killed.
const commitLoopEnv = "BECKON_TEST_COMMIT_LOOP"

func TestMain(m *testing.M) {
	if dir := os.Getenv(commitLoopEnv); dir != "" {
		fmt.Fprintln(os.Stderr, commitLoop(dir))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// commitLoop inserts rows concurrently and prints each key after its commit.
func commitLoop(dir string) error {
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer lock.Release()
	golden, err := os.ReadFile(filepath.Join(dir, "golden"))
	if err != nil {
		return err
	}
	s, err := store.OpenWithMigrations(context.Background(), "sqlite:"+filepath.Join(dir, "state.db"), fstest.MapFS{
		"sql/0001_table.sql": {Data: []byte(schemaV1["0001_table.sql"])}, "sql.golden": {Data: golden},
	})
	if err != nil {
		return err
	}
	errs := make(chan error)
	for caller := range 8 {
		go func() {
			for n := caller; ; n += 8 {
				err := s.Update(context.Background(), func(tx *store.Tx) error {
					_, err := tx.Exec(`INSERT INTO t (a, b) VALUES ($1, $2)`, n, strings.Repeat("x", n%2000))
					return err
				})
				if err != nil {
					errs <- err
					return
				}
				fmt.Println(n)
			}
		}()
	}
	return <-errs
}

func TestCommittedRowsSurviveKill(t *testing.T) {
	testenv.SkipIfShort(t)
	dir := t.TempDir()
	url := "sqlite:" + filepath.Join(dir, "state.db")
	fsys := migrationFS(t, url, schemaV1).(fstest.MapFS)
	if err := os.WriteFile(filepath.Join(dir, "golden"), fsys["sql.golden"].Data, 0o600); err != nil {
		t.Fatal(err)
	}
	committed := killAfter(t, dir, 500)
	lock, err := lockDir(dir)
	if err != nil {
		t.Fatalf("lock is still held after its process was killed: %v", err)
	}
	defer lock.Release()
	s, err := store.OpenWithMigrations(t.Context(), url, fsys)
	if err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, s)
	for _, n := range committed {
		if queryInt(t, s, `SELECT COUNT(*) FROM t WHERE a = $1`, n) != 1 {
			t.Errorf("committed row %d is missing", n)
		}
	}
	var result string
	err = s.View(t.Context(), func(tx *store.Tx) error { return tx.QueryRow(`PRAGMA integrity_check`).Scan(&result) })
	if err != nil || result != "ok" {
		t.Errorf("integrity_check = %q, %v; want ok", result, err)
	}
}

// killAfter runs commitLoop in a child process, kills it after the given number
// of rows, and returns the keys that it reported as committed.
func killAfter(t *testing.T, dir string, rows int) (committed []int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), commitLoopEnv+"="+dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill := sync.OnceFunc(func() { cmd.Process.Kill() })
	defer cmd.Wait()
	defer kill()
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		if err == io.EOF { // ignore a final line truncated by the kill
			return committed
		}
		n, convErr := strconv.Atoi(strings.TrimSpace(line))
		if err != nil || convErr != nil {
			t.Fatalf("%q: %v, %v", line, err, convErr)
		}
		if committed = append(committed, n); len(committed) == rows {
			_, err := lockDir(dir)
			if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("(process %d)", cmd.Process.Pid)) {
				t.Errorf("AcquireLock() = %v, want an error with the child's process ID", err)
			}
			kill()
		}
	}
}
