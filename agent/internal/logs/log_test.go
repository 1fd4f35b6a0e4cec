package logs_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/api"
)

// node is what stands around the service: the runtime below, and the far end of
// the wire above.
type node struct {
	*logs.Service
	t     *testing.T
	begin time.Time
	wrong time.Duration // the node's clock is ahead by so much

	mu      sync.Mutex
	here    []api.DeploymentReport
	lines   []api.LogLine
	broken  error // of the log
	follows int   // that are open
	opened  int   // ever
	more    chan api.LogLine
	refuse  error // of the server
	posts   []api.PostLogRequest
}

func newNode(t *testing.T) *node {
	started := time.Now()
	n := &node{t: t, begin: started, more: make(chan api.LogLine)}
	n.here = []api.DeploymentReport{{
		DeploymentID: "dep_1", State: api.DeploymentRunning, Instance: &api.RunningInstance{ID: "c1", Runtime: api.RuntimeDocker, StartedAt: &started},
	}}
	n.Service = logs.New(logs.Config{
		Instances: func(context.Context, string) ([]api.DeploymentReport, error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			return slices.Clone(n.here), nil
		},
		Sources: map[api.Runtime]logs.Source{api.RuntimeDocker: n},
		Post:    n.post, Backoff: func(error, int) time.Duration { return time.Second },
		Clock: func() time.Time { return time.Now().Add(n.wrong) }, Server: time.Now, Log: slog.New(slog.DiscardHandler),
	})
	return n
}

// set changes what the node is like.
func (n *node) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

// followed is how many follows are open, and how many ever were.
func (n *node) followed() (open, ever int) {
	synctest.Wait()
	n.set(func() { open, ever = n.follows, n.opened })
	return open, ever
}

func (n *node) Read(_ context.Context, _ string, after time.Time, _ int, put func(api.LogLine) error) error {
	for _, l := range n.lines {
		if l.At.After(after) {
			if err := put(l); err != nil {
				return err
			}
		}
	}
	return n.broken
}

func (n *node) Follow(ctx context.Context, _ string, after time.Time, put func(api.LogLine) error) error {
	var more chan api.LogLine
	var broken error
	n.set(func() {
		n.opened++
		n.follows++
		more, broken = n.more, n.broken
	})
	defer n.set(func() { n.follows-- })
	if broken != nil {
		return broken
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case l, on := <-more:
			if !on {
				return nil
			}
			if !l.At.After(after) {
				n.t.Errorf("the log was opened after %v, which is too late", after)
			}
			if err := put(l); err != nil {
				return err
			}
		}
	}
}

func (n *node) post(_ context.Context, p api.PostLogRequest) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.refuse != nil {
		return n.refuse
	}
	body, err := json.Marshal(p)
	if err == nil {
		err = p.Validate()
	}
	if err != nil || len(body) > 100_000 { // see enough
		n.t.Errorf("a post of %d bytes: %v", len(body), err)
	}
	n.posts = append(n.posts, p)
	return nil
}

// came is what the server got since the last call: lines, notes, and the end.
func (n *node) came() string {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	var all []string
	for _, p := range n.posts {
		for _, l := range p.Lines {
			all = append(all, l.Line)
		}
		if p.Note != "" {
			all = append(all, "note "+p.Note)
		}
		if p.End {
			all = append(all, "end")
		}
	}
	n.posts = nil
	return strings.Join(all, ", ")
}

func (n *node) expect(what, want string) {
	n.t.Helper()
	if got := n.came(); got != want {
		n.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func (n *node) write(text string) { n.more <- api.LogLine{At: time.Now().Add(n.wrong), Line: text} }

func (n *node) lease(id string, follow bool) api.LogLease {
	since := n.begin
	return api.LogLease{ID: id, AppID: "app_1", Follow: follow, Since: &since, ExpiresAt: time.Now().Add(time.Minute)}
}

func bubble(t *testing.T, do func(context.Context, *node)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		n := newNode(t)
		do(ctx, n)
		cancel()
		n.Wait()
		if open, _ := n.followed(); open != 0 {
			t.Errorf("%d follows are left", open)
		}
	})
}

