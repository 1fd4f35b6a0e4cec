package logs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// deployToTwoNodes joins two nodes and deploys an app to both by label.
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

// The reader gets a note for each unavailable node and does not wait for
// offline ones.
func TestSilentNodes(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		one, two := d.fleetwide("shop")
		f.Clock.Advance(time.Minute)
		one.Heartbeat(t, api.HeartbeatRequest{})
		past, following := d.read(text, "shop/logs"), d.read(text, "shop/logs?follow=true")
		past.expect("immediately", "beckon: web-2 has been offline since 2026-11-30 12:00:00 UTC")
		one.tell(line(1, "here"))
		past.expect("after web-1 responds", "web-1 | here, end")
		following.expect("follower", "beckon: web-2 has been offline since 2026-11-30 12:00:00 UTC, web-1 | here")

		two.Heartbeat(t, api.HeartbeatRequest{})
		two.tell(line(2, "back"))
		following.expect("after web-2 returns", "web-2 | back")

		past = d.read(text, "shop/logs?node=web-1")
		time.Sleep(19 * time.Second)
		past.expect("before the timeout", "")
		time.Sleep(5 * time.Second)
		past.expect("after the timeout", "beckon: web-1 is online but sent no logs within 20s, end")
		if old, _ := one.asked(); len(old) != 0 {
			t.Errorf("history leases after the timeout = %+v, want none", old)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web-1"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		following.expect("a revoked node", "beckon: web-1 is revoked and will send no more logs")
	})
}

// Following picks up new nodes and ends when the app is removed.
func TestFollowWherever(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web, other := d.node("web-1"), d.node("web-2")
		req := api.PutAppRequest{App: "shop", AppSpec: api.AppSpec{Image: "x"}, Placement: api.Placement{Node: "web-1"}}
		if _, err := f.Apps.Put(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		d.read(text, "shop/logs").expect("before the first deploy", "beckon: shop is not deployed on any node, end")
		reader := d.read(text, "shop/logs?follow=true")
		d.app("shop", web.Agent)
		time.Sleep(3 * time.Second)
		web.tell(line(1, "one"))
		d.app("shop", other.Agent)
		time.Sleep(3 * time.Second)
		other.tell(line(2, "two"))
		reader.expect("after moving", "beckon: shop is not deployed on any node, one, web-2 | two")
		f.Exec(t, "DELETE FROM apps")
		time.Sleep(3 * time.Second)
		reader.expect("after removal", "beckon: shop was removed, end")
	})
}

// Idle streams get keepalives in the formats that support them.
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
		all[text].expect("text after idling", "1")
	})
}

func TestRefusals(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		d := newDesk(t, f)
		web := d.node("web-1")
		d.app("shop", web.Agent)
		for target, want := range map[string]int{"nothing/logs": http.StatusNotFound, "shop/logs?node=nobody": http.StatusNotFound} {
			if res, leave := d.open(text, target); res.StatusCode != want {
				t.Errorf("GET %s: status = %s, want %d", target, res.Status, want)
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
			t.Errorf("status over the reader limit = %s, want 503", res.Status)
		}
		leaves[0]()
		again := d.read(text, "shop/logs")
		web.tell(line(1, strings.Repeat("x", 10)))
		again.expect("after a reader disconnects", "xxxxxxxxxx, end")
		for _, leave := range leaves {
			leave()
		}
	})
}
