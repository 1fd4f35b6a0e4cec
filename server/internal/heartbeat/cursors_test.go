package heartbeat_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// pollResult is the outcome and duration of a long poll.
type pollResult struct {
	res     api.CursorsResponse
	err     error
	elapsed time.Duration
}

// startPoll starts a long poll in a goroutine and returns once it blocks or
// finishes.
func startPoll(a *servertest.Agent, ctx context.Context, req api.CursorsRequest) <-chan pollResult {
	done, start := make(chan pollResult, 1), time.Now()
	go func() {
		res, err := a.Heartbeats.Cursors(a.Context(ctx), req)
		done <- pollResult{res, err, time.Since(start)}
	}()
	synctest.Wait()
	return done
}

func getCursors(t *testing.T, a *servertest.Agent) api.CursorsResponse {
	t.Helper()
	res, err := a.Heartbeats.Cursors(a.Context(t.Context()), api.CursorsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestLongPollReturnsImmediatelyForStaleETag(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		current := getCursors(t, a)
		for _, etag := range []string{"", `"another"`} {
			got := <-startPoll(a, t.Context(), api.CursorsRequest{WaitS: 60, IfNoneMatch: etag})
			if got.err != nil || got.elapsed != 0 || got.res.ETag() != current.ETag() {
				t.Errorf("poll with ETag %q = %+v, want the current cursors immediately", etag, got)
			}
		}
	})
}

func TestLongPollTimesOut(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		etag := getCursors(t, a).ETag()
		done := startPoll(a, t.Context(), api.CursorsRequest{WaitS: 25, IfNoneMatch: etag})
		other.SendStop(t) // does not affect this node
		f.Hub.Nudge(a.ID)
		got := <-done
		if got.err != nil || got.elapsed != 25*time.Second || got.res.ETag() != etag { // served as 304
			t.Errorf("poll = %+v, want unchanged cursors after 25s", got)
		}
	})
}

func TestLongPollReturnsOnChange(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		queued := a.SendStop(t)
		for _, c := range []struct {
			name   string
			change func()
		}{
			{"a command", func() { a.SendStop(t) }},
			{"a cancel", func() {
				if _, err := f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: queued.ID}); err != nil {
					t.Error(err)
				}
			}},
			{"an expiry", func() {
				f.Clock.Advance(api.DefaultCommandTTL)
				if err := f.Commands.Expire(t.Context()); err != nil {
					t.Error(err)
				}
			}},
		} {
			etag := getCursors(t, a).ETag()
			done := startPoll(a, t.Context(), api.CursorsRequest{WaitS: 60, IfNoneMatch: etag})
			c.change()
			got := <-done
			if got.err != nil || got.elapsed != 0 || got.res.ETag() == etag {
				t.Errorf("poll after %s = %+v, want new cursors immediately", c.name, got)
			}
		}
	})
}

func TestLongPollFailsOnRevocation(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		done := startPoll(a, t.Context(), api.CursorsRequest{WaitS: 60, IfNoneMatch: getCursors(t, a).ETag()})
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		got := <-done
		servertest.WantCode(t, "long poll", got.err, api.NodeRevoked)
		if got.elapsed != 0 {
			t.Errorf("poll returned after %v, want immediately", got.elapsed)
		}
		servertest.WantCode(t, "next request", f.Authorize(t, a.ID), api.NodeRevoked)
		servertest.WantCode(t, "unknown node", f.Authorize(t, "node_1"), api.NodeUnknown)
	})
}

func TestLongPollReturnsOnCancelOrShutdown(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		etag := getCursors(t, a).ETag()
		ctx, cancel := context.WithCancel(t.Context())
		canceled := startPoll(a, ctx, api.CursorsRequest{WaitS: 60, IfNoneMatch: etag})
		waiting := startPoll(a, t.Context(), api.CursorsRequest{WaitS: 60, IfNoneMatch: etag})
		cancel()
		if got := <-canceled; !errors.Is(got.err, context.Canceled) || got.elapsed != 0 {
			t.Errorf("canceled poll = %+v, want context.Canceled immediately", got)
		}
		f.Hub.Close()
		if got := <-waiting; got.err != nil || got.elapsed != 0 || got.res.ETag() != etag {
			t.Errorf("poll during shutdown = %+v, want unchanged cursors immediately", got)
		}
		got := <-startPoll(a, t.Context(), api.CursorsRequest{WaitS: 60, IfNoneMatch: etag})
		if got.err != nil || got.elapsed != 0 {
			t.Errorf("poll after shutdown = %+v, want an immediate response", got)
		}
	})
}
