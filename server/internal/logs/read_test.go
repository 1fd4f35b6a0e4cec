package logs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// fleetwide is an app on two nodes, by labels.
func (d *desk) fleetwide(name string) (one, two *work) {
	d.t.Helper()
	join := func(name string) *work {
		n := d.JoinWith(d.t, api.CreateJoinTokenRequest{Name: name, Labels: api.Labels{"role": "web"}}, api.JoinRequest{})
		n.Heartbeat(d.t, api.HeartbeatRequest{})
		return &work{n, d.t, map[string]int64{}}
	}
	one, two = join("web-1"), join("web-2")
	req := api.PutAppRequest{App: name, AppSpec: api.AppSpec{Image: "x"}, Placement: api.Placement{Labels: api.Labels{"role": "web"}}}
	if _, err := d.Apps.Put(d.t.Context(), req); err != nil {
		d.t.Fatal(err)
	}
	d.deploy(name)
	return one, two
}

func (d *desk) deploy(name string) {
	d.t.Helper()
	if _, err := d.Apps.Deploy(d.t.Context(), api.ChangeAppRequest{App: name}); err != nil {
		d.t.Fatal(err)
	}
}

func TestForms(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		one, two := d.fleetwide("shop")
		wild := line(1, "\x1b[31m<red>\x1b[0m\x07")
		for _, c := range []struct{ accept, query, want string }{
			{text, "", "web-1 | <red>, beckon: web-2: no log, end"},
			{text, "?node=web-1", "<red>, end"},
			{ndjson, "", `{"node":"web-1","deployment_id":"dep_1","at":"2026-11-30T12:00:01Z","stream":"stdout","line":"\u001b[31m<red>\u001b[0m\u0007"}, ` +
				`{"node":"web-2","note":"web-2: no log"}, end`},
			{sse, "?node=web-1", `id: dep_1@2026-11-30T12:00:01Z, event: line, ` +
				`data: {"node":"web-1","deployment_id":"dep_1","at":"2026-11-30T12:00:01Z","stream":"stdout","line":"\u001b[31m\u003cred\u003e\u001b[0m\u0007"}, , end`},
			{sse, "?node=web-2", `event: note, data: {"node":"web-2","note":"web-2: no log"}, , end`},
		} {
			reader := d.read(c.accept, "shop/logs"+c.query)
			one.tell(wild)
			past, _ := two.asked()
			for _, l := range past {
				two.must(l, api.PostLogRequest{Note: "no log", End: true})
			}
			reader.expect(c.accept+c.query, c.want)
		}
	})
}

// Of each node that does not answer the reader learns why, and does not wait for
// one that is away.
func TestSilentNodes(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		one, two := d.fleetwide("shop")
		f.Clock.Advance(time.Minute)
		one.Heartbeat(t, api.HeartbeatRequest{})
		past, following := d.read(text, "shop/logs"), d.read(text, "shop/logs?follow=true")
		past.expect("at once", "beckon: web-2 is offline since 2026-11-30 12:00:00 UTC")
		one.tell(line(1, "here"))
		past.expect("when the other has answered", "web-1 | here, end")
		following.expect("who follows", "beckon: web-2 is offline since 2026-11-30 12:00:00 UTC, web-1 | here")

		two.Heartbeat(t, api.HeartbeatRequest{})
		two.tell(line(2, "back"))
		following.expect("when it is back", "web-2 | back")

		past = d.read(text, "shop/logs?node=web-1")
		time.Sleep(19 * time.Second)
		past.expect("a node that takes its time", "")
		time.Sleep(5 * time.Second)
		past.expect("a node that hangs", "beckon: web-1 is online, but has not sent its lines within 20s, end")
		if old, _ := one.asked(); len(old) != 0 {
			t.Errorf("it is asked for %+v, which nobody reads", old)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web-1"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		following.expect("a revoked node", "beckon: web-1 is revoked: nothing more comes from it")
	})
}

// Who follows an app follows it to new nodes, and to its end.
func TestFollowWherever(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web, other := d.node("web-1"), d.node("web-2")
		req := api.PutAppRequest{App: "shop", AppSpec: api.AppSpec{Image: "x"}, Placement: api.Placement{Node: "web-1"}}
		if _, err := f.Apps.Put(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		d.read(text, "shop/logs").expect("before the first deploy", "beckon: shop is deployed nowhere, end")
		reader := d.read(text, "shop/logs?follow=true")
		d.app("shop", web.Agent)
		time.Sleep(3 * time.Second)
		web.tell(line(1, "one"))
		d.app("shop", other.Agent)
		time.Sleep(3 * time.Second)
		other.tell(line(2, "two"))
		reader.expect("wherever it is", "beckon: shop is deployed nowhere, one, web-2 | two")
		f.Exec(t, "DELETE FROM apps")
		time.Sleep(3 * time.Second)
		reader.expect("its end", "beckon: shop was removed, end")
	})
}

// A quiet log is kept alive where its form has a way to do so.
func TestKeepalive(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		all := map[string]*answer{}
		for _, accept := range []string{text, ndjson, sse} {
			all[accept] = d.read(accept, "shop/logs?follow=true")
		}
		web.tell()
		time.Sleep(35 * time.Second)
		all[text].expect("text", "")
		all[ndjson].expect("NDJSON", ", ")
		all[sse].expect("SSE", ": keepalive, , : keepalive, ")
		_, follow := web.asked()
		web.must(follow[0], api.PostLogRequest{Lines: series(1, 1)})
		all[text].expect("text after silence", "1")
	})
}

func TestRefusals(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		for target, want := range map[string]int{"nothing/logs": http.StatusNotFound, "shop/logs?node=nobody": http.StatusNotFound} {
			if res, leave := d.open(text, target); res.StatusCode != want {
				t.Errorf("%s: %s", target, res.Status)
			} else {
				leave()
			}
		}
		var leaves []func()
		for range 200 {
			_, leave := d.open(text, "shop/logs?follow=true")
			leaves = append(leaves, leave)
		}
		res, leave := d.open(text, "shop/logs")
		defer leave()
		if res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("one reader too many: %s", res.Status)
		}
		leaves[0]()
		again := d.read(text, "shop/logs")
		web.tell(line(1, strings.Repeat("x", 10)))
		again.expect("after one has left", "xxxxxxxxxx, end")
		for _, leave := range leaves {
			leave()
		}
	})
}
