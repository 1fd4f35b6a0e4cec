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

// kept is every file that a used agent leaves in its state folder, and what is
// said when its content is damaged; one of which nothing is said is made anew.
var kept = map[string]string{
	"identity-000001.json": "put a good copy back under its own name, or join again",
	"journal.db":           "",
	"memo.json":            "",
	"secrets.json":         "",
	"status.json":          "",
}

// Field case: power was lost, a disk is bad, or somebody helped. An agent goes on
// as the node it was, or says in a sentence what is wrong; it never joins anew by
// itself, and it goes on when the file is back.
func TestDamagedStateFolder(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		expectAgentComesOnline(w, "undamaged", cfg)
		for name, content := range durabletest.Files(t, cfg.StateDir) {
			refusal, known := kept[name]
			if !known {
				t.Errorf("nobody has said what becomes of a damaged %s", name)
			}
			for damage, do := range durabletest.Corruptions {
				what, again := name+" "+damage, cfg
				again.StateDir = durabletest.Copy(t, cfg.StateDir)
				path := filepath.Join(again.StateDir, name)
				do(t, path)
				if refusal != "" && damage != "open to others" && (damage != "another's" || os.Geteuid() == 0) {
					for range 2 { // the second start finds it put aside
						if _, err := agent.New(again); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), refusal) {
							t.Errorf("%s: it says %v", what, err)
						}
					}
					if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				expectAgentComesOnline(w, what, again)
				if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Mode()&0o077 != 0 {
					t.Errorf("%s: afterwards it is %v, %v", what, info, err)
				}
			}
		}
		if got := w.Events(""); !slices.Contains(got, "agent_journal_corrupt") {
			t.Errorf("nobody was told of the damaged journals: %v", got)
		}
	})
}

// Field case: killed between a renewal and its first use, an agent has two good
// identities. It takes the newer one, and keeps the older until that has worked.
func TestRenewalThatWasCutOff(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		older, newer := filepath.Join(cfg.StateDir, "identity-000001.json"), filepath.Join(cfg.StateDir, "identity-000002.json")
		text, err := os.ReadFile(older)
		if err == nil {
			err = os.WriteFile(newer, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		expectAgentComesOnline(w, "renewed and killed", cfg)
		if left := durabletest.Files(t, cfg.StateDir); left["identity-000001.json"] != "" || left["identity-000002.json"] != string(text) {
			t.Errorf("it has kept %v", slices.Sorted(maps.Keys(left)))
		}
	})
}

// Field case: a server that was set back to an older backup sends again what has
// run since. It does not run again: the server gets the result that it lost.
func TestServerOfYesterday(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		stop := api.SendCommandRequest{Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)}
		c := simcluster.Must(w, api.SendCommand, stop)
		w.StopServer()
		yesterday := durabletest.Copy(t, w.DataDir)
		w.StartServer()
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		first := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: c.ID})
		w.StopServer()
		w.DataDir = yesterday
		w.StartServer()
		time.Sleep(api.RefetchInterval + time.Minute) // the cursor is as new as it was
		again := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: c.ID})
		if first.State != api.Succeeded || again.State != api.Succeeded || !reflect.DeepEqual(first.Result, again.Result) {
			t.Errorf("it became %s: %+v, and after the restore %s: %+v", first.State, first.Result, again.State, again.Result)
		}
		stop.Wait = 10
		if next := simcluster.Must(w, api.SendCommand, stop); next.State != api.Succeeded || next.Seq <= first.Seq {
			t.Errorf("the next one is %s, with number %d after %d", next.State, next.Seq, first.Seq)
		}
	})
}

// expectAgentComesOnline runs the agent of web-1 for a while.
func expectAgentComesOnline(w *simcluster.Cluster, what string, cfg agent.Config) {
	w.T.Helper()
	time.Sleep(time.Minute) // so that nobody takes it for another beside the last one
	before := time.Now()
	p := w.StartAgent(cfg)
	time.Sleep(15 * time.Second)
	if n := w.Node("web-1"); n.Presence != api.Online || !n.LastSeenAt.After(before) {
		w.T.Errorf("%s: the node is %s, last seen %v", what, n.Presence, n.LastSeenAt)
	}
	if status, err := agent.ReadStatus(cfg); err != nil || status.Agent != "running" || status.LastFailure != "" {
		w.T.Errorf("%s: its status is %+v, %v", what, status, err)
	}
	if err := p.Stop(); err != nil {
		w.T.Errorf("%s: it ended with %v", what, err)
	}
}
