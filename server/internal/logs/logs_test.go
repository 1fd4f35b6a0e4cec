package logs_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// Lines logged while history is being read are delivered once and in order.
func TestPastAndPresentMeet(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		reader := d.read(text, "shop/logs?follow=true&tail=3")
		past, follow := web.asked()
		if len(past) != 1 || len(follow) != 1 || *past[0].Tail != 3 || past[0].Since != nil || !follow[0].Since.Equal(f.Clock.Now()) {
			t.Fatalf("leases = %+v and %+v, want history with tail 3 and follow from now", past, follow)
		}
		web.must(follow[0], api.PostLogRequest{Lines: series(1, 4)})
		reader.expect("before history", "")
		web.must(past[0], api.PostLogRequest{Lines: series(4, 6)})
		web.must(past[0], api.PostLogRequest{End: true})
		reader.expect("history", "4, 5, 6")
		web.must(follow[0], api.PostLogRequest{Lines: series(5, 7)})
		web.must(follow[0], api.PostLogRequest{Lines: []api.LogLine{line(2, "the clock was set back")}})
		reader.expect("live lines", "7, the clock was set back")
	})
}

// If live lines overflow their buffer while history is being read, they are
// fetched again with a second history lease.
func TestLongPast(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		reader := d.read(text, "shop/logs?follow=true&tail=0")
		past, follow := web.asked()
		long := series(1, 500)
		for i := range long {
			long[i].Line += strings.Repeat("x", 1000)
		}
		for range 2 {
			web.must(follow[0], api.PostLogRequest{Lines: long})
		}
		web.must(follow[0], api.PostLogRequest{Lines: series(501, 502)})
		web.must(past[0], api.PostLogRequest{End: true})
		again, _ := web.asked()
		if len(again) != 1 || again[0].ID == past[0].ID || again[0].Tail != nil || !again[0].Since.Equal(f.Clock.Now()) {
			t.Fatalf("history leases = %+v, want a new one from the start of the request", again)
		}
		web.must(again[0], api.PostLogRequest{Lines: series(1, 400)})
		web.must(again[0], api.PostLogRequest{Lines: series(401, 501), End: true})
		web.must(follow[0], api.PostLogRequest{Lines: series(501, 502)})
		if got := reader.all(); len(got) != 502 || got[501] != "502" {
			t.Errorf("got %d lines ending in %s, want 502", len(got), got[len(got)-1])
		}
	})
}