// A log is followed for as long as its lease is listed, and for no longer than
// the lease says when nobody can be asked.
func TestLeases(t *testing.T) {
	bubble(t, func(ctx context.Context, n *node) {
		n.wrong = -time.Hour
		for range 3 {
			n.SetLeases(ctx, []api.LogLease{n.lease("log_1", true)})
			time.Sleep(50 * time.Second)
		}
		n.write("one")
		n.expect("a lease that is listed", "one")
		n.SetLeases(ctx, nil)
		if open, ever := n.followed(); open != 0 || ever != 1 {
			t.Errorf("a lease that is not listed: %d follows, %d ever", open, ever)
		}
		n.SetLeases(ctx, []api.LogLease{n.lease("log_2", true)})
		time.Sleep(61 * time.Second)
		if open, _ := n.followed(); open != 0 {
			t.Error("a lease that nobody has listed for a minute is served")
		}
		n.SetLeases(ctx, []api.LogLease{n.lease("log_2", true)})
		synctest.Wait()
		n.write("two")
		n.expect("and listed again", "two")
		n.set(func() { n.refuse = api.Errorf(api.NotFound, "ended") })
		n.write("three")
		time.Sleep(time.Second)
		if open, _ := n.followed(); open != 0 {
			t.Error("a lease that has ended at the server is served")
		}
	})
}

// What the server could not take is sent again, in its order.
func TestBadWeather(t *testing.T) {
	bubble(t, func(ctx context.Context, n *node) {
		n.SetLeases(ctx, []api.LogLease{n.lease("log_1", true)})
		synctest.Wait()
		n.set(func() { n.refuse = errors.New("no route") })
		for i := range 10 {
			n.write(fmt.Sprint(i))
		}
		time.Sleep(10 * time.Second)
		n.set(func() { n.refuse = nil })
		time.Sleep(2 * time.Second)
		n.expect("after an outage", "0, 1, 2, 3, 4, 5, 6, 7, 8, 9")
	})
}

// A look at the past fits into posts whatever the lines hold.
func TestPast(t *testing.T) {
	bubble(t, func(ctx context.Context, n *node) {
		for i := range 1200 {
			n.lines = append(n.lines, api.LogLine{At: n.begin.Add(time.Duration(i)), Line: strings.Repeat("\x01", 1+i%api.MaxLine)})
		}
		n.SetLeases(ctx, []api.LogLease{n.lease("log_1", false)})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		posts, lines := len(n.posts), 0
		for i, p := range n.posts {
			if lines += len(p.Lines); p.Seq != int64(i+1) || p.ID != "log_1" {
				t.Errorf("post %d of %s is number %d", i, p.ID, p.Seq)
			}
		}
		if lines != 1200 || posts > 60 || !n.posts[posts-1].End {
			t.Errorf("%d lines in %d posts", lines, posts)
		}
		n.SetLeases(ctx, []api.LogLease{n.lease("log_1", false)})
		n.came()
		time.Sleep(time.Second)
		n.expect("a lease that was served", "")
		n.set(func() { n.here = nil })
		n.SetLeases(ctx, []api.LogLease{n.lease("log_2", false)})
		n.expect("an app that is not here", "note there is no instance of it on this node, end")
	})
}

// An instance that ended is read again when it has been started again, and then
// behind its last line; one whose log cannot be read is asked once.
func TestInstancesComeAndGo(t *testing.T) {
	bubble(t, func(ctx context.Context, n *node) {
		n.SetLeases(ctx, []api.LogLease{n.lease("log_1", true)})
		synctest.Wait()
		n.write("one")
		close(n.more)
		n.set(func() {
			n.more = make(chan api.LogLine)
			n.here[0].State = api.DeploymentStopped
		})
		time.Sleep(20 * time.Second)
		if _, ever := n.followed(); ever != 1 {
			t.Errorf("the log of an instance that has ended was opened %d times", ever)
		}
		again := time.Now()
		n.set(func() {
			n.here[0].Instance = &api.RunningInstance{ID: "c1", Runtime: api.RuntimeDocker, StartedAt: &again}
		})
		time.Sleep(3 * time.Second)
		n.write("two")
		n.expect("two lives", "one, two")
		n.set(func() { n.here[0].State = api.DeploymentRunning })
		for _, c := range []struct {
			broken error
			note   string
			once   bool
		}{
			{fmt.Errorf("read: %w", docker.LogsUnavailable), "note read: unreadable", true},
			{errors.New("the engine is away"), "note the engine is away", false},
		} {
			n.SetLeases(ctx, nil)
			n.followed()
			n.set(func() { n.opened, n.broken = 0, c.broken })
			n.SetLeases(ctx, []api.LogLease{n.lease("log_"+c.broken.Error(), true)})
			time.Sleep(40 * time.Second)
			n.expect(c.note, c.note)
			if _, ever := n.followed(); (ever == 1) != c.once {
				t.Errorf("%v: it was tried %d times", c.broken, ever)
			}
		}
	})
}
