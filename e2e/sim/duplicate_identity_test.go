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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// cloneState returns cfg with a copy of its state directory. The agent must not
// be running.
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
	cfg.JitterSeed++ // otherwise both agents send heartbeats at the same instant
	return cfg
}

// duplicateRemedy appears in the status of an agent rejected as a duplicate.
const duplicateRemedy = "On the copy, stop the agent, remove its state directory and join with a new token"

// expectSessionHolder verifies that the server accepts holder as the one active
// agent of web-1, and that both the other agent and the server report the
// duplicate.
func expectSessionHolder(sim *simfleet.Fleet, holder, other agent.Config) {
	sim.T.Helper()
	for cfg, wantRejected := range map[*agent.Config]bool{&holder: false, &other: true} {
		status, err := agent.ReadStatus(*cfg)
		if err != nil || strings.Contains(status.LastFailure, duplicateRemedy) != wantRejected {
			sim.T.Errorf("last failure = %q (error: %v), want rejected as a duplicate: %v",
				status.LastFailure, err, wantRejected)
		}
	}
	if sim.Node("web-1").DuplicateAgent == nil {
		sim.T.Error("server does not report the duplicate agent")
	}
	sim.ExpectAck("web-1", "with two machines", 10*time.Millisecond)
}

// When two machines share an identity, only one holds the session and runs
// commands. The other keeps running, retries slowly and reports a remedy that
// turns it into a separate node.
func TestCopiedStateDirectoryIsDetected(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		clone := cloneState(t, cfg)
		cfg, faults := sim.InjectFaults(cfg)
		clone.WrapTransport = cfg.WrapTransport
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		second := sim.StartAgent(clone)
		time.Sleep(time.Minute)
		start := time.Now()
		time.Sleep(6 * time.Minute)
		heartbeats := faults.Requests(api.Heartbeat, start)
		others := faults.Requests(api.Stream, start) + faults.Requests(api.GetCursors, start) +
			faults.Requests(api.FetchCommands, start)
		if heartbeats > 6*6+2 || others > 10 {
			t.Errorf("got %d heartbeats and %d other requests in 6m, want at most 38 and 10", heartbeats, others)
		}
		expectSessionHolder(sim, cfg, clone)
		select {
		case <-second.Done:
			t.Error("the duplicate agent exited")
		default:
		}

		second.Stop()
		if err := os.RemoveAll(clone.StateDir); err != nil {
			t.Fatal(err)
		}
		clone, _ = sim.Join("web-2", agent.Config{StateDir: clone.StateDir})
		sim.StartAgent(clone)
		time.Sleep(api.DuplicateIdentityTTL + time.Minute)
		for _, name := range []string{"web-1", "web-2"} {
			if n := sim.Node(name); n.Presence != api.Online || n.DuplicateAgent != nil {
				t.Errorf("%s is %s with duplicate %+v, want online with none", name, n.Presence, n.DuplicateAgent)
			}
			sim.ExpectAck(name, "after rejoining", 10*time.Millisecond)
		}
	})
}

// sessionCloner simulates a machine cloned while running. It sends another
// agent's session header until this agent generates a new session.
type sessionCloner struct {
	http.RoundTripper
	other *atomic.Value // the original agent's session
	own   *atomic.Value // this agent's initial session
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

// A clone of a running machine is detected even though it has the same session.
func TestLiveClonedMachineIsDetected(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		clone := cloneState(t, cfg)
		var first, own atomic.Value
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return sessionCloner{sim.Contract.Wrap(next), &first, &first}
		}
		clone.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return sessionCloner{sim.Contract.Wrap(next), &first, &own}
		}
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.StartAgent(clone)
		time.Sleep(3 * time.Minute)
		expectSessionHolder(sim, cfg, clone)
	})
}

// An agent restored from an older disk snapshot keeps working, and the server
// reports a rollback rather than a duplicate.
func TestRestoredStateDirectoryIsReported(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg).Stop()
		backup := cloneState(t, cfg)
		for range 3 {
			sim.StartAgent(cfg).Stop()
		}
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.ExpectAck("web-1", "before", 10*time.Millisecond)
		running.Stop()
		sim.StartAgent(backup)
		time.Sleep(40 * time.Second)
		sim.ExpectAck("web-1", "restored", 10*time.Millisecond)
		events := sim.Events("")
		if !slices.Contains(events, "node_state_reverted") || slices.Contains(events, "duplicate_identity") {
			t.Errorf("events = %v, want node_state_reverted and no duplicate_identity", events)
		}
	})
}
