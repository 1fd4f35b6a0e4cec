package conformance

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// relay is a TCP proxy in front of the server. Closing it simulates an outage
// of one address.
type relay struct {
	url      string
	listener net.Listener
	upstream string
	closed   chan struct{}
	wg       sync.WaitGroup

	mu   sync.Mutex
	live map[string]bool // connections of the running agent, by the address that the server sees
}

func newRelay(upstream string) (*relay, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &relay{
		url:      "https://" + l.Addr().String(),
		listener: l,
		upstream: upstream,
		closed:   make(chan struct{}),
		live:     map[string]bool{},
	}
	r.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.wg.Go(func() { r.forward(c) })
		}
	})
	return r, nil
}

// forward copies data in both directions until either side or the relay closes.
func (r *relay) forward(agentConn net.Conn) {
	defer agentConn.Close()
	serverConn, err := net.Dial("tcp", r.upstream)
	if err != nil {
		return
	}
	defer serverConn.Close()
	r.mu.Lock()
	r.live[serverConn.LocalAddr().String()] = true
	r.mu.Unlock()
	done := make(chan struct{}, 2)
	pipe := func(dst io.Writer, src io.Reader) {
		io.Copy(dst, src) // any error means that the connection closed
		done <- struct{}{}
	}
	go pipe(serverConn, agentConn)
	go pipe(agentConn, serverConn)
	select {
	case <-done:
	case <-r.closed:
	}
}

// markStale records that the agent was killed, so that its in-flight requests
// are dropped.
func (r *relay) markStale() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.live)
}

// isLive reports whether the connection from address belongs to the running
// agent.
func (r *relay) isLive(address string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.live[address]
}

func (r *relay) close() {
	if r == nil {
		return
	}
	select {
	case <-r.closed:
	default:
		close(r.closed)
	}
	r.listener.Close() // may already be closed
	r.wg.Wait()
}

func (a *agentFixture) checkFailover(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	if err := a.applySettings(ctx, api.Settings{Servers: []string{a.fallback.url}}); err != nil {
		return err
	}
	a.dirty = true
	a.primary.close()
	_, err := a.waitFor(ctx, "a heartbeat through "+a.fallback.url, a.mark(), func(x exchange) bool {
		return x.is(api.Heartbeat, "")
	})
	return err
}

func (a *agentFixture) checkTransportFallback(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	isStream := func(x exchange) bool { return x.is(api.Stream, "") && x.status == http.StatusOK }
	if _, err := a.waitFor(ctx, "a stream", 0, isStream); err != nil {
		return err
	}
	for _, transport := range []api.AnyEndpoint{api.Stream, api.GetCursors} {
		a.setStub(transport, fixedResponse(http.StatusBadGateway, "text/html", "<h1>Bad Gateway</h1>"))
		if err := a.restart(ctx); err != nil {
			return err
		}
		if err := a.expectCommandSucceeds(ctx); err != nil {
			return fmt.Errorf("without %s: %w", routeOf(transport), err)
		}
	}
	a.clearStubs()
	return a.restart(ctx)
}

// nudgingStream returns a stub event stream that announces new commands count
// times and then goes silent.
func nudgingStream(count int, interval time.Duration) stub {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", "text/event-stream")
		for n := range count {
			fmt.Fprintf(w, "event: cursors\ndata: {\"commands\": %d}\n\n", n+1)
			http.NewResponseController(w).Flush() // fails only if the agent disconnected
			if sleep(r.Context(), interval) != nil {
				return
			}
		}
		fmt.Fprint(w, "event: open\ndata: {}\n\n")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
}

func (a *agentFixture) checkFetchRateLimit(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	const count, interval = 200, 25 * time.Millisecond
	a.setStub(api.Stream, nudgingStream(count, interval))
	a.kill() // first, so that the old process's requests are not counted
	mark, start := a.mark(), time.Now()
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	if err := sleep(ctx, count*interval); err != nil {
		return err
	}
	fetches := len(a.requestsSince(mark, func(x exchange) bool { return x.is(api.FetchCommands, "") }))
	// Allow four extra fetches: one at startup, a burst of two, and a delayed
	// one.
	if limit := 4 + int(time.Since(start).Seconds()); fetches > limit {
		return expected(fmt.Sprintf("at most %d command fetches", limit), fetches)
	}
	a.clearStubs()
	return a.restart(ctx)
}

func (a *agentFixture) checkStreamIdleTimeout(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.setStub(api.Stream, nudgingStream(1, 0))
	a.kill() // first, so that the old process's requests are not counted
	mark := a.mark()
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	silent, err := a.waitFor(ctx, "a stream", mark, func(x exchange) bool { return x.is(api.Stream, "") })
	if err != nil {
		return err
	}
	_, err = a.waitFor(ctx, "a new stream or long poll after the idle timeout", mark, func(x exchange) bool {
		return (x.is(api.Stream, "") || x.is(api.GetCursors, "")) && x.receivedAt.After(silent.respondedAt)
	})
	return err
}
