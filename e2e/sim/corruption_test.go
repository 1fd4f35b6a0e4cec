package sim

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// stateFiles maps each file in the state directory to the startup error
// expected when it is corrupt. An empty string means that the agent recreates
// the file.
var stateFiles = map[string]string{
	"identity-000001.json": "restore a valid copy under its original name, or join again",
	"journal.db":           "",
	"namespace.json":       "",
	"cache.json":           "",
	"secrets.json":         "",
	"status.json":          "",
}

// With a corrupt state file, the agent either continues as the same node or
// fails with an actionable error. It never rejoins on its own, and it starts
// again once the file is restored.
func TestAgentHandlesCorruptStateFiles(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		expectAgentComesOnline(sim, "intact", cfg)
		for name, content := range durabletest.Files(t, cfg.StateDir) {
			wantErr, known := stateFiles[name]
			if !known {
				t.Errorf("unknown state file %s: add it to stateFiles", name)
			}
			for corruption, corrupt := range durabletest.Corruptions {
				label, corrupted := name+" "+corruption, cfg
				corrupted.StateDir = durabletest.Copy(t, cfg.StateDir)
				path := filepath.Join(corrupted.StateDir, name)
				corrupt(t, path)
				unusable := corruption != "world-writable" && (corruption != "wrong owner" || os.Geteuid() == 0)
				if wantErr != "" && unusable {
					for range 2 { // on the second start the file is already quarantined
						_, err := agent.New(corrupted)
						if err == nil || !strings.Contains(err.Error(), path) ||
							!strings.Contains(err.Error(), wantErr) {
							t.Errorf("%s: New() = %v, want an error with the path and %q", label, err, wantErr)
						}
					}
					if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				expectAgentComesOnline(sim, label, corrupted)
				if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Mode()&0o077 != 0 {
					t.Errorf("%s: Stat() = %v, %v, want a private regular file", label, info, err)
				}
			}
		}
		if got := sim.Events(""); !slices.Contains(got, "agent_journal_corrupt") {
			t.Errorf("events = %v, want agent_journal_corrupt", got)
		}
	})
}

// The upgrade record exists only after an upgrade request, and is not recreated.
// Corrupt agent binaries are tested in package launcher.
func TestAgentHandlesCorruptUpgradeRecord(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		for corruption, corrupt := range durabletest.Corruptions {
			path := filepath.Join(cfg.StateDir, "versions", "record.json")
			record := `{"outcomes": [{"request_id": "1", "version": "1.1.0", "state": "failed"}]}`
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(record), 0o600)); err != nil {
				t.Fatal(err)
			}
			corrupt(t, path)
			expectAgentComesOnline(sim, corruption, cfg)
			if data, err := os.ReadFile(path); string(data) != record && !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: ReadFile() = %q, %v, want the record intact or quarantined", corruption, data, err)
			}
		}
	})
}

func TestAgentRefusesNewerStateFormat(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		if err := os.WriteFile(filepath.Join(cfg.StateDir, "format-2"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		before := durabletest.Files(t, cfg.StateDir)
		if _, err := agent.New(cfg); !errors.Is(err, agent.ErrUnsupportedFormat) {
			t.Errorf("New() = %v, want ErrUnsupportedFormat", err)
		}
		if !maps.Equal(durabletest.Files(t, cfg.StateDir), before) {
			t.Error("the agent changed state that it cannot read")
		}
	})
}

// An agent killed right after a renewal has two valid identities. It uses the
// newer one and deletes the older one once it has connected successfully.
func TestInterruptedRenewalUsesNewerIdentity(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		older := filepath.Join(cfg.StateDir, "identity-000001.json")
		newer := filepath.Join(cfg.StateDir, "identity-000002.json")
		data, err := os.ReadFile(older)
		if err == nil {
			err = os.WriteFile(newer, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		expectAgentComesOnline(sim, "interrupted renewal", cfg)
		files := durabletest.Files(t, cfg.StateDir)
		if files["identity-000001.json"] != "" || files["identity-000002.json"] != string(data) {
			t.Errorf("state files = %v, want only the newer identity", slices.Sorted(maps.Keys(files)))
		}
	})
}

// A restored server redelivers commands that ran after the backup. The agent
// must resend their results instead of running them again.
func TestServerRestoreDoesNotRerunCommands(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		stop := api.SendCommandRequest{
			Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		}
		c := simfleet.Must(sim, api.SendCommand, stop)
		sim.StopServer()
		backup := durabletest.Copy(t, sim.DataDir)
		sim.StartServer()
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		first := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: c.ID})
		sim.StopServer()
		sim.DataDir = backup
		sim.StartServer()
		time.Sleep(api.ResyncInterval + time.Minute) // the agent is not notified; wait for its periodic fetch
		restored := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: c.ID})
		if first.State != api.Succeeded || restored.State != api.Succeeded ||
			!reflect.DeepEqual(first.Result, restored.Result) {
			t.Errorf("command was %s: %+v; after the restore it is %s: %+v; want the same success",
				first.State, first.Result, restored.State, restored.Result)
		}
		stop.Wait = 10
		if next := simfleet.Must(sim, api.SendCommand, stop); next.State != api.Succeeded || next.Seq <= first.Seq {
			t.Errorf("next command is %s with seq %d, want succeeded with seq above %d",
				next.State, next.Seq, first.Seq)
		}
	})
}

// expectAgentComesOnline starts the agent of web-1, verifies that it is healthy
// and stops it.
func expectAgentComesOnline(sim *simfleet.Fleet, label string, cfg agent.Config) {
	sim.T.Helper()
	time.Sleep(time.Minute) // wait until the server no longer considers the previous agent active
	before := time.Now()
	running := sim.StartAgent(cfg)
	time.Sleep(15 * time.Second)
	if n := sim.Node("web-1"); n.Presence != api.Online || !n.LastSeenAt.After(before) {
		sim.T.Errorf("%s: node is %s, last seen %v; want a new heartbeat", label, n.Presence, n.LastSeenAt)
	}
	if status, err := agent.ReadStatus(cfg); err != nil || status.Agent != "running" || status.LastFailure != "" {
		sim.T.Errorf("%s: ReadStatus() = %+v, %v, want running without failures", label, status, err)
	}
	if err := running.Stop(); err != nil {
		sim.T.Errorf("%s: Run() = %v", label, err)
	}
}
