package logs_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// Lines logged while history is being read are delivered once and in order.
func TestHistoryMergesWithLiveLines(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		reader := fx.read(acceptText, "shop/logs?follow=true&tail=3")
		history, follow := web.leases()
		if len(history) != 1 || len(follow) != 1 || *history[0].Tail != 3 ||
			history[0].Since != nil || !follow[0].Since.Equal(f.Clock.Now()) {
			t.Fatalf("leases = %+v and %+v, want history with tail 3 and follow from now", history, follow)
		}
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 4)})
		reader.expect("before history", "")
		web.mustPost(history[0], api.PostLogRequest{Lines: numberedLines(4, 6)})
		web.mustPost(history[0], api.PostLogRequest{End: true})
		reader.expect("history", "4, 5, 6")
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(5, 7)})
		web.mustPost(follow[0], api.PostLogRequest{Lines: []api.LogLine{line(2, "the clock was set back")}})
		reader.expect("live lines", "7, the clock was set back")
	})
}

// If live lines overflow their buffer while history is being read, they are
// fetched again with a second history lease.
func TestLiveLinesAreRefetchedAfterOverflow(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		reader := fx.read(acceptText, "shop/logs?follow=true&tail=0")
		history, follow := web.leases()
		long := numberedLines(1, 500)
		for i := range long {
			long[i].Line += strings.Repeat("x", 1000)
		}
		for range 2 {
			web.mustPost(follow[0], api.PostLogRequest{Lines: long})
		}
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(501, 502)})
		web.mustPost(history[0], api.PostLogRequest{End: true})
		next, _ := web.leases()
		if len(next) != 1 || next[0].ID == history[0].ID || next[0].Tail != nil || !next[0].Since.Equal(f.Clock.Now()) {
			t.Fatalf("history leases = %+v, want a new one from the start of the request", next)
		}
		web.mustPost(next[0], api.PostLogRequest{Lines: numberedLines(1, 400)})
		web.mustPost(next[0], api.PostLogRequest{Lines: numberedLines(401, 501), End: true})
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(501, 502)})
		if got := reader.drain(); len(got) != 502 || got[501] != "502" {
			t.Errorf("got %d lines ending in %s, want 502", len(got), got[len(got)-1])
		}
	})
}

// Readers share one follow lease (the server's request that a node stream new
// lines). The lease expires shortly after the last reader disconnects.
func TestReadersShareFollowLease(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		var readers []*logStream
		for range 3 {
			readers = append(readers, fx.read(acceptText, "shop/logs?follow=true"))
		}
		web.sendHistory()
		history, follow := web.leases()
		if len(history) != 0 || len(follow) != 1 {
			t.Fatalf("leases = %+v and %+v, want only one follow lease", history, follow)
		}
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 2)})
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 2), Seq: 1}) // retry after a lost response
		for _, r := range readers {
			r.expect("each reader", "1, 2")
		}
		readers[0].disconnect()
		readers[1].disconnect()
		f.Clock.Advance(time.Minute)
		sweep(t, f)
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(3, 3)})
		readers[2].expect("the last reader", "3")
		readers[2].disconnect()
		if _, remaining := web.leases(); len(remaining) != 1 {
			t.Error("follow lease ended before the idle timeout")
		}
		f.Clock.Advance(31 * time.Second)
		sweep(t, f)
		if err := web.post(follow[0], api.PostLogRequest{Lines: numberedLines(4, 4)}); !errors.Is(err, api.NotFound) {
			t.Errorf("Post() after the idle timeout = %v, want NotFound", err)
		}
		if history, follow := web.leases(); len(history)+len(follow) != 0 || f.Count(t, "FROM log_leases") != 0 {
			t.Errorf("leases = %+v and %+v, want none in memory or the database", history, follow)
		}
	})
}

