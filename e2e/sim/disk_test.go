package sim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// deployLargeApp queues a command that does not fit in the journal's free pages.
// It is padded with environment variable names, because commands omit the
// values.
func deployLargeApp(sim *simfleet.Fleet) api.Deployment {
	sim.T.Helper()
	env := map[string]string{}
	for i := range 500 {
		env[fmt.Sprintf("V%0200d", i)] = ""
	}
	return sim.DeployDefinition("web", api.AppDefinition{SingleService: api.SingleService{Image: "web:1", Env: env}})
}

// An agent with a full disk does not ack a command that it cannot journal. It
// runs the command once space is available.
func TestAgentRecoversFromFullDisk(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	disk := durabletest.SmallDisk(t, 1<<20)
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "state")})
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		filler := durabletest.Fill(t, disk)
		d := deployLargeApp(sim)
		time.Sleep(5 * time.Minute)
		c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: d.CommandID})
		if n := sim.Node("web-1"); c.State != api.Delivered || n.Presence != api.Online {
			t.Errorf("disk full: command is %s and node is %s, want delivered and online", c.State, n.Presence)
		}
		if status, err := agent.ReadStatus(cfg); err != nil || !status.DiskFull {
			t.Errorf("disk full: ReadStatus() = %+v, %v, want DiskFull = true", status, err)
		}
		running.Stop()
		_, err := agent.New(cfg)
		if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), cfg.StateDir+" is not writable") {
			t.Errorf("New() = %v, want ENOSPC naming the state directory", err)
		}

		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		if status, err := agent.ReadStatus(cfg); err != nil || status.DiskFull {
			t.Errorf("space freed: ReadStatus() = %+v, %v, want DiskFull = false", status, err)
		}
		// Without Docker, a deploy that runs ends in the state "failed".
		c = simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: d.CommandID})
		if c.State != api.Failed || c.Result.Attempt != 1 {
			t.Errorf("command is %s: %+v, want failed on attempt 1", c.State, c.Result)
		}
	})
}

// The server and the agent refuse to start on a read-only disk, and start
// normally once it is writable.
func TestReadOnlyDiskPreventsStartup(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	synctest.Test(t, func(t *testing.T) {
		sim := simfleet.New(t)
		sim.DataDir = filepath.Join(disk, "server")
		sim.StartServer()
		cfg, _ := sim.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "agent")})
		expectAgentComesOnline(sim, "before", cfg)
		sim.StopServer()
		makeWritable := durabletest.ReadOnly(t, disk)
		_, agentErr := agent.New(cfg)
		_, serverErr := server.New(t.Context(), server.Config{DataDir: sim.DataDir, Log: sim.Log})
		for dir, err := range map[string]error{cfg.StateDir: agentErr, sim.DataDir: serverErr} {
			if !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), dir+" is not writable") {
				t.Errorf("New() = %v, want EROFS naming %s", err, dir)
			}
		}
		makeWritable()
		sim.StartServer()
		expectAgentComesOnline(sim, "after", cfg)
		sim.StopServer()
	})
}

// The node condition StateWritable is False while the disk is full, even on an
// idle node. It is also False while there is room for small files but not for
// the command journal to grow.
func TestStateWritableCondition(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 1<<20)
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		expect := func(when string, want api.ConditionStatus, message string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			c := conditionOf(t, sim.Node("web-1"), api.ConditionStateWritable)
			if c.Status != want || !strings.Contains(c.Message, message) {
				t.Errorf("%s: condition = %+v, want %s and %q", when, c, want, message)
			}
		}
		cfg, _ := sim.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "state")})
		sim.StartAgent(cfg)
		expect("initially", api.ConditionTrue, "")

		filler := durabletest.Fill(t, disk)
		expect("disk full", api.ConditionFalse, "no space left on device); free disk space")

		info, err := os.Stat(filler)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(filler, info.Size()-64<<10); err != nil {
			t.Fatal(err)
		}
		expect("64 KiB free", api.ConditionTrue, "")

		deployLargeApp(sim)
		expect("command does not fit", api.ConditionFalse, "journal.db")

		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		expect("space freed", api.ConditionTrue, "")
	})
}
