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
func (f *fixture) deployToTwoNodes(name string) (web1, web2 *fakeNode) {
	f.t.Helper()
	join := func(name string) *fakeNode {
		n := f.JoinWith(f.t, api.CreateJoinTokenRequest{Name: name, Labels: api.Labels{"role": "web"}},
			api.JoinRequest{})
		n.Heartbeat(f.t, api.HeartbeatRequest{})
		return &fakeNode{n, f.t, map[string]int64{}}
	}
	web1, web2 = join("web-1"), join("web-2")
	req := api.PutAppRequest{
		App: name, AppDefinition: servertest.Definition("x", api.Placement{Labels: api.Labels{"role": "web"}}),
	}
	req.Rollout = api.RolloutPolicy{Canary: new(0), MaxParallel: "100%"}
	if _, err := f.Apps.Put(f.t.Context(), req); err != nil {
		f.t.Fatal(err)
	}
	f.deploy(name)
	return web1, web2
}

func (f *fixture) deploy(name string) {
	f.t.Helper()
	if _, err := f.Apps.Deploy(f.t.Context(), api.DeployAppRequest{App: name}); err != nil {
		f.t.Fatal(err)
	}
}

func TestTextNDJSONAndSSEOutput(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web1, web2 := fx.deployToTwoNodes("shop")
		colored := line(1, "\x1b[31m<red>\x1b[0m\x07")
		for _, c := range []struct{ accept, query, want string }{
			{acceptText, "", "web-1 | <red>, beckon: web-2: no log, end"},
			{acceptText, "?node=web-1", "<red>, end"},
			{
				acceptNDJSON, "", `{"node":"web-1","instance_id":"c1","at":"2026-11-30T12:00:01Z",` +
					`"stream":"stdout","line":"\u001b[31m<red>\u001b[0m\u0007"}, ` +
					`{"node":"web-2","note":"web-2: no log"}, end`,
			},
			{acceptSSE, "?node=web-1", `id: c1@2026-11-30T12:00:01Z, event: line, ` +
				`data: {"node":"web-1","instance_id":"c1","at":"2026-11-30T12:00:01Z",` +
				`"stream":"stdout","line":"\u001b[31m\u003cred\u003e\u001b[0m\u0007"}, , end`},
			{acceptSSE, "?node=web-2", `event: note, data: {"node":"web-2","note":"web-2: no log"}, , end`},
		} {
			reader := fx.read(c.accept, "shop/logs"+c.query)
			web1.sendHistory(colored)
			history, _ := web2.leases()
			for _, l := range history {
				web2.mustPost(l, api.PostLogRequest{Note: "no log", End: true})
			}
			reader.expect(c.accept+c.query, c.want)
		}
	})
}

