package logs_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// fixture is a Service with a fake runtime and a fake server.
type fixture struct {
	*logs.Service
	t         *testing.T
	startedAt time.Time
	skew      time.Duration // how far the node's clock is ahead

	mu        sync.Mutex
	instances []workload.Instance
	masker    *redact.Masker
	lines     []api.LogLine
	readErr   error // returned by Read and Follow
	follows   int   // Follow calls in progress
	opened    int   // total Follow calls
	live      chan api.LogLine
	postErr   error // returned by PostLog
	bodyLimit int   // if positive, larger requests get an HTTP 413
	oversized int   // number of such requests
	posts     []api.PostLogRequest
}

func newFixture(t *testing.T) *fixture {
	started := time.Now()
	f := &fixture{t: t, startedAt: started, live: make(chan api.LogLine)}
	f.instances = []workload.Instance{{
		Identity: workload.Identity{App: "shop", Service: "web", Replica: 2},
		ID:       "c1", Runtime: api.RuntimeDocker, State: workload.Running, StartedAt: started,
	}}
	f.Service = logs.New(logs.Config{
		Apps:    f,
		Sources: map[api.Runtime]logs.Source{api.RuntimeDocker: f},
		Server:  f,
		Retry:   f,
		Clock:   func() time.Time { return time.Now().Add(f.skew) },
		Log:     slog.New(slog.DiscardHandler),
	})
	return f
}

func (f *fixture) Instances(context.Context, string) ([]workload.Instance, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.instances), nil
}

func (f *fixture) Masker(string) (m *redact.Masker) {
	f.locked(func() { m = f.masker })
	return m
}

func (f *fixture) Now() time.Time { return time.Now() }

func (f *fixture) Backoff(error, int) time.Duration { return time.Second }

// locked calls fn with the mutex held.
func (f *fixture) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// followCounts returns the number of open and total Follow calls.
func (f *fixture) followCounts() (open, total int) {
	synctest.Wait()
	f.locked(func() { open, total = f.follows, f.opened })
	return open, total
}

func (f *fixture) Read(_ context.Context, _ string, after time.Time, _ int, emit func(api.LogLine) error) error {
	for _, l := range f.lines {
		if l.At.After(after) {
			if err := emit(l); err != nil {
				return err
			}
		}
	}
	return f.readErr
}

func (f *fixture) Follow(ctx context.Context, _ string, after time.Time, emit func(api.LogLine) error) error {
	var live chan api.LogLine
	var readErr error
	f.locked(func() {
		f.opened++
		f.follows++
		live, readErr = f.live, f.readErr
	})
	defer f.locked(func() { f.follows-- })
	if readErr != nil {
		return readErr
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case l, ok := <-live:
			if !ok {
				return nil
			}
			if !l.At.After(after) {
				f.t.Errorf("Follow(after = %v) would skip a line", after)
			}
			if err := emit(l); err != nil {
				return err
			}
		}
	}
}

func (f *fixture) PostLog(_ context.Context, p api.PostLogRequest) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.postErr != nil {
		return f.postErr
	}
	body, err := json.Marshal(p)
	if err == nil {
		err = p.Validate()
	}
	if err != nil || len(body) > 100_000 { // see maxBatchBytes
		f.t.Errorf("invalid or oversized request of %d bytes: %v", len(body), err)
	}
	if f.bodyLimit > 0 && len(body) > f.bodyLimit {
		f.oversized++
		return &client.IntermediaryError{Status: http.StatusRequestEntityTooLarge}
	}
	f.posts = append(f.posts, p)
	return nil
}

