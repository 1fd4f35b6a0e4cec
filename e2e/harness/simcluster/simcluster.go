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
	w := &Cluster{
		T: t, DataDir: filepath.Join(t.TempDir(), "server"), Log: slog.New(slog.DiscardHandler), Contract: contract.New(t),
	}
	t.Cleanup(func() { w.StopServer() })
	return w
}

// Run runs a test in a bubble, with a server that is up.
func Run(t *testing.T, test func(*testing.T, *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := New(t)
		w.StartServer()
		test(t, w)
	})
}

// StartServer starts the server.
func (w *Cluster) StartServer() {
	w.T.Helper()
	s, err := server.New(w.T.Context(), server.Config{
		DataDir: w.DataDir, AgentURL: "https://server", Protocol: w.Protocol, Log: w.Log,
		Clock: w.Now, Intervals: w.Intervals,
	})
	if err != nil {
		w.T.Fatal(err)
	}
	if token, err := s.FirstToken(w.T.Context()); err != nil {
		w.T.Fatal(err)
	} else if token != "" {
		w.Token = token
	}
	agents, operators := memnet.New(), memnet.New()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx, server.Listeners{Agents: agents, Operators: operators}) }()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Server, w.agents, w.operators = s, agents, operators
	w.stop = func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, net.ErrClosed) {
			w.T.Errorf("the server ended with %v", err)
		}
	}
}

// Now is the time on the wall.
func (w *Cluster) Now() time.Time {
	return time.Now().Add(time.Duration(w.ClockOffset.Load()))
}

// StopServer stops the server. What dials it meanwhile is refused.
func (w *Cluster) StopServer() {
	w.mu.Lock()
	stop := w.stop
	w.stop = nil
	w.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (w *Cluster) DialFromAgent(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return w.Docker.Dial(ctx)
	}
	w.mu.Lock()
	n := w.agents
	w.mu.Unlock()
	return n.Dial(ctx, network, address)
}

// operator calls the operator surface; each call has its own connection.
func Call[Req, Res any](w *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	tr := &http.Transport{DialContext: w.DialOperatorAPI}
	defer tr.CloseIdleConnections()
	header := http.Header{"Authorization": {"Bearer " + w.Token}}
	return client.Call(w.T.Context(), client.New("http://server", w.Contract.Wrap(tr), header), e, req)
}

func Must[Req, Res any](w *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	w.T.Helper()
	res, err := Call(w, e, req)
	if err != nil {
		w.T.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

func (w *Cluster) Node(name string) api.Node {
	w.T.Helper()
	return Must(w, api.GetNode, api.NodeRequest{Node: name})
}

func (w *Cluster) Events(subject string) (kinds []string) {
	w.T.Helper()
	for _, e := range Must(w, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}, Subject: subject}).Items {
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
func (w *Cluster) Join(name string, cfg agent.Config) (agent.Config, agent.JoinResult) {
	w.T.Helper()
	return w.JoinWithToken(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true, AutoApprove: true}, cfg)
}

// JoinWithToken is join with another kind of token.
func (w *Cluster) JoinWithToken(req api.CreateJoinTokenRequest, cfg agent.Config) (agent.Config, agent.JoinResult) {
	w.T.Helper()
	token := Must(w, api.CreateJoinToken, req)
	if cfg.StateDir == "" {
		cfg.StateDir = filepath.Join(w.T.TempDir(), "agent")
	}
	cfg.Dial, cfg.WrapTransport, cfg.Log = w.DialFromAgent, w.Contract.Wrap, w.Log
	cfg.DisableLocalAPI = true // whoever waits at a real socket stops the bubble's time
	joined, err := agent.Join(w.T.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		w.T.Fatalf("join %s: %v", req.Name, err)
	}
	return cfg, joined
}

// StartAgent starts the agent of a node that has joined.
func (w *Cluster) StartAgent(cfg agent.Config) *Agent {
	w.T.Helper()
	a, err := agent.New(cfg)
	if err != nil {
		w.T.Fatal(err)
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
	w.T.Cleanup(func() { p.Stop() })
	return p
}

// DialOperatorAPI connects to the server's operator listener.
func (w *Cluster) DialOperatorAPI(ctx context.Context, network, address string) (net.Conn, error) {
	w.mu.Lock()
	n := w.operators
	w.mu.Unlock()
	return n.Dial(ctx, network, address)
}
