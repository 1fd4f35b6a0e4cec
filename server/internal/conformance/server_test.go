package conformance

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server"
)

// patience is for a busy machine: no rule that holds waits for it.
const patience = 2 * time.Minute

// target runs a server on loopback until the test ends.
func target(t *testing.T, before func(http.Handler) http.Handler) Target {
	t.Helper()
	s, err := server.New(t.Context(), server.Config{DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), AgentMiddleware: before})
	if err != nil {
		t.Fatal(err)
	}
	token, err := s.FirstToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	on := server.Listeners{Agents: listen(t), Operators: listen(t)}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx, on) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("the server ended with %v", err)
		}
	})
	operator := client.New("http://"+on.Operators.Addr().String(), new(http.Transport), http.Header{"Authorization": {"Bearer " + token}})
	t.Cleanup(operator.HTTP.CloseIdleConnections)
	return Target{URL: "https://" + on.Agents.Addr().String(), Operator: operator}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Our server does all that it should, and keeps nothing of what was made for it.
func TestServer(t *testing.T) {
	t.Parallel()
	to, rules := target(t, nil), 0
	err := Server(t.Context(), to, Options{Profile: Full, Timeout: patience, Report: func(f Result) {
		rules++
		if f.Outcome != OK {
			t.Errorf("%s %s: %s: %s", f.Section, f.Rule, f.Outcome, f.Detail)
		}
	}})
	if err != nil || rules != len(serverRules) {
		t.Errorf("%d of %d rules, %v", rules, len(serverRules), err)
	}
	cleared(t, to)
}

// cleared wants no node to be left behind.
func cleared(t *testing.T, to Target) {
	t.Helper()
	nodes, err := client.Call(t.Context(), to.Operator, api.ListNodes, api.ListNodesRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}})
	for _, n := range nodes.Items {
		if n.Status != api.StatusRevoked && n.Status != api.StatusLeft {
			t.Errorf("%s is left behind, %s", n.Name, n.Status)
		}
	}
	if err != nil || len(nodes.Items) == 0 {
		t.Errorf("%d nodes, %v", len(nodes.Items), err)
	}
}

// Whoever interrupts leaves nothing behind either.
func TestServerInterrupted(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	to := target(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == api.FetchCommands.Path { // there is a node, and a command for it
				interrupt()
			}
			next.ServeHTTP(w, r)
		})
	})
	err := Server(ctx, to, Options{Profile: Core, Sections: []string{"6.4"}, Timeout: patience, Report: func(f Result) {
		t.Errorf("nothing can be said of %s %s: %s", f.Section, f.Rule, f.Outcome)
	}})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	cleared(t, to)
}
