package heartbeat_test

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// openStream opens the agent's event stream on its server. It returns a function that
// checks the name of the next event, which is "" if the stream has closed.
func openStream(t *testing.T, a *servertest.Agent) (expect func(event string)) {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := a.Hub.Streams.Serve(w, r, a.ID, a.Heartbeats); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	res, err := (&http.Client{Timeout: 20 * time.Second}).Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { res.Body.Close() })
	lines := bufio.NewScanner(res.Body)
	expect = func(want string) {
		t.Helper()
		got := ""
		for got == "" && lines.Scan() {
			if name, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
				got = name
			}
		}
		if got != want || lines.Err() != nil {
			t.Fatalf("next event = %q, %v; want %q", got, lines.Err(), want)
		}
	}
	for _, event := range []string{api.StreamOpening, api.StreamCursors, api.StreamOpen} {
		expect(event)
	}
	return expect
}

func TestStreamIsReplacedAcrossServers(t *testing.T) {
	a, b := servertest.Pair(t)
	node := a.Join(t, "web-1")
	previous := openStream(t, node)
	for _, server := range []*servertest.Fleet{b, a, b} {
		next := openStream(t, node.WithServer(server))
		previous(api.StreamReplaced)
		previous("")
		previous = next
	}
	node.SendStop(t)
	previous(api.StreamCursors)
}

func TestNudgesAndRevocationReachOtherServer(t *testing.T) {
	for name, c := range map[string]struct {
		fault    func(*storetest.Proxy)
		onSender bool
	}{
		"connected":             {fault: func(*storetest.Proxy) {}},
		"sender disconnected":   {fault: (*storetest.Proxy).BlockBus, onSender: true},
		"receiver disconnected": {fault: (*storetest.Proxy).BlockBus},
		"receiver frozen":       {fault: (*storetest.Proxy).FreezeBus},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.HasPrefix(name, "receiver") {
				testenv.SkipUnlessFull(t)
			}
			sender, receiver, proxy := servertest.PairBehindProxy(t)
			if c.onSender {
				sender, receiver = receiver, sender
			}
			node := sender.Join(t, "web-1")
			node.Heartbeat(t, api.HeartbeatRequest{})
			remote := node.WithServer(receiver)
			expect := openStream(t, remote)
			c.fault(proxy)
			node.SendStop(t)
			expect(api.StreamCursors)

			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			req, poll := api.CursorsRequest{IfNoneMatch: getCursors(t, remote).ETag(), WaitS: 25}, make(chan error, 1)
			go func() {
				_, err := remote.Heartbeats.Cursors(remote.Context(ctx), req)
				poll <- err
			}()
			if _, err := sender.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: node.ID}); err != nil {
				t.Fatal(err)
			}
			servertest.WantCode(t, "Authorize()", receiver.Authorize(t, node.ID), api.NodeRevoked)
			expect(api.StreamRevoked)
			expect("")
			servertest.WantCode(t, "long poll", <-poll, api.NodeRevoked)
		})
	}
}
