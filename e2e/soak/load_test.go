package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

const (
	agentCount = 50 // agents that work side by side
	rounds     = 5  // of each
)

// Many agents at once cost time, and nothing else: each request is answered
// with what it asked for, and each command ends. It has the machine for itself.
func TestConcurrentAgents(t *testing.T) {
	c := suite.NewCluster(t)
	c.Start("")
	l := &loadTest{t: t, cluster: c, responses: map[string]int{}}
	l.operator = client.New(c.URL, l.countResponses(&http.Transport{MaxIdleConnsPerHost: agentCount}), http.Header{"Authorization": {"Bearer " + c.Token}})
	var wg sync.WaitGroup
	for range agentCount {
		wg.Go(func() {
			if err := l.runAgent(t.Context()); err != nil {
				l.fail(err)
			}
		})
	}
	wg.Wait()
	l.report()
	for state, n := range cluster.Must(c, api.GetStatus, api.StatusRequest{}).Commands {
		if n != 0 {
			t.Errorf("%d commands are left over, %s", n, state)
		}
	}
	for line := range strings.Lines(c.Logs()) {
		for _, bad := range []string{"database is locked", "level=ERROR", "panic", "DATA RACE"} {
			if strings.Contains(line, bad) {
				t.Errorf("in the server's log: %s", line)
			}
		}
	}
}

// loadTest is what a crowd does to a server, and what came back.
type loadTest struct {
	t        *testing.T
	cluster  *cluster.Cluster
	operator *client.Client

	mu        sync.Mutex
	responses map[string]int // answers, by call and status
	errs      []error
}

// runAgent joins, and then does what an agent does, without a pause: it beats, asks
// what is new, and carries out what an operator sends. Meanwhile another machine joins.
func (l *loadTest) runAgent(ctx context.Context) error {
	p, err := l.join(ctx)
	if err != nil {
		return err
	}
	defer p.Close()
	for n := range int64(rounds) {
		heartbeat := api.HeartbeatRequest{CPUCores: 1, MemBytes: 1 << 30, DiskBytes: 1 << 30, Seq: n + 1, Hello: &api.Hello{Hostname: "crowd"}}
		if _, err := cluster.PeerCall(ctx, p, api.Heartbeat, heartbeat); err != nil {
			return fmt.Errorf("heartbeat: %w", err)
		}
		if _, err := cluster.PeerCall(ctx, p, api.GetCursors, api.CursorsRequest{}); err != nil {
			return fmt.Errorf("cursors: %w", err)
		}
		if err := l.runCommand(ctx, p); err != nil {
			return err
		}
		if n == rounds/2 {
			other, err := l.join(ctx)
			if err != nil {
				return err
			}
			other.Close()
		}
	}
	return nil
}

func (l *loadTest) join(ctx context.Context) (*cluster.Peer, error) {
	token, err := client.Call(ctx, l.operator, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return nil, fmt.Errorf("make join token: %w", err)
	}
	return cluster.JoinPeer(ctx, token, l.countResponses)
}

// runCommand sends one to the agent, which takes it to its end.
func (l *loadTest) runCommand(ctx context.Context, p *cluster.Peer) error {
	_, err := client.Call(ctx, l.operator, api.SendCommand, api.SendCommandRequest{
		Node: p.ID, Kind: api.Stop.Name(), Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
	})
	if err != nil {
		return fmt.Errorf("send command: %w", err)
	}
	page, err := cluster.PeerCall(ctx, p, api.FetchCommands, api.CommandsRequest{})
	if err != nil || len(page.Commands) != 1 {
		return fmt.Errorf("fetched %d commands, want the one: %w", len(page.Commands), errors.Join(err, ctx.Err()))
	}
	var item api.CommandItem
	var c api.Command
	if err := errors.Join(json.Unmarshal(page.Commands[0], &item), json.Unmarshal([]byte(item.Data), &c)); err != nil {
		return fmt.Errorf("read command: %w", err)
	}
	if _, err := cluster.PeerCall(ctx, p, api.Ack, api.AckRequest{ID: c.ID}); err != nil {
		return fmt.Errorf("ack: %w", err)
	}
	if _, err := cluster.PeerCall(ctx, p, api.PostResult, api.ResultRequest{ID: c.ID, Result: api.Result{Status: api.OutcomeSucceeded}}); err != nil {
		return fmt.Errorf("result: %w", err)
	}
	return nil
}

func (l *loadTest) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errs = append(l.errs, err)
}

// countResponses counts what comes back on a way to the server.
func (l *loadTest) countResponses(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		resp, err := next.RoundTrip(r)
		l.mu.Lock()
		defer l.mu.Unlock()
		if err == nil {
			l.responses[fmt.Sprintf("%d %s %s", resp.StatusCode, r.Method, routeOf(r.URL.Path))]++
		}
		return resp, err
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

// RoundTrip makes a function a way to a server.
func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// routeOf is a path without what names one command.
func routeOf(path string) string {
	parts := strings.Split(path, "/")
	for i, part := range parts {
		if strings.HasPrefix(part, "cmd_") {
			parts[i] = "{id}"
		}
	}
	return strings.Join(parts, "/")
}

func (l *loadTest) report() {
	var lines []string
	for what, n := range l.responses {
		lines = append(lines, fmt.Sprintf("%s: %d", what, n))
		if !strings.HasPrefix(what, "2") {
			l.t.Errorf("%d answers were %s", n, what)
		}
	}
	slices.Sort(lines)
	l.t.Logf("what came back:\n%s", strings.Join(lines, "\n"))
	for i, err := range l.errs {
		if i == 5 {
			l.t.Errorf("and %d more", len(l.errs)-i)
			break
		}
		l.t.Error(err)
	}
}

// Whoever hangs up loses nothing of anybody else's: what was confirmed is
// there, whoever shared its transaction.
func TestCanceledRequestsDoNotLoseOtherWrites(t *testing.T) {
	t.Parallel()
	c := suite.NewCluster(t)
	c.Start("")
	l := &loadTest{t: t, cluster: c, responses: map[string]int{}}
	l.operator = client.New(c.URL, l.countResponses(&http.Transport{MaxIdleConnsPerHost: 16}), http.Header{"Authorization": {"Bearer " + c.Token}})
	var mu sync.Mutex
	committed := map[string]bool{}
	var wg sync.WaitGroup
	for caller := range 16 {
		wg.Go(func() {
			for n := range 40 {
				timeout := time.Minute
				if caller%2 == 1 {
					timeout = time.Duration(n%8) * time.Millisecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				token, err := client.Call(ctx, l.operator, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
				cancel()
				mu.Lock()
				if err == nil {
					committed[token.ID] = true
				} else if caller%2 == 0 {
					t.Errorf("a patient caller: %v", err)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	l.report()
	found := cluster.JoinTokenIDs(c)
	for id := range committed {
		if !found[id] {
			t.Errorf("token %s was confirmed and is not there", id)
		}
	}
	t.Logf("%d confirmed, %d there", len(committed), len(found))
}
