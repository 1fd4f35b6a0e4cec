package e2e

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// A server whose disk is full refuses what needs writing, in words, and goes on
// answering the rest. When there is room again it goes on by itself, with all
// that it has confirmed and nothing that it has refused.
func TestServerDiskFull(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := fixture(t, programs.Dir(t))
	c.Data = filepath.Join(disk, "data")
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
	if got := tokens(c); !maps.Equal(got, kept) {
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
	if got := tokens(c); !maps.Equal(got, kept) {
		t.Errorf("with room again there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
	c.Stop()
	c.Start("")
	if got := tokens(c); !maps.Equal(got, kept) {
		t.Errorf("after a restart there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}
}

// A disk that fails is no full one, and no fault of the server's: it is told so,
// with a time to come back, and the server goes on when the disk does.
func TestServerDiskFails(t *testing.T) {
	t.Parallel()
	c := fixture(t, programs.Dir(t))
	c.Start("")
	kept := map[string]bool{}
	if err := store(c, kept); err != nil {
		t.Fatal(err)
	}

	limitFiles(t, c.Process.ID(), "0") // every write to a file fails
	for range 3 {
		err := store(c, kept)
		if problem, ok := errors.AsType[*api.Error](err); !ok || problem.Code != api.Unavailable || problem.RetryAfter == 0 || !strings.Contains(problem.Detail, "disk") {
			t.Errorf("a write on a failing disk: %v", err)
		}
	}
	if got := tokens(c); !maps.Equal(got, kept) {
		t.Errorf("on a failing disk there are %d tokens, want the %d that were confirmed", len(got), len(kept))
	}

	limitFiles(t, c.Process.ID(), "unlimited")
	wait.For(t, "the server to go on", func() error { return store(c, kept) })
	c.Stop()
	c.Start("")
	if got := tokens(c); !maps.Equal(got, kept) {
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

// An agent whose disk is full takes no command that it could not remember, and
// loses none: it goes on when there is room.
func TestAgentDiskFull(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 1<<20)
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{StateDir: filepath.Join(disk, "state")})
		p := w.run(cfg)
		time.Sleep(time.Minute)
		ballast := durabletest.Fill(t, disk)
		must(w, api.PutApp, api.PutAppRequest{
			App: "web", AppSpec: api.AppSpec{Image: "web:1", Env: map[string]string{"LONG": strings.Repeat("x", 200<<10)}}, Placement: api.Placement{Node: "web-1"},
		})
		d := must(w, api.DeployApp, api.ChangeAppRequest{App: "web"}).Items[0]
		time.Sleep(5 * time.Minute)
		if c, n := must(w, api.GetCommand, api.CommandRequest{ID: d.CommandID}), w.node("web-1"); c.State != api.Delivered || n.Presence != api.Online {
			t.Errorf("on a full disk the command is %s, the node %s", c.State, n.Presence)
		}
		p.stop()
		if _, err := agent.New(cfg); err == nil || !strings.Contains(err.Error(), cfg.StateDir+" cannot be written") || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("started on a full disk it says %v", err)
		}

		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		w.run(cfg)
		time.Sleep(time.Minute)
		// There is no engine, so that is its end; it has been tried, and once.
		if c := must(w, api.GetCommand, api.CommandRequest{ID: d.CommandID}); c.State != api.Failed || c.Result.Attempt != 1 {
			t.Errorf("with room again the command is %s: %+v", c.State, c.Result)
		}
	})
}

// On a read-only disk neither side starts. Each says so and goes on later.
func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.data = filepath.Join(disk, "server")
		w.up()
		cfg, _ := w.join("web-1", agent.Config{StateDir: filepath.Join(disk, "agent")})
		w.returns("before", cfg)
		w.down()
		mend := durabletest.ReadOnly(t, disk)
		_, agentErr := agent.New(cfg)
		_, serverErr := server.New(t.Context(), server.Config{DataDir: w.data, Log: w.log})
		for folder, err := range map[string]error{cfg.StateDir: agentErr, w.data: serverErr} {
			if !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), folder+" cannot be written") {
				t.Errorf("on a read-only disk it says %v", err)
			}
		}
		mend()
		w.up()
		w.returns("after", cfg)
		w.down()
	})
}

// A server does not start on a full disk, and says so; its data are as they were.
func TestServerStartsOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	c := fixture(t, programs.Dir(t))
	c.Data = filepath.Join(disk, "data")
	c.Start("")
	kept := map[string]bool{}
	if err := store(c, kept); err != nil {
		t.Fatal(err)
	}
	c.Stop()
	ballast := durabletest.Fill(t, disk)
	if code, said := c.Fails(); code != 1 || !strings.Contains(said, "no space left") {
		t.Errorf("on a full disk it ended with %d, and said %q", code, said)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.Start("")
	if got := tokens(c); !maps.Equal(got, kept) {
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

func tokens(c *cluster.Cluster) map[string]bool {
	all := map[string]bool{}
	for at := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := cluster.Must(c, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: at})
		for _, token := range page.Items {
			all[token.ID] = true
		}
		if at.After = page.Next; at.After == "" {
			return all
		}
	}
}
