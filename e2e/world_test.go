// Package e2e runs the real server and the real agent: in one process under
// fake time, and as the built programs.
package e2e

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
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server"
)

// world is one server in a bubble, and the way to it. What is set before start
// holds from the next start on.
type world struct {
	t        *testing.T
	data     string
	protocol api.ProtocolRange
	pace     server.Intervals // what is left out is that of a server in service
	slept    atomic.Int64     // how much the wall clocks are ahead of the timers, after suspends
	log      *slog.Logger
	contract *contract.Contract // what all traffic is held to
	docker   *dockerEngine      // of every machine; nil for none

	mu        sync.Mutex
	agents    *memnet.Net
	operators *memnet.Net
	server    *server.Server
	stop      func()
	token     string
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, data: filepath.Join(t.TempDir(), "server"), log: slog.New(slog.DiscardHandler), contract: contract.New(t),
	}
	t.Cleanup(func() { w.down() })
	return w
}

// inWorld runs a test in a bubble, with a server that is up.
func inWorld(t *testing.T, test func(*testing.T, *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.up()
		test(t, w)
	})
}

// up starts the server.
func (w *world) up() {
	w.t.Helper()
	s, err := server.New(w.t.Context(), server.Config{
		DataDir: w.data, AgentURL: "https://server", Protocol: w.protocol, Log: w.log,
		Clock: w.now, Intervals: w.pace,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	if token, err := s.FirstToken(w.t.Context()); err != nil {
		w.t.Fatal(err)
	} else if token != "" {
		w.token = token
	}
	agents, operators := memnet.New(), memnet.New()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx, server.Listeners{Agents: agents, Operators: operators}) }()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.server, w.agents, w.operators = s, agents, operators
	w.stop = func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, net.ErrClosed) {
			w.t.Errorf("the server ended with %v", err)
		}
	}
}

// now is the time on the wall.
func (w *world) now() time.Time { return time.Now().Add(time.Duration(w.slept.Load())) }

// down stops the server. What dials it meanwhile is refused.
func (w *world) down() {
	w.mu.Lock()
	stop := w.stop
	w.stop = nil
	w.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (w *world) dialAgents(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return w.docker.dial(ctx)
	}
	w.mu.Lock()
	n := w.agents
	w.mu.Unlock()
	return n.Dial(ctx, network, address)
}

// operator calls the operator surface; each call has its own connection.
func operate[Req, Res any](w *world, e api.Endpoint[Req, Res], req Req) (Res, error) {
	w.mu.Lock()
	n := w.operators
	w.mu.Unlock()
	tr := &http.Transport{DialContext: n.Dial}
	defer tr.CloseIdleConnections()
	header := http.Header{"Authorization": {"Bearer " + w.token}}
	return client.Call(w.t.Context(), client.New("http://server", w.contract.Wrap(tr), header), e, req)
}

func must[Req, Res any](w *world, e api.Endpoint[Req, Res], req Req) Res {
	w.t.Helper()
	res, err := operate(w, e, req)
	if err != nil {
		w.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

func (w *world) node(name string) api.Node {
	w.t.Helper()
	return must(w, api.GetNode, api.NodeRequest{Node: name})
}

func (w *world) events(subject string) (kinds []string) {
	w.t.Helper()
	for _, e := range must(w, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}, Subject: subject}).Items {
		kinds = append(kinds, e.Kind)
	}
	return kinds
}

// program is one agent in the bubble.
type program struct {
	cfg  agent.Config
	stop func() error // ends it and returns what Run did
	done chan struct{}
}

// join makes a node of a state folder.
func (w *world) join(name string, cfg agent.Config) (agent.Config, agent.JoinResult) {
	w.t.Helper()
	return w.joinBy(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true, AutoApprove: true}, cfg)
}

// joinBy is join with another kind of token.
func (w *world) joinBy(req api.CreateJoinTokenRequest, cfg agent.Config) (agent.Config, agent.JoinResult) {
	w.t.Helper()
	token := must(w, api.CreateJoinToken, req)
	if cfg.StateDir == "" {
		cfg.StateDir = filepath.Join(w.t.TempDir(), "agent")
	}
	cfg.Dial, cfg.WrapTransport, cfg.Log = w.dialAgents, w.contract.Wrap, w.log
	cfg.DisableLocalAPI = true // whoever waits at a real socket stops the bubble's time
	joined, err := agent.Join(w.t.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		w.t.Fatalf("join %s: %v", req.Name, err)
	}
	return cfg, joined
}

// run starts the agent of a node that has joined.
func (w *world) run(cfg agent.Config) *program {
	w.t.Helper()
	a, err := agent.New(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &program{cfg: cfg, done: make(chan struct{})}
	var result error
	go func() {
		defer close(p.done)
		result = a.Run(ctx)
	}()
	p.stop = func() error {
		cancel()
		<-p.done
		return result
	}
	w.t.Cleanup(func() { p.stop() })
	return p
}
