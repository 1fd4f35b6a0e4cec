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
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server"
)

// ruleTimeout is generous to allow for a loaded machine. Passing rules do not
// wait for it.
const ruleTimeout = 2 * time.Minute

// startServer runs a server on loopback for the duration of the test.
func startServer(t *testing.T, middleware func(http.Handler) http.Handler) Target {
	t.Helper()
	s, err := server.New(t.Context(), server.Config{
		NoResolveImages: true,
		DataDir:         t.TempDir(), Log: slog.New(slog.DiscardHandler), AgentMiddleware: middleware,
	})
	if err != nil {
		t.Fatal(err)
	}
	token, err := s.FirstToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	listeners := server.Listeners{Agents: listen(t), Operators: listen(t)}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, listeners) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Run() = %v", err)
		}
	})
	operator := client.New("http://"+listeners.Operators.Addr().String(),
		new(http.Transport), http.Header{"Authorization": {"Bearer " + token}})
	t.Cleanup(operator.HTTP.CloseIdleConnections)
	return Target{URL: "https://" + listeners.Agents.Addr().String(), Operator: operator}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// The server passes every rule, and the rules clean up after themselves.
func TestServerConforms(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	target, rules := startServer(t, nil), 0
	// One "Event stream" rule waits for a keepalive in real time.
	var sections []string // one entry per selected rule
	for _, r := range serverRules {
		if testenv.IsFull() || r.section != "Event stream" {
			sections = append(sections, r.section)
		}
	}
	err := Server(t.Context(), target,
		Options{Profile: Full, Sections: sections, Timeout: ruleTimeout, Report: func(r Result) {
			rules++
			if r.Outcome != OK {
				t.Errorf("%s %s: %s: %s", r.Section, r.Rule, r.Outcome, r.Detail)
			}
		}})
	if err != nil || rules != len(sections) {
		t.Errorf("Server() = %v after %d rules, want nil after %d", err, rules, len(sections))
	}
	checkCleanedUp(t, target)
}

// checkCleanedUp checks that every node has been revoked or has left the fleet.
func checkCleanedUp(t *testing.T, target Target) {
	t.Helper()
	nodes, err := client.Call(t.Context(), target.Operator, api.ListNodes, api.ListNodesRequest{
		PageRequest: api.PageRequest{Limit: api.MaxPage},
	})
	for _, n := range nodes.Items {
		if n.Status != api.StatusRevoked && n.Status != api.StatusLeft {
			t.Errorf("node %s is %s, want revoked or left", n.Name, n.Status)
		}
	}
	if err != nil || len(nodes.Items) == 0 {
		t.Errorf("ListNodes = %d nodes, %v; want at least one", len(nodes.Items), err)
	}
}

func TestInterruptedRunCleansUp(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	target := startServer(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == api.FetchCommands.Path { // a node and a command exist by now
				interrupt()
			}
			next.ServeHTTP(w, r)
		})
	})
	err := Server(ctx, target,
		Options{Profile: Core, Sections: []string{"Fetch"}, Timeout: ruleTimeout, Report: func(r Result) {
			t.Errorf("interrupted rule was reported: %s: %s: %s", r.Section, r.Rule, r.Outcome)
		}})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Server() = %v, want context.Canceled", err)
	}
	checkCleanedUp(t, target)
}
