package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// self is the mesh address of the gateway under test.
var self = netip.MustParseAddr("192.0.2.100")

// testNode is a real probe server behind a fake mesh listener.
type testNode struct {
	*meshprobe.Server
	Node
	network *memnet.Net
	fault   atomic.Pointer[http.HandlerFunc] // if set, handles requests instead of Server
	polls   atomic.Int64
}

func (n *testNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.polls.Add(1)
	r.Header.Set(meshprobe.GatewayHeader, self.String())
	if fault := n.fault.Load(); fault != nil {
		(*fault)(w, r)
	} else {
		n.Server.ServeHTTP(w, r)
	}
}

func (n *testNode) inject(fault http.HandlerFunc) { n.fault.Store(&fault) }

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func agentDown(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }

// fixture is a gateway with the nodes a and b. Both report the backend web as ready.
type fixture struct {
	*Gateway
	t     *testing.T
	files upstream.Dir
	a, b  *testNode
	stop  func()

	resetMu sync.Mutex
	resets  []netip.AddrPort
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, files: upstream.Dir(t.TempDir()), a: newTestNode(t, "a", 1), b: newTestNode(t, "b", 2)}
		f.start()
		defer func() { f.stop() }()
		f.wantPool(time.Second, "a b")
		test(f)
	})
}

func newTestNode(t *testing.T, id string, host byte) *testNode {
	n := &testNode{
		Server: meshprobe.NewServer(filepath.Join(t.TempDir(), "socket")), network: memnet.New(),
		Node: Node{ID: id, Address: netip.AddrFrom4([4]byte{192, 0, 2, host}), Served: true, Apps: []string{"shop"}},
	}
	n.SetGateways([]netip.Addr{self})
	n.Publish(statusOf(ready, web))
	server := &http.Server{Handler: n}
	go server.Serve(n.network)
	t.Cleanup(func() { server.Close() })
	return n
}

func (f *fixture) start() {
	g := New(Config{Files: f.files, Network: f, Log: slog.New(slog.DiscardHandler)})
	g.SetNodes(self, []Node{f.a.Node, f.b.Node})
	if err := g.SetBackends([]upstream.Backend{web}); err != nil {
		f.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { g.Run(ctx) })
	f.Gateway, f.stop = g, func() {
		cancel()
		wg.Wait()
	}
}

func (f *fixture) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if address == meshprobe.ListenerAddress(f.a.Address) {
		return f.a.network.Dial(ctx, network, address)
	}
	return f.b.network.Dial(ctx, network, address)
}

func (f *fixture) ResetConnections(remotes map[netip.AddrPort]bool) error {
	f.resetMu.Lock()
	defer f.resetMu.Unlock()
	f.resets = slices.AppendSeq(f.resets, maps.Keys(remotes))
	return nil
}

func (f *fixture) wantResets(want string) {
	f.t.Helper()
	f.resetMu.Lock()
	defer f.resetMu.Unlock()
	if got := fmt.Sprint(f.resets); got != want {
		f.t.Errorf("connections were reset to %s, want %s", got, want)
	}
}

// wantPool checks, after a delay, what the proxy would read from web's upstream files.
// want lists the nodes in the pool, such as "a b". For an empty pool, it is "wait" if
// the proxy holds requests and "reject" if it fails them.
func (f *fixture) wantPool(delay time.Duration, want string) {
	f.t.Helper()
	time.Sleep(delay)
	synctest.Wait()
	names := strings.NewReplacer(
		"192.0.2.1:7480", "a", "192.0.2.2:7480", "b", "unix//dev/null/starting", "wait", "unavailable:0-1", "reject")
	var got []string
	for _, path := range f.files.Files(web)[:4] {
		address, _ := os.ReadFile(path)
		got = append(got, names.Replace(string(address)))
	}
	slices.Sort(got)
	if got := strings.Join(slices.Compact(got), " "); got != want {
		f.t.Errorf("pool = %q, want %q", got, want)
	}
}

// withdraw makes a node report the backend web as not ready, and returns how long the
// node then waited for the gateway to confirm the change.
func (f *fixture) withdraw(n *testNode) time.Duration {
	start := time.Now()
	n.Publish(statusOf(meshprobe.Readiness{}, web))
	n.WaitForGateways(f.t.Context())
	return time.Since(start)
}

