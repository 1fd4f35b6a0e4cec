package system

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server"
)

// resourceUsage is a snapshot of the test process's resources.
type resourceUsage struct {
	goroutines, files int
	heap              uint64
}

func measureResourceUsage(t testing.TB) resourceUsage {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skip("counting open files requires /proc/self/fd")
	}
	runtime.GC()
	runtime.GC() // collects objects released by finalizers
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return resourceUsage{runtime.NumGoroutine(), len(entries), m.HeapAlloc}
}

// expectNoLeak waits for resource usage to return to u. It allows the heap to
// grow by slack bytes, and tolerates normal fluctuation in goroutines and open
// files, such as eight database readers with three files each. The margins are
// small enough to detect a leak that occurs once in each of 100 iterations.
func (u resourceUsage) expectNoLeak(t testing.TB, slack uint64) {
	t.Helper()
	wait.For(t, "resources to be released", func() error {
		now := measureResourceUsage(t)
		if now.goroutines > u.goroutines+10 || now.files > u.files+24 || now.heap > u.heap+slack {
			return fmt.Errorf("usage grew from %+v to %+v", u, now)
		}
		return nil
	})
}

// testServer is an in-process server on loopback sockets.
type testServer struct {
	server     *server.Server
	url, token string
	operators  *http.Transport
}

func newTestServer(t *testing.T) *testServer {
	t.Helper()
	testenv.SkipIfShort(t)
	agents, operators := loopback(t), loopback(t)
	s, err := server.New(t.Context(), server.Config{
		NoResolveImages: true,
		DataDir:         filepath.Join(t.TempDir(), "server"),
		AgentURL:        "https://" + agents.Addr().String(),
		Log:             slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	ts := &testServer{server: s, url: "http://" + operators.Addr().String(), operators: &http.Transport{}}
	if ts.token, err = s.FirstToken(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx, server.Listeners{Agents: agents, Operators: operators}) }()
	t.Cleanup(func() {
		ts.operators.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil && !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Server.Run() = %v", err)
		}
	})
	return ts
}

func loopback(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func (s *testServer) operator() *client.Client {
	return client.New(s.url, s.operators, http.Header{"Authorization": {"Bearer " + s.token}})
}

// revoke revokes a node and verifies that its open stream closes.
func (s *testServer) revoke(t *testing.T, cfg agent.Config) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: agentconn.TLSConfig(t, cfg.StateDir), IdleConnTimeout: time.Second}
	events, closeStream := agentconn.ReadStream(t, transport, agentconn.ReadIdentity(t, cfg.StateDir).Server)
	defer closeStream()
	<-events
	status, err := agent.ReadStatus(cfg)
	if err == nil {
		_, err = client.Call(t.Context(), s.operator(), api.RevokeNode, api.RevokeNodeRequest{Node: status.NodeID})
	}
	if err != nil {
		t.Fatal(err)
	}
	for data := range events {
		t.Errorf("unexpected stream data after revocation: %s", data)
	}
}

// join joins a node. If wrap is not nil, it wraps the agent's transport.
func (s *testServer) join(t *testing.T, wrap func(http.RoundTripper) http.RoundTripper) agent.Config {
	t.Helper()
	token, err := client.Call(t.Context(), s.operator(), api.CreateJoinToken, api.CreateJoinTokenRequest{
		AllowMachineReuse: true, AutoApprove: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := agent.Config{
		StateDir: filepath.Join(t.TempDir(), "state"), Docker: "unix://" + filepath.Join(t.TempDir(), "no-engine.sock"),
		Log: slog.New(slog.DiscardHandler), WrapTransport: wrap,
	}
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// Opening and closing 200 streams over HTTP/1.1 and HTTP/2 leaks nothing.
func TestStreamsDoNotLeak(t *testing.T) {
	testenv.SkipUnlessFull(t)
	ts := newTestServer(t)
	cfg := ts.join(t, nil)
	cycle := func(http2 bool) {
		transport := &http.Transport{
			TLSClientConfig:   agentconn.TLSConfig(t, cfg.StateDir),
			ForceAttemptHTTP2: http2,
			IdleConnTimeout:   time.Second,
		}
		events, closeStream := agentconn.ReadStream(t, transport, agentconn.ReadIdentity(t, cfg.StateDir).Server)
		if first := <-events; !strings.Contains(first, "commands") {
			t.Fatalf("first event = %q, want cursors", first)
		}
		closeStream()
	}
	for range 10 {
		cycle(false)
		cycle(true)
	}
	before := measureResourceUsage(t)
	for range 100 {
		cycle(false)
		cycle(true)
	}
	before.expectNoLeak(t, 2<<20)
}

// Neither side leaks when 100 nodes join, sometimes run an agent, and then
// leave or are revoked.
func TestJoinAndLeaveDoNotLeak(t *testing.T) {
	testenv.SkipUnlessFull(t)
	ts := newTestServer(t)
	cycle := func(i int) {
		heartbeats := make(chan struct{}, 100)
		cfg := ts.join(t, func(next http.RoundTripper) http.RoundTripper { return heartbeatNotifier{next, heartbeats} })
		switch i % 4 {
		case 0:
			runUntilHeartbeat(t, cfg, heartbeats)
		case 1:
			ts.revoke(t, cfg)
			return
		}
		if _, err := agent.Leave(t.Context(), cfg, false); err != nil {
			t.Error(err)
		}
	}
	for i := range 8 {
		cycle(i)
	}
	before := measureResourceUsage(t)
	for i := range 100 {
		cycle(i)
	}
	before.expectNoLeak(t, 12<<20) // timers retain about 80 KiB per closed HTTP/2 connection for 30s
}

// runUntilHeartbeat runs an agent until its first heartbeat completes.
func runUntilHeartbeat(t *testing.T, cfg agent.Config, heartbeats <-chan struct{}) {
	t.Helper()
	a, err := agent.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	select {
	case <-heartbeats:
	case <-time.After(wait.Timeout):
		t.Error("timed out waiting for a heartbeat")
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// heartbeatNotifier is a transport that signals each completed heartbeat.
type heartbeatNotifier struct {
	next       http.RoundTripper
	heartbeats chan struct{}
}

func (n heartbeatNotifier) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := n.next.RoundTrip(r)
	if err == nil && r.URL.Path == api.Heartbeat.Path {
		n.heartbeats <- struct{}{}
	}
	return resp, err
}
