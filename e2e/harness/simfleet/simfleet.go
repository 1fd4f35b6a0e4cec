// Package simfleet runs a test fleet, with the real server and agents, in one
// process, on an in-memory network inside a testing/synctest bubble.
package simfleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/contract"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/sqlitetest"
)

// Fleet is a simulated server that agents can join. Changes to the server's
// settings take effect at the next [Fleet.StartServer].
type Fleet struct {
	T           *testing.T
	DataDir     string
	Protocol    api.ProtocolRange
	Intervals   server.Intervals // zero fields use the production defaults
	ClockOffset atomic.Int64     // nanoseconds added to the wall clock; timers are unaffected
	Log         *slog.Logger
	Contract    *contract.Contract // validates all traffic; may be nil
	Docker      *fakedocker.Engine // shared by all agents; nil if Docker is not installed
	Notify      http.RoundTripper  // sends alert notifications

	joins atomic.Int64 // gives each node its own jitter seed

	mu        sync.Mutex
	agents    *memnet.Net
	operators *memnet.Net
	Server    *server.Server
	stop      func()
	Token     string
}

// New returns a fleet whose server is not started. It must be called inside a
// synctest bubble.
func New(t *testing.T) *Fleet {
	f := &Fleet{
		T:        t,
		DataDir:  filepath.Join(t.TempDir(), "server"),
		Log:      slog.New(slog.DiscardHandler),
		Contract: contract.New(t),
	}
	t.Cleanup(func() { f.StopServer() })
	return f
}

// Run runs test in a new synctest bubble with a started server.
func Run(t *testing.T, test func(*testing.T, *Fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := New(t)
		f.StartServer()
		test(t, f)
	})
}

// StartServer starts the server on DataDir.
func (f *Fleet) StartServer() {
	f.T.Helper()
	if _, err := os.Stat(f.DataDir); errors.Is(err, fs.ErrNotExist) {
		sqlitetest.CreateDataDir(f.T, f.DataDir)
	}
	s, err := server.New(f.T.Context(), server.Config{
		NoResolveImages: true,
		DataDir:         f.DataDir, AgentURL: "https://server", Protocol: f.Protocol, Log: f.Log,
		Clock: f.Now, Intervals: f.Intervals, NotifyTransport: f.Notify,
	})
	if err != nil {
		f.T.Fatal(err)
	}
	if token, err := s.FirstToken(f.T.Context()); err != nil {
		f.T.Fatal(err)
	} else if token != "" {
		f.Token = token
	}
	agents, operators := memnet.New(), memnet.New()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx, server.Listeners{Agents: agents, Operators: operators}) }()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Server, f.agents, f.operators = s, agents, operators
	f.stop = func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, net.ErrClosed) {
			f.T.Errorf("Server.Run() = %v", err)
		}
	}
}

// Now returns the simulated wall-clock time, including ClockOffset.
func (f *Fleet) Now() time.Time {
	return time.Now().Add(time.Duration(f.ClockOffset.Load()))
}

// StopServer shuts the server down. Dials fail until it is started again.
func (f *Fleet) StopServer() {
	f.mu.Lock()
	stop := f.stop
	f.stop = nil
	f.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// DialFromAgent is an agent's dialer. It connects Unix sockets to the fake
// Docker daemon, container addresses to its containers, and everything else to
// the server's agent listener.
func (f *Fleet) DialFromAgent(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return f.Docker.Dial(ctx)
	}
	if fakedocker.IsContainerAddress(address) {
		return f.Docker.DialContainer(address)
	}
	f.mu.Lock()
	n := f.agents
	f.mu.Unlock()
	return n.Dial(ctx, network, address)
}

// Call sends an operator API request on a new connection.
func Call[Req, Res any](f *Fleet, e api.Endpoint[Req, Res], req Req) (Res, error) {
	tr := &http.Transport{DialContext: f.DialOperatorAPI}
	defer tr.CloseIdleConnections()
	header := http.Header{"Authorization": {"Bearer " + f.Token}}
	return client.Call(f.T.Context(), client.New("http://server", f.Contract.Wrap(tr), header), e, req)
}

// Must is like [Call] but fails the test on error.
func Must[Req, Res any](f *Fleet, e api.Endpoint[Req, Res], req Req) Res {
	f.T.Helper()
	res, err := Call(f, e, req)
	if err != nil {
		f.T.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Node returns the node with the given name or ID.
func (f *Fleet) Node(name string) api.Node {
	f.T.Helper()
	return Must(f, api.GetNode, api.NodeRequest{Node: name})
}

// Events returns the kinds of all events about subject, or about any subject if it
// is empty.
func (f *Fleet) Events(subject string) (kinds []string) {
	f.T.Helper()
	req := api.ListEventsRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}, Subject: subject}
	for {
		page := Must(f, api.ListEvents, req)
		for _, e := range page.Items {
			kinds = append(kinds, e.Kind)
		}
		if req.After = page.Next; req.After == "" {
			return kinds
		}
	}
}

// Agent is an agent started by [Fleet.StartAgent].
type Agent struct {
	Stop func() error  // stops the agent and returns the result of Run
	Done chan struct{} // closed when Run returns
}

// Join joins and approves a node. It returns a copy of cfg that is ready to
// pass to [Fleet.StartAgent].
func (f *Fleet) Join(name string, cfg agent.Config) (agent.Config, agent.JoinResult) {
	f.T.Helper()
	return f.JoinWithToken(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true, AutoApprove: true}, cfg)
}

// JoinWithToken is like [Fleet.Join] but creates the join token from req.
func (f *Fleet) JoinWithToken(req api.CreateJoinTokenRequest, cfg agent.Config) (agent.Config, agent.JoinResult) {
	f.T.Helper()
	token := Must(f, api.CreateJoinToken, req)
	if cfg.StateDir == "" {
		cfg.StateDir = filepath.Join(f.T.TempDir(), "agent")
	}
	cfg.Dial, cfg.WrapTransport, cfg.Log = f.DialFromAgent, f.Contract.Wrap, f.Log
	cfg.JitterSeed = cmp.Or(cfg.JitterSeed, JitterSeed(fmt.Sprint("node-", f.joins.Add(1))))
	cfg.DisableLocalAPI = true // blocking on a real socket would stop the fake clock
	joined, err := agent.Join(f.T.Context(), cfg, agent.JoinOptions{
		URL: token.URL, Token: token.Token, Pin: token.CASHA256,
	})
	if err != nil {
		f.T.Fatalf("join %s: %v", req.Name, err)
	}
	return cfg, joined
}

// JitterSeed returns a fixed jitter seed for the named agent. It is fixed in soak
// runs too, so that a failing scenario can be replayed.
func JitterSeed(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// StartAgent runs the agent of a joined node until it is stopped or the test
// ends.
func (f *Fleet) StartAgent(cfg agent.Config) *Agent {
	f.T.Helper()
	cfg.JitterSeed = cmp.Or(cfg.JitterSeed, JitterSeed(f.T.Name()))
	a, err := agent.New(cfg)
	if err != nil {
		f.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	running := &Agent{Done: make(chan struct{})}
	var result error
	go func() {
		defer close(running.Done)
		result = a.Run(ctx)
	}()
	running.Stop = func() error {
		cancel()
		<-running.Done
		return result
	}
	f.T.Cleanup(func() { running.Stop() })
	return running
}

// DialOperatorAPI connects to the server's operator listener.
func (f *Fleet) DialOperatorAPI(ctx context.Context, network, address string) (net.Conn, error) {
	f.mu.Lock()
	n := f.operators
	f.mu.Unlock()
	return n.Dial(ctx, network, address)
}