func TestWithdrawalIsConfirmedAfterItIsApplied(t *testing.T) {
	withFixture(t, func(f *fixture) {
		if took := f.withdraw(f.a); took > time.Second {
			t.Errorf("withdrawal took %s, want less than a second", took)
		}
		f.wantPool(0, "b")
		f.withdraw(f.b)
		f.wantPool(holdTime-time.Second, "wait")
		f.wantPool(2*time.Second, "reject")
		f.wantResets("[]")
	})
}

func TestWithdrawalIsNotConfirmedUntilUpstreamFilesAreWritten(t *testing.T) {
	withFixture(t, func(f *fixture) {
		blocker := filepath.Join(string(f.files), "shop")
		if err := errors.Join(os.RemoveAll(blocker), os.WriteFile(blocker, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(4*time.Second, func() { os.Remove(blocker) })
		if took := f.withdraw(f.a); took < 4*time.Second || took > 8*time.Second {
			t.Errorf("withdrawal took %s, want it to end soon after the files became writable at 4s", took)
		}
		f.wantPool(0, "b")
	})
}

func TestWithdrawalWaitsForARestartingGatewayButNotADeadOne(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.stop()
		done := make(chan time.Duration)
		go func() { done <- f.withdraw(f.a) }()
		f.wantPool(5*time.Second, "a b")
		f.start()
		if took := <-done; took < 5*time.Second || took > 8*time.Second {
			t.Errorf("withdrawal took %s, want it to end soon after the restart at 5s", took)
		}
		f.wantPool(0, "b")

		f.stop()
		if took := f.withdraw(f.b); took > 12*time.Second {
			t.Errorf("withdrawal from a dead gateway took %s, want at most 12s", took)
		}
		if f.b.WaitForGateways(t.Context()) {
			t.Error("the node still waits for a dead gateway")
		}
	})
}

func TestDeadNodeLeavesThePool(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.a.inject(hang)
		f.wantPool(8*time.Second, "b")
		if got := f.Probes(); !errors.Is(got["a"], meshprobe.ErrTimeout) || got["b"] != nil || len(got) != 2 {
			t.Errorf("Probes() = %v, want a timeout for a only", got)
		}
		f.wantResets("[]")
		f.wantPool(time.Minute, "b")
		f.wantResets("[192.0.2.1:7480]")
		f.a.fault.Store(nil)
		f.wantPool(5*time.Second, "a b")

		f.SetNodes(self, []Node{f.a.Node})
		f.wantPool(0, "a")
		f.wantResets("[192.0.2.1:7480 192.0.2.2:7480]")
	})
}

func TestPathThatDropsLargePacketsIsUnreachable(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.a.inject(func(w http.ResponseWriter, r *http.Request) {
			if len(fmt.Sprint(r.Header)) > 1500 {
				hang(w, r)
			} else {
				f.a.Server.ServeHTTP(w, r)
			}
		})
		time.Sleep(42 * time.Second) // until a padded probe has timed out
		for range 20 {
			f.wantPool(time.Second, "b")
		}
	})
}

func TestPoolsSurviveAgentRestarts(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.withdraw(f.b)
		f.a.inject(agentDown)
		f.b.inject(agentDown)
		f.wantPool(time.Minute, "a")
		f.stop()
		f.start()
		f.wantPool(0, "a")
		f.wantPool(time.Minute, "a")
		if got := f.Probes(); got["a"] != nil || len(got) != 2 {
			t.Errorf("Probes() = %v, want no errors", got)
		}
	})
}

func TestPausedNodeRejoinsPoolIfItsAgentDies(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.withdraw(f.b)
		f.a.Publish(meshprobe.Status{Paused: true, Services: statusOf(ready, web).Services})
		if f.wantPool(holdTime+5*time.Second, "wait"); !f.HoldingRequests() {
			t.Error("HoldingRequests() = false, want true")
		}
		f.a.inject(agentDown)
		if f.wantPool(3*time.Second, "a"); f.HoldingRequests() {
			t.Error("HoldingRequests() = true, want false")
		}
	})
}

