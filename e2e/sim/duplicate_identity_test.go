package sim

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// copied is the agent of a machine to which the state folder of another was
// copied while no agent ran on it.
func copied(t *testing.T, cfg agent.Config) agent.Config {
	t.Helper()
	from := cfg.StateDir
	cfg.StateDir = filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(cfg.StateDir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(cfg.StateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// advice is what an agent that is kept out says to whoever asks on its machine.
const advice = "On the copy, stop the agent, remove its state folder and join with a new token"

// expectSessionHolder wants one of two machines to hold web-1, and the other one and the
// operators to know.
func expectSessionHolder(w *simcluster.Cluster, holder, other agent.Config) {
	w.T.Helper()
	for cfg, kept := range map[*agent.Config]bool{&holder: false, &other: true} {
		status, err := agent.ReadStatus(*cfg)
		if err != nil || strings.Contains(status.LastFailure, advice) != kept {
			w.T.Errorf("is it kept out: %v; it says %q, %v", kept, status.LastFailure, err)
		}
	}
	if w.Node("web-1").DuplicateAgent == nil {
		w.T.Error("operators see nothing of it")
	}
	w.ExpectAck("web-1", "with two machines", 10*time.Millisecond)
}

// Of two machines with one state folder one holds the node, and commands run
// there alone. The other one calls seldom, goes on running, and says what to do;
// once that was done there are two nodes.
func TestCopiedStateFolder(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		clone := copied(t, cfg)
		cfg, way := w.InjectFaults(cfg)
		clone.WrapTransport = cfg.WrapTransport
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		second := w.StartAgent(clone)
		time.Sleep(time.Minute)
		began := time.Now()
		time.Sleep(6 * time.Minute)
		if beats, rest := way.Requests(api.Heartbeat, began), way.Requests(api.Stream, began)+way.Requests(api.GetCursors, began)+way.Requests(api.FetchCommands, began); beats > 6*6+2 || rest > 10 {
			t.Errorf("in six minutes there were %d heartbeats and %d other calls", beats, rest)
		}
		expectSessionHolder(w, cfg, clone)
		select {
		case <-second.Done:
			t.Error("the copy's agent has ended")
		default:
		}

		second.Stop()
		if err := os.RemoveAll(clone.StateDir); err != nil {
			t.Fatal(err)
		}
		clone, _ = w.Join("web-2", agent.Config{StateDir: clone.StateDir})
		w.StartAgent(clone)
		time.Sleep(api.DuplicateIdentityTTL + time.Minute)
		for _, name := range []string{"web-1", "web-2"} {
			if n := w.Node(name); n.Presence != api.Online || n.DuplicateAgent != nil {
				t.Errorf("in the end %s is %s, %+v", name, n.Presence, n.DuplicateAgent)
			}
			w.ExpectAck(name, "in the end", 10*time.Millisecond)
		}
	})
}

// speaksAs has an agent say the instance of another until it makes itself a new
// one, as a machine does that was copied while it ran.
type speaksAs struct {
	http.RoundTripper
	other *atomic.Value // what the other one says
	own   *atomic.Value // what this one said first
}

func (s speaksAs) RoundTrip(r *http.Request) (*http.Response, error) {
	said := r.Header.Get(api.HeaderAgentSession)
	s.own.CompareAndSwap(nil, said)
	if said == s.own.Load() {
		r = r.Clone(r.Context())
		r.Header.Set(api.HeaderAgentSession, s.other.Load().(string))
	}
	return s.RoundTripper.RoundTrip(r)
}

// Two machines that were copied while they ran are told apart all the same.
func TestMachineThatWasCopiedWhileItRan(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		clone := copied(t, cfg)
		var first, own atomic.Value
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return speaksAs{w.Contract.Wrap(next), &first, &first}
		}
		clone.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return speaksAs{w.Contract.Wrap(next), &first, &own}
		}
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		w.StartAgent(clone)
		time.Sleep(3 * time.Minute)
		expectSessionHolder(w, cfg, clone)
	})
}

// A machine whose disk was set back goes on with what it has, and operators
// learn what became of the rest.
func TestRestoredStateFolder(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		w.StartAgent(cfg).Stop()
		backup := copied(t, cfg)
		for range 3 {
			w.StartAgent(cfg).Stop()
		}
		p := w.StartAgent(cfg)
		time.Sleep(time.Minute)
		w.ExpectAck("web-1", "before", 10*time.Millisecond)
		p.Stop()
		w.StartAgent(backup)
		time.Sleep(40 * time.Second)
		w.ExpectAck("web-1", "restored", 10*time.Millisecond)
		told := w.Events("")
		if !slices.Contains(told, "node_state_reverted") || slices.Contains(told, "duplicate_identity") {
			t.Errorf("events %v", told)
		}
	})
}
