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

// cloneState is the agent of a machine to which the state folder of another was
// copied while no agent ran on it.
func cloneState(t *testing.T, cfg agent.Config) agent.Config {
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

// duplicateRemedy is what an agent that is kept out says to whoever asks on its machine.
const duplicateRemedy = "On the copy, stop the agent, remove its state folder and join with a new token"

// expectSessionHolder wants one of two machines to hold web-1, and the other one and the
// operators to know.
func expectSessionHolder(sc *simcluster.Cluster, holder, other agent.Config) {
	sc.T.Helper()
	for cfg, wantRejected := range map[*agent.Config]bool{&holder: false, &other: true} {
		status, err := agent.ReadStatus(*cfg)
		if err != nil || strings.Contains(status.LastFailure, duplicateRemedy) != wantRejected {
			sc.T.Errorf("is it kept out: %v; it says %q, %v", wantRejected, status.LastFailure, err)
		}
	}
	if sc.Node("web-1").DuplicateAgent == nil {
		sc.T.Error("operators see nothing of it")
	}
	sc.ExpectAck("web-1", "with two machines", 10*time.Millisecond)
}

// Of two machines with one state folder one holds the node, and commands run
// there alone. The other one calls seldom, goes on running, and says what to do;
// once that was done there are two nodes.
func TestCopiedStateDirectoryIsDetected(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		clone := cloneState(t, cfg)
		cfg, faults := sc.InjectFaults(cfg)
		clone.WrapTransport = cfg.WrapTransport
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		second := sc.StartAgent(clone)
		time.Sleep(time.Minute)
		start := time.Now()
		time.Sleep(6 * time.Minute)
		if heartbeats, others := faults.Requests(api.Heartbeat, start), faults.Requests(api.Stream, start)+faults.Requests(api.GetCursors, start)+faults.Requests(api.FetchCommands, start); heartbeats > 6*6+2 || others > 10 {
			t.Errorf("in six minutes there were %d heartbeats and %d other calls", heartbeats, others)
		}
		expectSessionHolder(sc, cfg, clone)
		select {
		case <-second.Done:
			t.Error("the copy's agent has ended")
		default:
		}

		second.Stop()
		if err := os.RemoveAll(clone.StateDir); err != nil {
			t.Fatal(err)
		}
		clone, _ = sc.Join("web-2", agent.Config{StateDir: clone.StateDir})
		sc.StartAgent(clone)
		time.Sleep(api.DuplicateIdentityTTL + time.Minute)
		for _, name := range []string{"web-1", "web-2"} {
			if n := sc.Node(name); n.Presence != api.Online || n.DuplicateAgent != nil {
				t.Errorf("in the end %s is %s, %+v", name, n.Presence, n.DuplicateAgent)
			}
			sc.ExpectAck(name, "in the end", 10*time.Millisecond)
		}
	})
}

// sessionCloner has an agent say the instance of another until it makes itself a new
// one, as a machine does that was copied while it ran.
type sessionCloner struct {
	http.RoundTripper
	other *atomic.Value // what the other one says
	own   *atomic.Value // what this one said first
}

func (s sessionCloner) RoundTrip(r *http.Request) (*http.Response, error) {
	session := r.Header.Get(api.HeaderAgentSession)
	s.own.CompareAndSwap(nil, session)
	if session == s.own.Load() {
		r = r.Clone(r.Context())
		r.Header.Set(api.HeaderAgentSession, s.other.Load().(string))
	}
	return s.RoundTripper.RoundTrip(r)
}

// Two machines that were copied while they ran are told apart all the same.
func TestLiveClonedMachineIsDetected(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		clone := cloneState(t, cfg)
		var first, own atomic.Value
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return sessionCloner{sc.Contract.Wrap(next), &first, &first}
		}
		clone.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return sessionCloner{sc.Contract.Wrap(next), &first, &own}
		}
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.StartAgent(clone)
		time.Sleep(3 * time.Minute)
		expectSessionHolder(sc, cfg, clone)
	})
}

// A machine whose disk was set back goes on with what it has, and operators
// learn what became of the rest.
func TestRestoredStateDirectoryIsReported(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg).Stop()
		backup := cloneState(t, cfg)
		for range 3 {
			sc.StartAgent(cfg).Stop()
		}
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.ExpectAck("web-1", "before", 10*time.Millisecond)
		p.Stop()
		sc.StartAgent(backup)
		time.Sleep(40 * time.Second)
		sc.ExpectAck("web-1", "restored", 10*time.Millisecond)
		events := sc.Events("")
		if !slices.Contains(events, "node_state_reverted") || slices.Contains(events, "duplicate_identity") {
			t.Errorf("events %v", events)
		}
	})
}
