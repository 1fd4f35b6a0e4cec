package sim

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// An agent whose disk is full takes no command that it could not remember, and
// loses none: it goes on when there is room.
func TestAgentDiskFull(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 1<<20)
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "state")})
		p := w.StartAgent(cfg)
		time.Sleep(time.Minute)
		ballast := durabletest.Fill(t, disk)
		simcluster.Must(w, api.PutApp, api.PutAppRequest{
			App: "web", AppSpec: api.AppSpec{Image: "web:1", Env: map[string]string{"LONG": strings.Repeat("x", 200<<10)}}, Placement: api.Placement{Node: "web-1"},
		})
		d := simcluster.Must(w, api.DeployApp, api.ChangeAppRequest{App: "web"}).Items[0]
		time.Sleep(5 * time.Minute)
		if c, n := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: d.CommandID}), w.Node("web-1"); c.State != api.Delivered || n.Presence != api.Online {
			t.Errorf("on a full disk the command is %s, the node %s", c.State, n.Presence)
		}
		p.Stop()
		if _, err := agent.New(cfg); err == nil || !strings.Contains(err.Error(), cfg.StateDir+" cannot be written") || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("started on a full disk it says %v", err)
		}

		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		// There is no engine, so that is its end; it has been tried, and once.
		if c := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: d.CommandID}); c.State != api.Failed || c.Result.Attempt != 1 {
			t.Errorf("with room again the command is %s: %+v", c.State, c.Result)
		}
	})
}

// On a read-only disk neither side starts. Each says so and goes on later.
func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	synctest.Test(t, func(t *testing.T) {
		w := simcluster.New(t)
		w.DataDir = filepath.Join(disk, "server")
		w.StartServer()
		cfg, _ := w.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "agent")})
		expectAgentComesOnline(w, "before", cfg)
		w.StopServer()
		mend := durabletest.ReadOnly(t, disk)
		_, agentErr := agent.New(cfg)
		_, serverErr := server.New(t.Context(), server.Config{DataDir: w.DataDir, Log: w.Log})
		for folder, err := range map[string]error{cfg.StateDir: agentErr, w.DataDir: serverErr} {
			if !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), folder+" cannot be written") {
				t.Errorf("on a read-only disk it says %v", err)
			}
		}
		mend()
		w.StartServer()
		expectAgentComesOnline(w, "after", cfg)
		w.StopServer()
	})
}
