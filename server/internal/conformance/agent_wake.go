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

// A door is an address that leads to our server until it is closed.
type door struct {
	url    string
	listen net.Listener
	to     string
	gone   chan struct{}
	inside sync.WaitGroup

	mu   sync.Mutex
	came map[string]bool // by the address that our server sees, whether who came is still there
}

func openDoor(to string) (*door, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	d := &door{url: "https://" + l.Addr().String(), listen: l, to: to, gone: make(chan struct{}), came: map[string]bool{}}
	d.inside.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			d.inside.Go(func() { d.lead(c) })
		}
	})
	return d, nil
}

// lead passes on what comes and goes, until one side or the door is closed.
func (d *door) lead(outer net.Conn) {
	defer outer.Close()
	inner, err := net.Dial("tcp", d.to)
	if err != nil {
		return
	}
	defer inner.Close()
	d.mu.Lock()
	d.came[inner.LocalAddr().String()] = true
	d.mu.Unlock()
	ended := make(chan struct{}, 2)
	pass := func(to io.Writer, from io.Reader) {
		io.Copy(to, from) // it ends with either of them
		ended <- struct{}{}
	}
	go pass(inner, outer)
	go pass(outer, inner)
	select {
	case <-ended:
	case <-d.gone:
	}
}

// leave says that all who came have ended. What they asked may still be on its way.
func (d *door) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.came)
}

// has reports whether who came from an address is still there.
func (d *door) has(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.came[address]
}

func (d *door) close() {
	if d == nil {
		return
	}
	select {
	case <-d.gone:
	default:
		close(d.gone)
	}
	d.listen.Close() // it may be closed already
	d.inside.Wait()
}

func (a *subject) seeksServers(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	if err := a.configures(ctx, api.Settings{Servers: []string{a.back.url}}); err != nil {
		return err
	}
	a.spent = true
	a.front.close()
	_, err := a.until(ctx, "a heartbeat by way of "+a.back.url, a.now(), func(c call) bool { return c.about(api.Heartbeat, "") })
	return err
}

func (a *subject) climbsDown(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	if _, err := a.until(ctx, "a stream", 0, func(c call) bool { return c.about(api.Stream, "") && c.status == http.StatusOK }); err != nil {
		return err
	}
	for _, way := range []api.AnyEndpoint{api.Stream, api.GetCursors} {
		a.answers(way, page(http.StatusBadGateway, "text/html", "<h1>Bad Gateway</h1>"))
		if err := a.again(ctx); err != nil {
			return err
		}
		if err := a.works(ctx); err != nil {
			return fmt.Errorf("without %s: %w", pattern(way), err)
		}
	}
	a.honest()
	return a.again(ctx)
}

// wakes answers a stream with cursors of commands that move so often, and then with silence.
func wakes(times int, every time.Duration) lie {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", "text/event-stream")
		for n := range times {
			fmt.Fprintf(w, "event: cursors\ndata: {\"commands\": %d}\n\n", n+1)
			http.NewResponseController(w).Flush() // who has gone needs none
			if pause(r.Context(), every) != nil {
				return
			}
		}
		fmt.Fprint(w, "event: open\ndata: {}\n\n")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
}

func (a *subject) asksOnceASecond(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	const times, every = 200, 25 * time.Millisecond
	a.answers(api.Stream, wakes(times, every))
	mark, began := a.now(), time.Now()
	if err := a.again(ctx); err != nil {
		return err
	}
	if err := pause(ctx, times*every); err != nil {
		return err
	}
	asked := len(a.since(mark, func(c call) bool { return c.about(api.FetchCommands, "") }))
	if most := 4 + int(time.Since(began).Seconds()); asked > most { // at its start, two at once, and one that was late
		return expected(fmt.Sprintf("%d requests for commands at most", most), asked)
	}
	a.honest()
	return a.again(ctx)
}

func (a *subject) leavesDeadStreams(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.answers(api.Stream, wakes(1, 0))
	mark := a.now()
	if err := a.again(ctx); err != nil {
		return err
	}
	dead, err := a.until(ctx, "a stream", mark, func(c call) bool { return c.about(api.Stream, "") })
	if err != nil {
		return err
	}
	_, err = a.until(ctx, "another stream or a poll after that one has died", mark, func(c call) bool {
		return (c.about(api.Stream, "") || c.about(api.GetCursors, "")) && c.at.After(dead.done)
	})
	return err
}
