package sim

import (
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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// stateFiles is every file that a used agent leaves in its state folder, and what is
// said when its content is damaged; one of which nothing is said is made anew.
var stateFiles = map[string]string{
	"identity-000001.json": "put a good copy back under its own name, or join again",
	"journal.db":           "",
	"memo.json":            "",
	"secrets.json":         "",
	"status.json":          "",
}

// Field case: power was lost, a disk is bad, or somebody helped. An agent goes on
// as the node it was, or says in a sentence what is wrong; it never joins anew by
// itself, and it goes on when the file is back.
func TestAgentHandlesCorruptStateFiles(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		expectAgentComesOnline(sc, "undamaged", cfg)
		for name, content := range durabletest.Files(t, cfg.StateDir) {
			wantErr, known := stateFiles[name]
			if !known {
				t.Errorf("nobody has said what becomes of a damaged %s", name)
			}
			for damage, corrupt := range durabletest.Corruptions {
				what, corrupted := name+" "+damage, cfg
				corrupted.StateDir = durabletest.Copy(t, cfg.StateDir)
				path := filepath.Join(corrupted.StateDir, name)
				corrupt(t, path)
				if wantErr != "" && damage != "open to others" && (damage != "another's" || os.Geteuid() == 0) {
					for range 2 { // the second start finds it put aside
						if _, err := agent.New(corrupted); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), wantErr) {
							t.Errorf("%s: it says %v", what, err)
						}
					}
					if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				expectAgentComesOnline(sc, what, corrupted)
				if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Mode()&0o077 != 0 {
					t.Errorf("%s: afterwards it is %v, %v", what, info, err)
				}
			}
		}
		if got := sc.Events(""); !slices.Contains(got, "agent_journal_corrupt") {
			t.Errorf("nobody was told of the damaged journals: %v", got)
		}
	})
}

// Field case: killed between a renewal and its first use, an agent has two good
// identities. It takes the newer one, and keeps the older until that has worked.
func TestInterruptedRenewalUsesNewerIdentity(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		older, newer := filepath.Join(cfg.StateDir, "identity-000001.json"), filepath.Join(cfg.StateDir, "identity-000002.json")
		text, err := os.ReadFile(older)
		if err == nil {
			err = os.WriteFile(newer, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		expectAgentComesOnline(sc, "renewed and killed", cfg)
		if files := durabletest.Files(t, cfg.StateDir); files["identity-000001.json"] != "" || files["identity-000002.json"] != string(text) {
			t.Errorf("it has kept %v", slices.Sorted(maps.Keys(files)))
		}
	})
}

// Field case: a server that was set back to an older backup sends again what has
// run since. It does not run again: the server gets the result that it lost.
func TestServerRestoreDoesNotRerunCommands(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		stop := api.SendCommandRequest{Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)}
		c := simcluster.Must(sc, api.SendCommand, stop)
		sc.StopServer()
		backup := durabletest.Copy(t, sc.DataDir)
		sc.StartServer()
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		first := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: c.ID})
		sc.StopServer()
		sc.DataDir = backup
		sc.StartServer()
		time.Sleep(api.RefetchInterval + time.Minute) // the cursor is as new as it was
		restored := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: c.ID})
		if first.State != api.Succeeded || restored.State != api.Succeeded || !reflect.DeepEqual(first.Result, restored.Result) {
			t.Errorf("it became %s: %+v, and after the restore %s: %+v", first.State, first.Result, restored.State, restored.Result)
		}
		stop.Wait = 10
		if next := simcluster.Must(sc, api.SendCommand, stop); next.State != api.Succeeded || next.Seq <= first.Seq {
			t.Errorf("the next one is %s, with number %d after %d", next.State, next.Seq, first.Seq)
		}
	})
}

// expectAgentComesOnline runs the agent of web-1 for a while.
func expectAgentComesOnline(sc *simcluster.Cluster, what string, cfg agent.Config) {
	sc.T.Helper()
	time.Sleep(time.Minute) // so that nobody takes it for another beside the last one
	before := time.Now()
	p := sc.StartAgent(cfg)
	time.Sleep(15 * time.Second)
	if n := sc.Node("web-1"); n.Presence != api.Online || !n.LastSeenAt.After(before) {
		sc.T.Errorf("%s: the node is %s, last seen %v", what, n.Presence, n.LastSeenAt)
	}
	if status, err := agent.ReadStatus(cfg); err != nil || status.Agent != "running" || status.LastFailure != "" {
		sc.T.Errorf("%s: its status is %+v, %v", what, status, err)
	}
	if err := p.Stop(); err != nil {
		sc.T.Errorf("%s: it ended with %v", what, err)
	}
}
