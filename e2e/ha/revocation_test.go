package ha

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// A node and an operator token are revoked through server a. Server b, which has
// cached both credentials, must reject their next requests and close their streams,
// even if the PostgreSQL notifications about the revocation are lost.
func TestRevocationReachesTheOtherServer(t *testing.T) {
	for _, notifications := range []string{"working", "lost"} {
		t.Run("notifications "+notifications, func(t *testing.T) {
			f := newFixture(t, "")
			relay := f.relayDatabase(f.b)
			f.Start("")
			b := f.via(f.b)
			node, token := b.connectNode("web-1"), b.connectOperator("ci")
			if notifications == "lost" {
				relay.stall(notificationSessions)
			}

			testfleet.Must(f.Fleet, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
			if err := node.request(); !errors.Is(err, api.NodeRevoked) {
				t.Errorf("the node's next request: %v, want %s", err, api.NodeRevoked)
			}
			testfleet.Must(f.Fleet, api.RevokeOperatorToken, api.RevokeOperatorTokenRequest{Token: "ci"})
			if err := token.request(); !errors.Is(err, api.OperatorTokenInvalid) {
				t.Errorf("the token's next request: %v, want %s", err, api.OperatorTokenInvalid)
			}
			node.expectClosed(t)
			token.expectClosed(t)
			if notifications == "lost" && relay.resume() == 0 {
				t.Error("the relay stalled no notification")
			}
		})
	}
}

// connection is an authenticated client with an open stream.
type connection struct {
	name    string
	request func() error
	events  chan string // closed when the stream ends
}

func (c connection) expectClosed(t *testing.T) {
	t.Helper()
	timeout := time.After(wait.Timeout) // streams otherwise last at least five minutes
	for {
		select {
		case _, open := <-c.events:
			if !open {
				return
			}
		case <-timeout:
			t.Fatalf("the stream of %s is still open", c.name)
		}
	}
}

// connectNode joins a node for which the test acts as the agent.
func (f *fixture) connectNode(name string) connection {
	f.t.Helper()
	transport := &http.Transport{
		TLSClientConfig: agentconn.TLSConfig(f.t, f.Join(name).State), ForceAttemptHTTP2: true,
	}
	f.t.Cleanup(transport.CloseIdleConnections)
	url := "https://" + f.AgentAddr
	c := connection{name: name, request: func() error {
		_, err := client.Call(f.t.Context(), client.New(url, transport, nil), api.GetCursors, api.CursorsRequest{})
		return err
	}}
	c.events, _ = agentconn.ReadStream(f.t, transport, url)
	f.must(c.request())
	return c
}

// connectOperator creates an operator token and follows the events with it.
func (f *fixture) connectOperator(name string) connection {
	f.t.Helper()
	token := testfleet.Must(f.Fleet, api.CreateOperatorToken,
		api.CreateOperatorTokenRequest{Name: name, Scope: api.ScopeRead}).Token
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, f.URL+api.ListEvents.Path, nil)
	f.must(err)
	req.Header = http.Header{"Authorization": {"Bearer " + token}, "Accept": {"text/event-stream"}}
	res, err := http.DefaultClient.Do(req)
	f.must(err)
	if res.StatusCode != http.StatusOK {
		f.t.Fatalf("follow events: %s", res.Status)
	}
	c := connection{name: name, events: make(chan string), request: func() error {
		_, err := testfleet.Call(f.as(token).Fleet, api.GetStatus, api.StatusRequest{})
		return err
	}}
	go func() {
		defer close(c.events)
		defer res.Body.Close()
		_, _ = io.Copy(io.Discard, res.Body) // an error also ends the stream
	}()
	f.must(c.request())
	return c
}

// Server b silently stops receiving notifications. It does not serve stale data, its
// agent still gets commands, and it recovers by itself.
func TestServerWithoutNotifications(t *testing.T) {
	f := newFixture(t, "")
	relay := f.relayDatabase(f.b)
	f.Start("")
	b := f.via(f.b)
	b.startNode("web-1")
	b.expectNodeCount(1)
	events := b.startBeckon("event", "list", "--follow")
	f.waitForOutput(events, "web-1")

	relay.stall(notificationSessions)
	f.Join("web-2")
	b.expectNodeCount(2)
	f.expectCommandRuns("web-1")
	f.Join("web-3")
	if relay.resume() == 0 {
		t.Error("the relay stalled no notification")
	}

	f.waitForLog(f.b.Process, "reconnected to the database's notification channel")
	b.expectNodeCount(3)
	f.waitForOutput(events, "web-3")
	f.expectWorkingApp("shop", "web-1")
}

// expectNodeCount checks the total number of nodes in the status response, which
// the server caches.
func (f *fixture) expectNodeCount(want int) {
	f.t.Helper()
	got := 0
	for _, n := range testfleet.Must(f.Fleet, api.GetStatus, api.StatusRequest{}).Nodes {
		got += n
	}
	if got != want {
		f.t.Errorf("the status counts %d nodes, want %d", got, want)
	}
}

func (f *fixture) waitForLog(p *proc.Process, want string) {
	f.t.Helper()
	wait.For(f.t, "a log line", func() error {
		if !strings.Contains(p.Stderr(), want) {
			return fmt.Errorf("the log does not contain %q", want)
		}
		return nil
	})
}