func sweep(t *testing.T, f *servertest.Fleet) {
	t.Helper()
	if err := f.Logs.Sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Follow leases survive a server restart, and a restarted agent resumes after
// the last line that the server received. For PostgreSQL, see
// TestLeasesExpireAfterOwnerStops.
func TestFollowSurvivesRestarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := servertest.New(t, servertest.SQLite(t))
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		reader := fx.read(acceptText, "shop/logs?follow=true")
		web.sendHistory()
		_, before := web.leases()
		web.mustPost(before[0], api.PostLogRequest{Lines: numberedLines(1, 5), Seq: 7})
		_, next := web.leases()
		if last := next[0].After["c1"]; next[0].Seq != 7 || !last.Equal(line(5, "").At) {
			t.Errorf("lease position = %v, seq = %d; want line 5, seq 7", last, next[0].Seq)
		}
		sweep(t, f)
		reader.disconnect()

		f2 := f.Restarted()
		fx, web = newFixture(t, f2), &fakeNode{web.WithServer(f2), t, web.seqs}
		_, after := web.leases()
		if len(after) != 1 || after[0].ID != before[0].ID || after[0].AppID != before[0].AppID {
			t.Fatalf("leases after restart = %+v, want %+v", after, before)
		}
		web.mustPost(after[0], api.PostLogRequest{Lines: numberedLines(6, 6), Seq: 8})
		web.Heartbeat(t, api.HeartbeatRequest{})
		reader = fx.read(acceptText, "shop/logs?follow=true&after=c1@"+line(5, "").At.Format(time.RFC3339Nano))
		history, after := web.leases()
		if len(after) != 1 || after[0].ID != before[0].ID ||
			!history[0].After["c1"].Equal(line(5, "").At) || history[0].Tail != nil {
			t.Fatalf("leases = %+v and %+v, want history after line 5 and the original follow lease", history, after)
		}
		web.sendHistory(numberedLines(6, 6)...)
		web.mustPost(after[0], api.PostLogRequest{Lines: numberedLines(7, 7), Seq: 9})
		reader.expect("reconnected reader", "6, 7")
		reader.disconnect()
		f2.Clock.Advance(31 * time.Second)
		sweep(t, f2)
		if n := f.Count(t, "FROM log_leases"); n != 0 {
			t.Errorf("stored leases = %d, want 0", n)
		}
	})
}

// A slow follower gets a count of dropped lines and does not affect the node or
// other readers.
func TestSlowReader(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		stalled, disconnect := fx.open(acceptText, "shop/logs?follow=true")
		fast := fx.read(acceptText, "shop/logs?follow=true")
		web.sendHistory()
		_, follow := web.leases()
		start, lines := time.Now(), numberedLines(1, 100)
		for i := range lines {
			lines[i].Line = strings.Repeat("x", 2000)
		}
		for i := range 50 {
			web.mustPost(follow[0], api.PostLogRequest{Lines: lines})
			if got := len(fast.drain()); got != 100 {
				t.Fatalf("fast reader got %d lines from post %d, want 100", got, i)
			}
		}
		if elapsed := time.Since(start); elapsed != 0 {
			t.Errorf("posts blocked for %v, want 0", elapsed)
		}
		slow := fx.scan(stalled, disconnect)
		got := slow.drain()
		dropped := 0
		fmt.Sscanf(got[len(got)-1], "beckon: web-1: %d lines dropped", &dropped)
		if dropped == 0 || len(got)-1+dropped != 5000 {
			t.Errorf("slow reader got %d lines and %q, want 5000 lines delivered or dropped",
				len(got)-1, got[len(got)-1])
		}
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 1)})
		slow.expect("after catching up", "1")
	})
}

func TestHistoryAppliesBackpressure(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		stalled, disconnect := fx.open(acceptText, "shop/logs?tail=all")
		history, _ := web.leases()
		lines := numberedLines(1, 100)
		for i := range lines {
			lines[i].Line = strings.Repeat("x", 2000)
		}
		done := make(chan error)
		go func() {
			for i := range int64(20) {
				p := api.PostLogRequest{
					ID: history[0].ID, Seq: i + 1, InstanceID: "c1", Lines: lines, End: i == 19,
				}
				if _, err := web.Logs.Post(web.Context(t.Context()), p); err != nil {
					done <- err
				}
			}
			close(done)
		}()
		time.Sleep(5 * time.Second)
		select {
		case err := <-done:
			t.Fatalf("posts finished without waiting for the reader (%v)", err)
		default:
		}
		slow := fx.scan(stalled, disconnect)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := slow.drain(); len(got) != 2001 {
			t.Errorf("got %d lines, want 2000", len(got)-1)
		}
	})
}

func TestLeasesAreIsolatedByNode(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web, other := fx.node("web-1"), fx.node("web-2")
		fx.deployTo("shop", web.Agent)
		reader := fx.read(acceptText, "shop/logs?follow=true")
		history, follow := web.leases()
		for _, l := range append(history, follow...) {
			if err := other.post(l, api.PostLogRequest{Lines: numberedLines(1, 1)}); !errors.Is(err, api.NotFound) {
				t.Errorf("Post() from another node = %v, want NotFound", err)
			}
		}
		if history, follow := other.leases(); len(history)+len(follow) != 0 {
			t.Errorf("other node's leases = %+v and %+v, want none", history, follow)
		}
		web.sendHistory()
		reader.expect("the reader", "")
	})
}