// Readers share one follow lease, which ends shortly after the last one leaves.
func TestOneFollowForAll(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		var readers []*answer
		for range 3 {
			readers = append(readers, d.read(text, "shop/logs?follow=true"))
		}
		web.tell()
		past, follow := web.asked()
		if len(past) != 0 || len(follow) != 1 {
			t.Fatalf("leases = %+v and %+v, want only one follow lease", past, follow)
		}
		web.must(follow[0], api.PostLogRequest{Lines: series(1, 2)})
		web.must(follow[0], api.PostLogRequest{Lines: series(1, 2), Seq: 1}) // retry after a lost response
		for _, r := range readers {
			r.expect("each reader", "1, 2")
		}
		readers[0].leave()
		readers[1].leave()
		f.Clock.Advance(time.Minute)
		sweep(t, f)
		web.must(follow[0], api.PostLogRequest{Lines: series(3, 3)})
		readers[2].expect("the last reader", "3")
		readers[2].leave()
		if _, still := web.asked(); len(still) != 1 {
			t.Error("follow lease ended before the idle timeout")
		}
		f.Clock.Advance(31 * time.Second)
		sweep(t, f)
		if err := web.post(follow[0], api.PostLogRequest{Lines: series(4, 4)}); !errors.Is(err, api.NotFound) {
			t.Errorf("Post() after the idle timeout = %v, want NotFound", err)
		}
		if past, follow := web.asked(); len(past)+len(follow) != 0 || f.Count(t, "FROM log_leases") != 0 {
			t.Errorf("leases = %+v and %+v, want none in memory or the database", past, follow)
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
// the last line that the server received.
func TestRestarts(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		reader := d.read(text, "shop/logs?follow=true")
		web.tell()
		_, before := web.asked()
		web.must(before[0], api.PostLogRequest{Lines: series(1, 5), Seq: 7})
		_, again := web.asked()
		if last := again[0].After["dep_1"]; again[0].Seq != 7 || !last.Equal(line(5, "").At) {
			t.Errorf("lease position = %v, seq = %d; want line 5, seq 7", last, again[0].Seq)
		}
		sweep(t, f)
		reader.leave()

		f2 := f.Restarted()
		d, web = newDesk(t, f2), &work{web.WithServer(f2), t, web.n}
		_, after := web.asked()
		if len(after) != 1 || after[0].ID != before[0].ID || after[0].AppID != before[0].AppID {
			t.Fatalf("leases after restart = %+v, want %+v", after, before)
		}
		web.must(after[0], api.PostLogRequest{Lines: series(6, 6), Seq: 8})
		web.Heartbeat(t, api.HeartbeatRequest{})
		reader = d.read(text, "shop/logs?follow=true&after=dep_1@"+line(5, "").At.Format(time.RFC3339Nano))
		past, after := web.asked()
		if len(after) != 1 || after[0].ID != before[0].ID || !past[0].After["dep_1"].Equal(line(5, "").At) || past[0].Tail != nil {
			t.Fatalf("leases = %+v and %+v, want history after line 5 and the original follow lease", past, after)
		}
		web.tell(series(6, 6)...)
		web.must(after[0], api.PostLogRequest{Lines: series(7, 7), Seq: 9})
		reader.expect("reconnected reader", "6, 7")
		reader.leave()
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
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		stalled, leave := d.open(text, "shop/logs?follow=true")
		quick := d.read(text, "shop/logs?follow=true")
		web.tell()
		_, follow := web.asked()
		start, lines := time.Now(), series(1, 100)
		for i := range lines {
			lines[i].Line = strings.Repeat("x", 2000)
		}
		for i := range 50 {
			web.must(follow[0], api.PostLogRequest{Lines: lines})
			if got := len(quick.all()); got != 100 {
				t.Fatalf("fast reader got %d lines from post %d, want 100", got, i)
			}
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("posts blocked for %v, want 0", took)
		}
		slow := d.scan(stalled, leave)
		got := slow.all()
		missed := 0
		fmt.Sscanf(got[len(got)-1], "beckon: web-1: %d lines dropped", &missed)
		if missed == 0 || len(got)-1+missed != 5000 {
			t.Errorf("slow reader got %d lines and %q, want 5000 lines delivered or dropped", len(got)-1, got[len(got)-1])
		}
		web.must(follow[0], api.PostLogRequest{Lines: series(1, 1)})
		slow.expect("after catching up", "1")
	})
}

func TestPastWaitsForItsReader(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		stalled, leave := d.open(text, "shop/logs?tail=all")
		past, _ := web.asked()
		lines := series(1, 100)
		for i := range lines {
			lines[i].Line = strings.Repeat("x", 2000)
		}
		done := make(chan error)
		go func() {
			for i := range int64(20) {
				p := api.PostLogRequest{ID: past[0].ID, Seq: i + 1, DeploymentID: "dep_1", Lines: lines, End: i == 19}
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
		slow := d.scan(stalled, leave)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := slow.all(); len(got) != 2001 {
			t.Errorf("got %d lines, want 2000", len(got)-1)
		}
	})
}

func TestForeignLease(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web, other := d.node("web-1"), d.node("web-2")
		d.app("shop", web.Agent)
		reader := d.read(text, "shop/logs?follow=true")
		past, follow := web.asked()
		for _, l := range append(past, follow...) {
			if err := other.post(l, api.PostLogRequest{Lines: series(1, 1)}); !errors.Is(err, api.NotFound) {
				t.Errorf("Post() from another node = %v, want NotFound", err)
			}
		}
		if past, follow := other.asked(); len(past)+len(follow) != 0 {
			t.Errorf("other node's leases = %+v and %+v, want none", past, follow)
		}
		web.tell()
		reader.expect("the reader", "")
	})
}
