package logs_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// These tests run several servers on one database. A lease is a server's request for a
// node to send logs, and the server that created it is its owner. If the node sends the
// lines to another server, they are relayed to the owner through the database.
//
// Each *servertest.Fleet holds the services of a single server, so a test with two
// servers has two Fleet values.

// runRelay runs a server's log relay until stop is called or the test ends.
func runRelay(t *testing.T, f *servertest.Fleet) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { f.Logs.Run(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// openLogStream opens a log stream on a server, outside synctest.
func openLogStream(t *testing.T, f *servertest.Fleet, req api.AppLogsRequest) *bufio.Scanner {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := f.Logs.Read(w, r, req); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	res, err := (&http.Client{Timeout: time.Minute}).Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { res.Body.Close() })
	return bufio.NewScanner(res.Body)
}

// awaitLeases long-polls, as an agent does, until the node has n leases.
func awaitLeases(t *testing.T, a *servertest.Agent, n int) []api.LogLease {
	t.Helper()
	ctx, cancel := context.WithTimeout(a.Context(t.Context()), 20*time.Second)
	defer cancel()
	for etag := ""; ; {
		cursors, err := a.Heartbeats.Cursors(ctx, api.CursorsRequest{IfNoneMatch: etag, WaitS: 25})
		res, listErr := a.Logs.Leases(ctx, api.LogLeasesRequest{})
		if err := errors.Join(err, listErr); err != nil {
			t.Fatalf("waiting for %d leases: %v", n, err)
		}
		if etag = cursors.ETag(); len(res.Leases) == n {
			return res.Leases
		}
	}
}

// checkTail reads a log from readerServer while the agent posts it in batches of 80 KB.
// Each batch goes to one server and is then repeated on the other.
func checkTail(t *testing.T, readerServer, other *servertest.Fleet, batches int) {
	const perBatch = 40
	text := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", 1990)) }
	node := other.Join(t, "web-1")
	(&fixture{Fleet: other, t: t}).deployTo("shop", node)
	runRelay(t, readerServer)
	runRelay(t, other)
	reader := openLogStream(t, readerServer, api.AppLogsRequest{App: "shop", Tail: "all"})
	lease := awaitLeases(t, node, 1)[0]
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		servers := []*servertest.Fleet{readerServer, other}
		for i := range batches {
			p := api.PostLogRequest{ID: lease.ID, Seq: int64(i + 1), InstanceID: "c1", End: i == batches-1}
			for j := range perBatch {
				p.Lines = append(p.Lines, line(i*perBatch+j, text(i*perBatch+j)))
			}
			for _, server := range []*servertest.Fleet{servers[i%2], servers[1-i%2]} {
				_, err := server.Logs.Post(node.Context(t.Context()), p)
				if err != nil && (!p.End || !errors.Is(err, api.NotFound)) {
					t.Errorf("Post(%d) = %v", p.Seq, err)
					return
				}
			}
		}
	})
	n := 0
	for ; reader.Scan(); n++ {
		if reader.Text() != text(n) {
			t.Fatalf("line %d = %.30q", n, reader.Text())
		}
	}
	if n != batches*perBatch || reader.Err() != nil {
		t.Errorf("got %d lines, %v; want %d", n, reader.Err(), batches*perBatch)
	}
	awaitLeases(t, node, 0)
	if n := other.Count(t, "FROM log_batches"); n != 0 {
		t.Errorf("%d batches remain in the database", n)
	}
}

func TestTailAcrossServers(t *testing.T) {
	a, b := servertest.Pair(t)
	checkTail(t, a, b, 25)
}

func TestTailWhileBusIsDown(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for _, side := range []string{"reader", "agent"} {
		t.Run(side, func(t *testing.T) {
			connected, disconnected, proxy := servertest.PairBehindProxy(t)
			proxy.BlockBus()
			if side == "reader" {
				checkTail(t, disconnected, connected, 6)
			} else {
				checkTail(t, connected, disconnected, 6)
			}
		})
	}
}

// withStoppedOwner follows a log on one server, delivers line 1 and stops that server's
// relay. It then connects the node to another server and calls fn.
func withStoppedOwner(t *testing.T, fn func(*testing.T, *fixture, *fakeNode, api.LogLease, *logStream)) {
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	synctest.Test(t, func(t *testing.T) {
		owner := newFixture(t, servertest.New(t, url))
		web := owner.node("web-1")
		owner.deployTo("shop", web.Agent)
		reader := owner.read(acceptText, "shop/logs?follow=true")
		web.sendHistory()
		_, follow := web.leases()
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 1)})
		reader.expect("first line", "1")
		owner.stopRelay()
		web.Agent = web.WithServer(owner.Restarted())
		fn(t, owner, web, follow[0], reader)
	})
}

func TestLeasesExpireAfterOwnerStops(t *testing.T) {
	withStoppedOwner(t, func(t *testing.T, _ *fixture, web *fakeNode, lease api.LogLease, _ *logStream) {
		sweep(t, web.Fleet)
		secret := api.PostLogRequest{Lines: []api.LogLine{line(2, "confidential")}}
		web.mustPost(lease, secret)
		web.mustPost(lease, secret)
		if n := web.Count(t, `FROM log_batches WHERE position('confidential' IN sealed) = 0`); n != 2 {
			t.Errorf("got %d encrypted batches, want 2", n)
		}
		servertest.WantCode(t, "Post() to a full queue", web.post(lease, secret), api.Unavailable)
		if _, follow := web.leases(); len(follow) != 1 || follow[0].Seq != 3 {
			t.Errorf("leases = %+v, want one with seq 3", follow)
		}

		web.Clock.Advance(31 * time.Second)
		sweep(t, web.Fleet)
		servertest.WantCode(t, "Post() after the expiry", web.post(lease, secret), api.NotFound)
		for _, table := range []string{"log_owners", "log_leases", "log_batches"} {
			if n := web.Count(t, "FROM "+table); n != 0 {
				t.Errorf("table %s has %d rows, want 0", table, n)
			}
		}
	})
}

// If a lease expires while its owner is unavailable, its queued lines are deleted. When
// the owner recovers, it requests those lines again with a new lease.
func TestExpiredLeasesAreReplaced(t *testing.T) {
	withStoppedOwner(t, func(t *testing.T, owner *fixture, web *fakeNode, old api.LogLease, reader *logStream) {
		web.mustPost(old, api.PostLogRequest{Lines: numberedLines(2, 3)})
		web.Clock.Advance(31 * time.Second)
		web.WithServer(owner.Fleet).Heartbeat(t, api.HeartbeatRequest{})
		sweep(t, web.Fleet)
		sweep(t, owner.Fleet)
		_, follow := web.leases()
		if len(follow) != 1 || follow[0].ID == old.ID || !follow[0].After["c1"].Equal(line(1, "").At) {
			t.Fatalf("leases = %+v, want a new one after line 1", follow)
		}
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(2, 3)})
		sweep(t, owner.Fleet)
		reader.expect("after the outage", "2, 3")
	})
}

func TestCorruptBatchIsReported(t *testing.T) {
	withStoppedOwner(t, func(t *testing.T, owner *fixture, web *fakeNode, lease api.LogLease, reader *logStream) {
		web.mustPost(lease, api.PostLogRequest{Lines: numberedLines(2, 2)})
		web.Exec(t, `UPDATE log_batches SET sealed = sealed || 'x'`)
		sweep(t, owner.Fleet)
		reader.expect("reader", "beckon: web-1: lines were lost because they were corrupted in the database")
	})
}
