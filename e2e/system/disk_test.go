package system

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// A server whose disk is full refuses what needs writing, in words, and goes on
// answering the rest. When there is room again it goes on by itself, with all
// that it has confirmed and nothing that it has refused.
func TestServerRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := suite.NewCluster(t)
	c.DataDir = filepath.Join(disk, "data")
	c.Start("")
	committed := map[string]bool{}
	if err := createToken(c, committed); err != nil {
		t.Fatal(err)
	}

	filler := durabletest.Fill(t, disk)
	writeErr := writeUntilError(t, c, committed)
	if !errors.Is(writeErr, api.StorageFull) && !errors.Is(writeErr, api.Unavailable) {
		t.Errorf("a write on a full disk: %v, want storage_full or unavailable", writeErr)
	}
	if _, err := cluster.Call(c, api.Healthz, api.HealthRequest{}); err != nil {
		t.Errorf("healthz on a full disk: %v", err)
	}
	wait.For(t, "readyz to see the full disk", func() error { // it looks once a second
		_, err := cluster.Call(c, api.Readyz, api.HealthRequest{})
		if errors.Is(err, api.StorageFull) || errors.Is(err, api.Unavailable) {
			return nil
		}
		return fmt.Errorf("readyz says %v, want storage_full or unavailable", err)
	})
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("on a full disk there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the server to go on", func() error { return createToken(c, committed) })
	wait.For(t, "readyz with room again", func() error {
		_, err := cluster.Call(c, api.Readyz, api.HealthRequest{})
		return err
	})
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("with room again there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}
	c.Stop()
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("after a restart there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}
}

// A disk that fails is no full one, and no fault of the server's: it is told so,
// with a time to come back, and the server goes on when the disk does.
func TestServerRecoversFromWriteErrors(t *testing.T) {
	t.Parallel()
	c := suite.NewCluster(t)
	c.Start("")
	committed := map[string]bool{}
	if err := createToken(c, committed); err != nil {
		t.Fatal(err)
	}

	setFileSizeLimit(t, c.Process.PID(), "0") // every write to a file fails
	for range 3 {
		err := createToken(c, committed)
		if problem, ok := errors.AsType[*api.Error](err); !ok || problem.Code != api.Unavailable || problem.RetryAfter == 0 || !strings.Contains(problem.Detail, "disk") {
			t.Errorf("a write on a failing disk: %v", err)
		}
	}
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("on a failing disk there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}

	setFileSizeLimit(t, c.Process.PID(), "unlimited")
	wait.For(t, "the server to go on", func() error { return createToken(c, committed) })
	c.Stop()
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("after a restart there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}
}

// setFileSizeLimit bounds how long a file may become by what a process writes.
func setFileSizeLimit(t *testing.T, pid int, size string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "prlimit", fmt.Sprint("--pid=", pid), "--fsize="+size+":").CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		testenv.Missing(t, "this test needs prlimit: install util-linux")
	}
	if err != nil {
		t.Fatalf("prlimit: %v: %s", err, out)
	}
}

// A server does not start on a full disk, and says so; its data are as they were.
func TestServerRefusesToStartOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := suite.NewCluster(t)
	c.DataDir = filepath.Join(disk, "data")
	c.Start("")
	committed := map[string]bool{}
	if err := createToken(c, committed); err != nil {
		t.Fatal(err)
	}
	c.Stop()
	filler := durabletest.Fill(t, disk)
	if code, stderr := c.RunUntilExit(); code != 1 || !strings.Contains(stderr, "no space left") {
		t.Errorf("on a full disk it ended with %d, and said %q", code, stderr)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, committed) {
		t.Errorf("there are %d tokens, want the %d that were confirmed", len(got), len(committed))
	}
}

// createToken has the server store something, and remembers what it confirmed.
func createToken(c *cluster.Cluster, committed map[string]bool) error {
	token, err := cluster.Call(c, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
	if err == nil {
		committed[token.ID] = true
	}
	return err
}

// writeUntilError stores until that fails: the database has room within its files.
func writeUntilError(t *testing.T, c *cluster.Cluster, committed map[string]bool) error {
	t.Helper()
	for range 10_000 {
		if err := createToken(c, committed); err != nil {
			return err
		}
	}
	t.Fatal("10,000 writes on a full disk were confirmed")
	return nil
}