func TestRequestsAreRejectedIfNodeStaysPaused(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.withdraw(f.b)
		f.a.Publish(meshprobe.Status{Paused: true, Services: statusOf(ready, web).Services})
		f.wantPool(30*time.Second, "reject")
		if got := f.Status(web); got.Upstreams != 0 || !strings.Contains(got.Message, "not finished reloading") {
			t.Errorf("Status() = %+v, want no upstreams and the reason", got)
		}
		f.a.Publish(statusOf(ready, web))
		f.wantPool(time.Second, "a")
	})
}

func TestShutdownWaitsForAStartingNode(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.withdraw(f.b)
		f.a.Publish(statusOf(meshprobe.Readiness{Starting: true}, web))
		f.wantPool(0, "wait")
		time.AfterFunc(2*time.Second, func() { f.a.Publish(statusOf(ready, web)) })
		f.stop()
		f.wantPool(0, "a")
	})
}

func TestNodeGetsOnlyItsOwnApps(t *testing.T) {
	withFixture(t, func(f *fixture) {
		other := f.a.Node
		other.Apps = []string{"blog"}
		f.SetNodes(self, []Node{other, f.b.Node})
		f.wantPool(0, "b")
		f.a.Publish(statusOf(ready, web, upstream.Backend{App: "blog", Service: "../shop/web", Port: 80}))
		f.wantPool(time.Second, "b")
	})
}

func TestPoolSurvivesAPortChange(t *testing.T) {
	withFixture(t, func(f *fixture) {
		next := web
		next.Port = 81
		f.a.Publish(statusOf(ready, next))
		err := errors.Join(f.SetBackends([]upstream.Backend{next}, []upstream.Backend{web}),
			f.SetLocal("shop", map[upstream.Backend]upstream.Pool{next: {Endpoints: endpoints("local")}}))
		if err != nil {
			t.Fatal(err)
		}
		f.wantPool(time.Second, "a b local")
	})
}

func TestHostileNodeDoesNotAffectOthers(t *testing.T) {
	var version atomic.Int64
	for name, c := range map[string]struct {
		fault   http.HandlerFunc
		wantErr string
	}{
		"endless body": {func(w http.ResponseWriter, _ *http.Request) {
			for written := 0; written < 1<<20; written += 64 << 10 {
				io.WriteString(w, strings.Repeat(" ", 64<<10))
			}
		}, "exceeds 256 KiB"},
		"large header": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Large", strings.Repeat("x", 100<<10))
		}, "invalid"},
		"redirect": {http.RedirectHandler("http://192.0.2.2:7480/", http.StatusFound).ServeHTTP, "status 302"},
		"constant changes": {func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"version": %d}`, version.Add(1))
		}, "<nil>"},
	} {
		withFixture(t, func(f *fixture) {
			f.a.inject(c.fault)
			f.wantPool(3*time.Second, "b")
			if took := f.withdraw(f.b); took > time.Second {
				t.Errorf("%s: another node's withdrawal took %s", name, took)
			}
			if got := fmt.Sprint(f.Probes()["a"]); !strings.Contains(got, c.wantErr) || f.a.polls.Load() > 25 {
				t.Errorf("%s: %d polls with error %q, want at most 25 with %q", name, f.a.polls.Load(), got, c.wantErr)
			}
		})
	}
}

func TestPollRateIsBounded(t *testing.T) {
	for _, c := range []struct {
		active, idle int
		want         time.Duration
	}{{1, 2499, 2 * time.Second}, {500, 0, 2 * time.Second}, {2500, 0, 10 * time.Second}, {0, 1, 20 * time.Second}} {
		nodes := make([]Node, c.active+c.idle)
		for i := range nodes {
			if nodes[i].ID = fmt.Sprint(i); i < c.active {
				nodes[i].Apps = []string{"shop"}
			}
		}
		g := New(Config{})
		g.SetNodes(self, nodes)
		if got := g.nodes["0"].PollWait(); got != c.want {
			t.Errorf("PollWait() with %d active and %d idle nodes = %s, want %s", c.active, c.idle, got, c.want)
		}
	}
}