// received returns the lines, notes and end markers posted since the last call.
func (f *fixture) received() string {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []string
	for _, p := range f.posts {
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
	f.posts = nil
	return strings.Join(all, ", ")
}

func (f *fixture) expect(name, want string) {
	f.t.Helper()
	if got := f.received(); got != want {
		f.t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func (f *fixture) write(text string) { f.live <- api.LogLine{At: time.Now().Add(f.skew), Line: text} }

func (f *fixture) lease(id string, follow bool) api.LogLease {
	since := f.startedAt
	return api.LogLease{ID: id, App: "shop", Follow: follow, Since: &since, ExpiresAt: time.Now().Add(time.Minute)}
}

func withFixture(t *testing.T, fn func(context.Context, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := newFixture(t)
		fn(ctx, f)
		cancel()
		f.Wait()
		if open, _ := f.followCounts(); open != 0 {
			t.Errorf("%d Follow calls still open, want 0", open)
		}
	})
}

// A lease is the server's time-limited request for an app's logs. The agent follows
// the logs for as long as the server lists the lease. If the server is unreachable,
// the lease expires on its own.
func TestLeaseLifetime(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.skew = -time.Hour
		for range 3 {
			f.SetLeases(ctx, []api.LogLease{f.lease("log_1", true)})
			time.Sleep(50 * time.Second)
		}
		f.write("one")
		f.expect("listed lease", "one")
		f.SetLeases(ctx, nil)
		if open, total := f.followCounts(); open != 0 || total != 1 {
			t.Errorf("unlisted lease: %d open and %d total Follow calls, want 0 and 1", open, total)
		}
		f.SetLeases(ctx, []api.LogLease{f.lease("log_2", true)})
		time.Sleep(61 * time.Second)
		if open, _ := f.followCounts(); open != 0 {
			t.Error("expired lease is still served")
		}
		f.SetLeases(ctx, []api.LogLease{f.lease("log_2", true)})
		synctest.Wait()
		f.write("two")
		f.expect("relisted lease", "two")
		f.locked(func() { f.postErr = api.Errorf(api.NotFound, "ended") })
		f.write("three")
		time.Sleep(time.Second)
		if open, _ := f.followCounts(); open != 0 {
			t.Error("lease is still served after the server returned not_found")
		}
	})
}

func TestLinesAreResentInOrder(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", true)})
		synctest.Wait()
		f.locked(func() { f.postErr = errors.New("no route") })
		for i := range 10 {
			f.write(fmt.Sprint(i))
		}
		time.Sleep(10 * time.Second)
		f.locked(func() { f.postErr = nil })
		time.Sleep(2 * time.Second)
		f.expect("after an outage", "0, 1, 2, 3, 4, 5, 6, 7, 8, 9")
	})
}

// Batches stay within the size limit even if JSON escaping expands every byte.
func TestHistoryIsBatched(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		for i := range 1200 {
			f.lines = append(f.lines, api.LogLine{
				At: f.startedAt.Add(time.Duration(i)), Line: strings.Repeat("\x01", 1+i%api.MaxLogLineBytes),
			})
		}
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", false)})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		posts, lines := len(f.posts), 0
		for i, p := range f.posts {
			lines += len(p.Lines)
			if p.Seq != int64(i+1) || p.ID != "log_1" {
				t.Errorf("request %d has unexpected ID %s or sequence number %d", i, p.ID, p.Seq)
			}
		}
		if lines != 1200 || posts > 60 || !f.posts[posts-1].End {
			t.Errorf("got %d lines in %d requests, want 1200 in at most 60 and an end marker", lines, posts)
		}
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", false)})
		f.received()
		time.Sleep(time.Second)
		f.expect("completed lease", "")
		f.locked(func() { f.instances = nil })
		f.SetLeases(ctx, []api.LogLease{f.lease("log_2", false)})
		f.expect("missing app", "note the app has no instances on this node, end")
	})
}