// The reader gets a note for each unavailable node and does not wait for
// offline ones.
func TestUnavailableNodes(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web1, web2 := fx.deployToTwoNodes("shop")
		f.Clock.Advance(time.Minute)
		web1.Heartbeat(t, api.HeartbeatRequest{})
		history, following := fx.read(acceptText, "shop/logs"), fx.read(acceptText, "shop/logs?follow=true")
		history.expect("immediately", "beckon: web-2 has been offline since 2026-11-30 12:00:00 UTC")
		web1.sendHistory(line(1, "here"))
		history.expect("after web-1 responds", "web-1 | here, end")
		following.expect("follower", "beckon: web-2 has been offline since 2026-11-30 12:00:00 UTC, web-1 | here")

		web2.Heartbeat(t, api.HeartbeatRequest{})
		web2.sendHistory(line(2, "back"))
		following.expect("after web-2 returns", "web-2 | back")

		history = fx.read(acceptText, "shop/logs?node=web-1")
		time.Sleep(19 * time.Second)
		history.expect("before the timeout", "")
		time.Sleep(5 * time.Second)
		history.expect("after the timeout", "beckon: web-1 is online but sent no logs within 20s, end")
		if old, _ := web1.leases(); len(old) != 0 {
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
func TestFollowTracksPlacement(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web, other := fx.node("web-1"), fx.node("web-2")
		req := api.PutAppRequest{App: "shop", AppDefinition: servertest.Definition("x", api.Placement{Node: "web-1"})}
		if _, err := f.Apps.Put(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		undeployed := fx.read(acceptText, "shop/logs")
		undeployed.expect("before the first deploy", "beckon: shop is not deployed on any node, end")
		reader := fx.read(acceptText, "shop/logs?follow=true")
		fx.deployTo("shop", web.Agent)
		time.Sleep(3 * time.Second)
		web.sendHistory(line(1, "one"))
		fx.deployTo("shop", other.Agent)
		time.Sleep(3 * time.Second)
		other.sendHistory(line(2, "two"))
		reader.expect("after moving", "beckon: shop is not deployed on any node, one, web-2 | two")
		f.Exec(t, "DELETE FROM revisions")
		f.Exec(t, "DELETE FROM apps")
		time.Sleep(3 * time.Second)
		reader.expect("after removal", "beckon: shop was removed, end")
	})
}

// Idle streams get keepalives in the formats that support them.
func TestKeepalive(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		all := map[string]*logStream{}
		for _, accept := range []string{acceptText, acceptNDJSON, acceptSSE} {
			all[accept] = fx.read(accept, "shop/logs?follow=true")
		}
		web.sendHistory()
		time.Sleep(35 * time.Second)
		all[acceptText].expect("text", "")
		all[acceptNDJSON].expect("NDJSON", ", ")
		all[acceptSSE].expect("SSE", ": keepalive, , : keepalive, ")
		_, follow := web.leases()
		web.mustPost(follow[0], api.PostLogRequest{Lines: numberedLines(1, 1)})
		all[acceptText].expect("text after idling", "1")
	})
}

func TestReadErrors(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		web := fx.node("web-1")
		fx.deployTo("shop", web.Agent)
		for target, want := range map[string]int{
			"nothing/logs": http.StatusNotFound, "shop/logs?node=nobody": http.StatusNotFound,
		} {
			if res, disconnect := fx.open(acceptText, target); res.StatusCode != want {
				t.Errorf("GET %s: status = %s, want %d", target, res.Status, want)
			} else {
				disconnect()
			}
		}
		var disconnects []func()
		for range 200 {
			_, disconnect := fx.open(acceptText, "shop/logs?follow=true")
			disconnects = append(disconnects, disconnect)
		}
		res, disconnect := fx.open(acceptText, "shop/logs")
		defer disconnect()
		if res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("status over the reader limit = %s, want 503", res.Status)
		}
		disconnects[0]()
		next := fx.read(acceptText, "shop/logs")
		web.sendHistory(line(1, strings.Repeat("x", 10)))
		next.expect("after a reader disconnects", "xxxxxxxxxx, end")
		for _, disconnect := range disconnects {
			disconnect()
		}
	})
}

func TestLogsAreFilteredByService(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		fx := newFixture(t, f)
		n := fx.node("node-1")
		def := api.AppDefinition{Compose: `services: {web: {image: x, scale: 2}, db: {image: x}}`}
		if _, err := f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "shop", AppDefinition: def}); err != nil {
			t.Fatal(err)
		}
		res, disconnect := fx.open(acceptText, "shop/logs?service=typo")
		if fx.scan(res, disconnect).drain(); res.StatusCode != 404 {
			t.Errorf("status for an unknown service = %d, want 404", res.StatusCode)
		}
		web := fx.read(acceptText, "shop/logs?follow=true&service=web")
		db := fx.read(acceptText, "shop/logs?follow=true&service=db")
		n.sendHistory(line(5, "old"))
		_, follow := n.leases()
		for _, l := range follow {
			// This line is older than the last history line, but it comes from another
			// instance, so it must not be dropped as a duplicate.
			n.mustPost(l, api.PostLogRequest{InstanceID: "c2", Service: l.Services[0], Replica: 2, Lines: numberedLines(1, 1)})
		}
		web.expect("two replicas", "old, web.2 | 1")
		db.expect("one replica", "old, 1")

		if err := f.Logs.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.Agent = n.WithServer(f.Restarted())
		_, restored := n.leases()
		if len(restored) != 2 || restored[0].App != "shop" || restored[0].Services[0] != follow[0].Services[0] {
			t.Errorf("leases after a restart = %+v, want %+v", restored, follow)
		}
	})
}
