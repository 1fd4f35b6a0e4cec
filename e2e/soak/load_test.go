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
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

const (
	agentCount = 50
	rounds     = 5 // commands per agent
)

// Under concurrent load every request succeeds and every command finishes. The
// test is not parallel, so that it does not compete for CPU.
func TestConcurrentAgents(t *testing.T) {
	testenv.SkipUnlessFull(t)
	fleet := suite.NewFleet(t)
	fleet.Start("")
	l := &loadTest{t: t, fleet: fleet, responses: map[string]int{}}
	l.operator = client.New(fleet.URL, l.countResponses(&http.Transport{MaxIdleConnsPerHost: agentCount}),
		http.Header{"Authorization": {"Bearer " + fleet.Token}})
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
	for state, n := range testfleet.Must(fleet, api.GetStatus, api.StatusRequest{}).Commands {
		if n != 0 {
			t.Errorf("%d commands are still %s", n, state)
		}
	}
	for line := range strings.Lines(fleet.Logs()) {
		for _, bad := range []string{"database is locked", "level=ERROR", "panic", "DATA RACE"} {
			if strings.Contains(line, bad) {
				t.Errorf("unexpected server log line: %s", line)
			}
		}
	}
}

// loadTest generates load and collects the results.
type loadTest struct {
	t        *testing.T
	fleet    *testfleet.Fleet
	operator *client.Client

	mu        sync.Mutex
	responses map[string]int // counts by status and route
	errs      []error
}

// runAgent joins a node and runs rounds of heartbeat, cursor poll and command
// without pausing. Halfway through, it joins another node.
func (l *loadTest) runAgent(ctx context.Context) error {
	fakeAgent, err := l.join(ctx)
	if err != nil {
		return err
	}
	defer fakeAgent.Close()
	for n := range int64(rounds) {
		heartbeat := api.HeartbeatRequest{
			CPUCores: 1, MemBytes: 1 << 30, DiskBytes: 1 << 30, Seq: n + 1, Hello: &api.Hello{Hostname: "load-test"},
		}
		if _, err := testfleet.CallAsAgent(ctx, fakeAgent, api.Heartbeat, heartbeat); err != nil {
			return fmt.Errorf("heartbeat: %w", err)
		}
		if _, err := testfleet.CallAsAgent(ctx, fakeAgent, api.GetCursors, api.CursorsRequest{}); err != nil {
			return fmt.Errorf("cursors: %w", err)
		}
		if err := l.runCommand(ctx, fakeAgent); err != nil {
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

func (l *loadTest) join(ctx context.Context) (*testfleet.FakeAgent, error) {
	token, err := client.Call(ctx, l.operator, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return nil, fmt.Errorf("create join token: %w", err)
	}
	return testfleet.JoinFakeAgent(ctx, token, l.countResponses)
}

// runCommand queues a command, then fetches, acks and completes it as fakeAgent.
func (l *loadTest) runCommand(ctx context.Context, fakeAgent *testfleet.FakeAgent) error {
	_, err := client.Call(ctx, l.operator, api.SendCommand, api.SendCommandRequest{
		Node: fakeAgent.ID, Kind: api.Stop.Name(), Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
	})
	if err != nil {
		return fmt.Errorf("send command: %w", err)
	}
	page, err := testfleet.CallAsAgent(ctx, fakeAgent, api.FetchCommands, api.CommandsRequest{})
	if err != nil || len(page.Commands) != 1 {
		return fmt.Errorf("fetched %d commands, want 1: %w", len(page.Commands), errors.Join(err, ctx.Err()))
	}
	var item api.CommandItem
	var c api.Command
	if err := errors.Join(json.Unmarshal(page.Commands[0], &item), json.Unmarshal([]byte(item.Data), &c)); err != nil {
		return fmt.Errorf("read command: %w", err)
	}
	if _, err := testfleet.CallAsAgent(ctx, fakeAgent, api.Ack, api.AckRequest{ID: c.ID}); err != nil {
		return fmt.Errorf("ack: %w", err)
	}
	result := api.ResultRequest{ID: c.ID, Result: api.Result{Status: api.OutcomeSucceeded}}
	if _, err := testfleet.CallAsAgent(ctx, fakeAgent, api.PostResult, result); err != nil {
		return fmt.Errorf("result: %w", err)
	}
	return nil
}

func (l *loadTest) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errs = append(l.errs, err)
}

// countResponses returns a transport that records responses in l.responses.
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

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// routeOf replaces command IDs in path with a placeholder.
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
			l.t.Errorf("got %d failed responses: %s", n, what)
		}
	}
	slices.Sort(lines)
	l.t.Logf("responses:\n%s", strings.Join(lines, "\n"))
	for i, err := range l.errs {
		if i == 5 {
			l.t.Errorf("and %d more", len(l.errs)-i)
			break
		}
		l.t.Error(err)
	}
}

// The server commits concurrent writes in one transaction. A canceled request
// must not roll back the acknowledged writes that share it.
func TestCanceledRequestsDoNotLoseOtherWrites(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	l := &loadTest{t: t, fleet: fleet, responses: map[string]int{}}
	l.operator = client.New(fleet.URL, l.countResponses(&http.Transport{MaxIdleConnsPerHost: 16}),
		http.Header{"Authorization": {"Bearer " + fleet.Token}})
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
				req := api.CreateJoinTokenRequest{AutoApprove: true}
				token, err := client.Call(ctx, l.operator, api.CreateJoinToken, req)
				cancel()
				mu.Lock()
				if err == nil {
					committed[token.ID] = true
				} else if caller%2 == 0 {
					t.Errorf("request that was not canceled failed: %v", err)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	l.report()
	found := testfleet.JoinTokenIDs(fleet)
	for id := range committed {
		if !found[id] {
			t.Errorf("acknowledged token %s was not stored", id)
		}
	}
	t.Logf("%d tokens acknowledged, %d stored", len(committed), len(found))
}