// When a stopped instance restarts, streaming resumes after the last line sent.
// Read errors are retried unless the log driver does not support reading.
func TestFollowAcrossRestarts(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", true)})
		synctest.Wait()
		f.write("one")
		close(f.live)
		f.locked(func() {
			f.live = make(chan api.LogLine)
			f.instances[0].State = workload.Exited
		})
		time.Sleep(20 * time.Second)
		if _, total := f.followCounts(); total != 1 {
			t.Errorf("log of a stopped instance was opened %d times, want 1", total)
		}
		f.locked(func() { f.instances[0].StartedAt = time.Now() })
		time.Sleep(3 * time.Second)
		f.write("two")
		f.expect("across a restart", "one, two")
		f.locked(func() { f.instances[0].State = workload.Running })
		for _, c := range []struct {
			readErr error
			note    string
			once    bool
		}{
			{fmt.Errorf("read: %w", docker.LogsUnavailable), "note read: logs_unavailable", true},
			{errors.New("engine unavailable"), "note engine unavailable", false},
		} {
			f.SetLeases(ctx, nil)
			f.followCounts()
			f.locked(func() { f.opened, f.readErr = 0, c.readErr })
			f.SetLeases(ctx, []api.LogLease{f.lease("log_"+c.readErr.Error(), true)})
			time.Sleep(40 * time.Second)
			f.expect(c.note, c.note)
			if _, total := f.followCounts(); (total == 1) != c.once {
				t.Errorf("%v: unexpected number of attempts: %d", c.readErr, total)
			}
		}
	})
}

// Behind a proxy with a body limit, every line arrives in order and the reader
// gets one note about the limit.
func TestBatchesAreHalvedOn413(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.bodyLimit = 32 << 10
		for i := range 1000 {
			at := f.startedAt.Add(time.Duration(i))
			f.lines = append(f.lines, api.LogLine{At: at, Line: strings.Repeat("x", 1000)})
		}
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", false)})
		f.Wait()
		var lines []api.LogLine
		var notes []string
		for i, p := range f.posts {
			if p.Seq != int64(i+1) {
				t.Errorf("request %d has sequence number %d", i+1, p.Seq)
			}
			lines = append(lines, p.Lines...)
			if p.Note != "" {
				notes = append(notes, p.Note)
			}
		}
		if !slices.Equal(lines, f.lines) {
			t.Errorf("got %d lines, want all %d in order", len(lines), len(f.lines))
		}
		if len(notes) != 1 || !strings.Contains(notes[0], "HTTP 413") {
			t.Errorf("notes = %q, want one that mentions HTTP 413", notes)
		}
		if f.oversized > 3 {
			t.Errorf("%d requests were too large, want at most 3", f.oversized)
		}
	})
}

func TestOversizedLineIsSkipped(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.bodyLimit = 1000
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", true)})
		f.write(strings.Repeat("x", 1500))
		f.expect("oversized line", "note skipped a line that a proxy rejected with HTTP 413")
		time.Sleep(time.Second)
		f.write("short")
		f.expect("next line", "short")
	})
}

func TestFollowServiceAcrossReplacement(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		other := f.instances[0]
		other.ID, other.Service = "db1", "db"
		f.instances = append(f.instances, other)
		lease := f.lease("log_1", true)
		lease.Services = []string{"web"}
		f.SetLeases(ctx, []api.LogLease{lease})
		f.write("old")
		f.expect("first instance", "old")
		close(f.live)
		f.locked(func() { f.live, f.instances[0].ID = make(chan api.LogLine), "c2" })
		f.write("new")
		if open, total := f.followCounts(); open != 1 || total != 2 {
			t.Errorf("%d open and %d total Follow calls, want 1 and 2", open, total)
		}
		if p := f.posts[0]; p.InstanceID != "c2" || p.Service != "web" || p.Replica != 2 {
			t.Errorf("request = %+v, want it attributed to the new instance", p)
		}
		f.expect("replacement", "new")
	})
}

func TestSecretsAreMasked(t *testing.T) {
	withFixture(t, func(ctx context.Context, f *fixture) {
		f.masker = redact.New("old-password")
		f.SetLeases(ctx, []api.LogLease{f.lease("log_1", true)})
		padding := strings.Repeat(".", api.MaxLogLineBytes-10)
		f.write(api.SanitizeLogLine([]byte(padding + "old-password")))
		f.expect("truncated line", padding+"***…")
		time.Sleep(time.Second)
		f.locked(func() { f.masker = redact.New("new-password") })
		f.write("old-password new-password")
		f.expect("after rotation", "*** ***")
	})
}
