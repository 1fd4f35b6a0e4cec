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
func TestServerDiskFull(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := suite.NewCluster(t)
	c.DataDir = filepath.Join(disk, "data")
	c.Start("")
	kept := map[string]bool{}
	if err := store(c, kept); err != nil {
		t.Fatal(err)
	}

	ballast := durabletest.Fill(t, disk)
	refused := untilRefused(t, c, kept)
	if !errors.Is(refused, api.StorageFull) && !errors.Is(refused, api.Unavailable) {
		t.Errorf("a write on a full disk: %v, want storage_full or unavailable", refused)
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
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("on a full disk there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the server to go on", func() error { return store(c, kept) })
	wait.For(t, "readyz with room again", func() error {
		_, err := cluster.Call(c, api.Readyz, api.HealthRequest{})
		return err
	})
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("with room again there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
	c.Stop()
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("after a restart there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
}

// A disk that fails is no full one, and no fault of the server's: it is told so,
// with a time to come back, and the server goes on when the disk does.
func TestServerDiskFails(t *testing.T) {
	t.Parallel()
	c := suite.NewCluster(t)
	c.Start("")
	kept := map[string]bool{}
	if err := store(c, kept); err != nil {
		t.Fatal(err)
	}

	limitFiles(t, c.Process.PID(), "0") // every write to a file fails
	for range 3 {
		err := store(c, kept)
		if problem, ok := errors.AsType[*api.Error](err); !ok || problem.Code != api.Unavailable || problem.RetryAfter == 0 || !strings.Contains(problem.Detail, "disk") {
			t.Errorf("a write on a failing disk: %v", err)
		}
	}
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("on a failing disk there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}

	limitFiles(t, c.Process.PID(), "unlimited")
	wait.For(t, "the server to go on", func() error { return store(c, kept) })
	c.Stop()
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("after a restart there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
}

// limitFiles bounds how long a file may become by what a process writes.
func limitFiles(t *testing.T, process int, size string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "prlimit", fmt.Sprint("--pid=", process), "--fsize="+size+":").CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		testenv.Missing(t, "this test needs prlimit: install util-linux")
	}
	if err != nil {
		t.Fatalf("prlimit: %v: %s", err, out)
	}
}

// A server does not start on a full disk, and says so; its data are as they were.
func TestServerStartsOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := suite.NewCluster(t)
	c.DataDir = filepath.Join(disk, "data")
	c.Start("")
	kept := map[string]bool{}
	if err := store(c, kept); err != nil {
		t.Fatal(err)
	}
	c.Stop()
	ballast := durabletest.Fill(t, disk)
	if code, said := c.RunUntilExit(); code != 1 || !strings.Contains(said, "no space left") {
		t.Errorf("on a full disk it ended with %d, and said %q", code, said)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.Start("")
	if got := cluster.JoinTokenIDs(c); !maps.Equal(got, kept) {
		t.Errorf("there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
}

// store has the server store something, and remembers what it confirmed.
func store(c *cluster.Cluster, kept map[string]bool) error {
	token, err := cluster.Call(c, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
	if err == nil {
		kept[token.ID] = true
	}
	return err
}

// untilRefused stores until that fails: the database has room within its files.
func untilRefused(t *testing.T, c *cluster.Cluster, kept map[string]bool) error {
	t.Helper()
	for range 10_000 {
		if err := store(c, kept); err != nil {
			return err
		}
	}
	t.Fatal("10,000 writes on a full disk were confirmed")
	return nil
}
