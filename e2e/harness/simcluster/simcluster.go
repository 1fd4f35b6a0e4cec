// Package e2e runs the real server and the real agent: in one process under
// fake time, and as the built programs.
package simcluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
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
)

// Cluster is one server in a bubble, and the way to it. What is set before start
// holds from the next start on.
type Cluster struct {
	T           *testing.T
	DataDir     string
	Protocol    api.ProtocolRange
	Intervals   server.Intervals // what is left out is that of a server in service
	ClockOffset atomic.Int64     // how much the wall clocks are ahead of the timers, after suspends
	Log         *slog.Logger
	Contract    *contract.Contract // what all traffic is held to
	Docker      *fakedocker.Engine // of every machine; nil for none

	mu        sync.Mutex
	agents    *memnet.Net
	operators *memnet.Net
	Server    *server.Server
	stop      func()
	Token     string
}

func New(t *testing.T) *Cluster {
	sc := &Cluster{
		T: t, DataDir: filepath.Join(t.TempDir(), "server"), Log: slog.New(slog.DiscardHandler), Contract: contract.New(t),
	}
	t.Cleanup(func() { sc.StopServer() })
	return sc
}

// Run runs a test in a bubble, with a server that is up.
func Run(t *testing.T, test func(*testing.T, *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sc := New(t)
		sc.StartServer()
		test(t, sc)
	})
}

// StartServer starts the server.
func (sc *Cluster) StartServer() {
	sc.T.Helper()
	s, err := server.New(sc.T.Context(), server.Config{
		DataDir: sc.DataDir, AgentURL: "https://server", Protocol: sc.Protocol, Log: sc.Log,
		Clock: sc.Now, Intervals: sc.Intervals,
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
			sc.T.Errorf("the server ended with %v", err)
		}
	}
}

// Now is the time on the wall.
func (sc *Cluster) Now() time.Time {
	return time.Now().Add(time.Duration(sc.ClockOffset.Load()))
}

// StopServer stops the server. What dials it meanwhile is refused.
func (sc *Cluster) StopServer() {
	sc.mu.Lock()
	stop := sc.stop
	sc.stop = nil
	sc.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (sc *Cluster) DialFromAgent(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return sc.Docker.Dial(ctx)
	}
	sc.mu.Lock()
	n := sc.agents
	sc.mu.Unlock()
	return n.Dial(ctx, network, address)
}

// operator calls the operator surface; each call has its own connection.
func Call[Req, Res any](sc *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	tr := &http.Transport{DialContext: sc.DialOperatorAPI}
	defer tr.CloseIdleConnections()
	header := http.Header{"Authorization": {"Bearer " + sc.Token}}
	return client.Call(sc.T.Context(), client.New("http://server", sc.Contract.Wrap(tr), header), e, req)
}

func Must[Req, Res any](sc *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	sc.T.Helper()
	res, err := Call(sc, e, req)
	if err != nil {
		sc.T.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

func (sc *Cluster) Node(name string) api.Node {
	sc.T.Helper()
	return Must(sc, api.GetNode, api.NodeRequest{Node: name})
}

func (sc *Cluster) Events(subject string) (kinds []string) {
	sc.T.Helper()
	for _, e := range Must(sc, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}, Subject: subject}).Items {
		kinds = append(kinds, e.Kind)
	}
	return kinds
}

// Agent is one agent in the bubble.
type Agent struct {
	cfg  agent.Config
	Stop func() error // ends it and returns what Run did
	Done chan struct{}
}

// Join makes a node of a state folder.
func (sc *Cluster) Join(name string, cfg agent.Config) (agent.Config, agent.JoinResult) {
	sc.T.Helper()
	return sc.JoinWithToken(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true, AutoApprove: true}, cfg)
}

// JoinWithToken is join with another kind of token.
func (sc *Cluster) JoinWithToken(req api.CreateJoinTokenRequest, cfg agent.Config) (agent.Config, agent.JoinResult) {
	sc.T.Helper()
	token := Must(sc, api.CreateJoinToken, req)
	if cfg.StateDir == "" {
		cfg.StateDir = filepath.Join(sc.T.TempDir(), "agent")
	}
	cfg.Dial, cfg.WrapTransport, cfg.Log = sc.DialFromAgent, sc.Contract.Wrap, sc.Log
	cfg.DisableLocalAPI = true // whoever waits at a real socket stops the bubble's time
	joined, err := agent.Join(sc.T.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		sc.T.Fatalf("join %s: %v", req.Name, err)
	}
	return cfg, joined
}

// StartAgent starts the agent of a node that has joined.
func (sc *Cluster) StartAgent(cfg agent.Config) *Agent {
	sc.T.Helper()
	a, err := agent.New(cfg)
	if err != nil {
		sc.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Agent{cfg: cfg, Done: make(chan struct{})}
	var result error
	go func() {
		defer close(p.Done)
		result = a.Run(ctx)
	}()
	p.Stop = func() error {
		cancel()
		<-p.Done
		return result
	}
	sc.T.Cleanup(func() { p.Stop() })
	return p
}

// DialOperatorAPI connects to the server's operator listener.
func (sc *Cluster) DialOperatorAPI(ctx context.Context, network, address string) (net.Conn, error) {
	sc.mu.Lock()
	n := sc.operators
	sc.mu.Unlock()
	return n.Dial(ctx, network, address)
}
