// Package simcluster runs a test fleet, with the real server and agents, in one
// process, on an in-memory network inside a testing/synctest bubble. Despite its
// name, it is unrelated to Kubernetes clusters.
package simcluster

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

// Cluster is a simulated server that agents can join. Changes to the server's
// settings take effect at the next [Cluster.StartServer].
type Cluster struct {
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

// New returns a cluster whose server is not started. It must be called inside a
// synctest bubble.
func New(t *testing.T) *Cluster {
	sc := &Cluster{
		T:        t,
		DataDir:  filepath.Join(t.TempDir(), "server"),
		Log:      slog.New(slog.DiscardHandler),
		Contract: contract.New(t),
	}
	t.Cleanup(func() { sc.StopServer() })
	return sc
}

// Run runs test in a new synctest bubble with a started server.
func Run(t *testing.T, test func(*testing.T, *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sc := New(t)
		sc.StartServer()
		test(t, sc)
	})
}

// StartServer starts the server on DataDir.
func (sc *Cluster) StartServer() {
	sc.T.Helper()
	if _, err := os.Stat(sc.DataDir); errors.Is(err, fs.ErrNotExist) {
		sqlitetest.CreateDataDir(sc.T, sc.DataDir)
	}
	s, err := server.New(sc.T.Context(), server.Config{
		NoResolveImages: true,
		DataDir:         sc.DataDir, AgentURL: "https://server", Protocol: sc.Protocol, Log: sc.Log,
		Clock: sc.Now, Intervals: sc.Intervals, NotifyTransport: sc.Notify,
	})
	if err != nil {
		sc.T.Fatal(err)
	}
	if token, err := s.FirstToken(sc.T.Context()); err != nil {
		sc.T.Fatal(err)
	} else if token != "" {
		sc.Token = token
	}
	agents, operators := memnet.New(), memnet.New()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx, server.Listeners{Agents: agents, Operators: operators}) }()
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.Server, sc.agents, sc.operators = s, agents, operators
	sc.stop = func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, net.ErrClosed) {
			sc.T.Errorf("Server.Run() = %v", err)
		}
	}
}

// Now returns the simulated wall-clock time, including ClockOffset.
func (sc *Cluster) Now() time.Time {
	return time.Now().Add(time.Duration(sc.ClockOffset.Load()))
}

// StopServer shuts the server down. Dials fail until it is started again.
func (sc *Cluster) StopServer() {
	sc.mu.Lock()
	stop := sc.stop
	sc.stop = nil
	sc.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// DialFromAgent is an agent's dialer. It connects Unix sockets to the fake
// Docker daemon, container addresses to its containers, and everything else to
// the server's agent listener.
func (sc *Cluster) DialFromAgent(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return sc.Docker.Dial(ctx)
	}
	if fakedocker.IsContainerAddress(address) {
		return sc.Docker.DialContainer(address)
	}
	sc.mu.Lock()
	n := sc.agents
	sc.mu.Unlock()
	return n.Dial(ctx, network, address)
}

// Call sends an operator API request on a new connection.
func Call[Req, Res any](sc *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	tr := &http.Transport{DialContext: sc.DialOperatorAPI}
	defer tr.CloseIdleConnections()
	header := http.Header{"Authorization": {"Bearer " + sc.Token}}
	return client.Call(sc.T.Context(), client.New("http://server", sc.Contract.Wrap(tr), header), e, req)
}

// Must is like [Call] but fails the test on error.
func Must[Req, Res any](sc *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	sc.T.Helper()
	res, err := Call(sc, e, req)
	if err != nil {
		sc.T.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Node returns the node with the given name or ID.
func (sc *Cluster) Node(name string) api.Node {
	sc.T.Helper()
	return Must(sc, api.GetNode, api.NodeRequest{Node: name})
}

// Events returns the kinds of all events about subject, or about any subject if it
// is empty.
func (sc *Cluster) Events(subject string) (kinds []string) {
	sc.T.Helper()
	req := api.ListEventsRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}, Subject: subject}
	for {
		page := Must(sc, api.ListEvents, req)
		for _, e := range page.Items {
			kinds = append(kinds, e.Kind)
		}
		if req.After = page.Next; req.After == "" {
			return kinds
		}
	}
}

// Agent is an agent started by [Cluster.StartAgent].
type Agent struct {
	Stop func() error  // stops the agent and returns the result of Run
	Done chan struct{} // closed when Run returns
}

// Join joins and approves a node. It returns a copy of cfg that is ready to
// pass to [Cluster.StartAgent].
func (sc *Cluster) Join(name string, cfg agent.Config) (agent.Config, agent.JoinResult) {
	sc.T.Helper()
	return sc.JoinWithToken(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true, AutoApprove: true}, cfg)
}

// JoinWithToken is like [Cluster.Join] but creates the join token from req.
func (sc *Cluster) JoinWithToken(req api.CreateJoinTokenRequest, cfg agent.Config) (agent.Config, agent.JoinResult) {
	sc.T.Helper()
	token := Must(sc, api.CreateJoinToken, req)
	if cfg.StateDir == "" {
		cfg.StateDir = filepath.Join(sc.T.TempDir(), "agent")
	}
	cfg.Dial, cfg.WrapTransport, cfg.Log = sc.DialFromAgent, sc.Contract.Wrap, sc.Log
	cfg.JitterSeed = cmp.Or(cfg.JitterSeed, JitterSeed(fmt.Sprint("node-", sc.joins.Add(1))))
	cfg.DisableLocalAPI = true // blocking on a real socket would stop the fake clock
	joined, err := agent.Join(sc.T.Context(), cfg, agent.JoinOptions{
		URL: token.URL, Token: token.Token, Pin: token.CASHA256,
	})
	if err != nil {
		sc.T.Fatalf("join %s: %v", req.Name, err)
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
func (sc *Cluster) StartAgent(cfg agent.Config) *Agent {
	sc.T.Helper()
	cfg.JitterSeed = cmp.Or(cfg.JitterSeed, JitterSeed(sc.T.Name()))
	a, err := agent.New(cfg)
	if err != nil {
		sc.T.Fatal(err)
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
	sc.T.Cleanup(func() { running.Stop() })
	return running
}

// DialOperatorAPI connects to the server's operator listener.
func (sc *Cluster) DialOperatorAPI(ctx context.Context, network, address string) (net.Conn, error) {
	sc.mu.Lock()
	n := sc.operators
	sc.mu.Unlock()
	return n.Dial(ctx, network, address)
}
