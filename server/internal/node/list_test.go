package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestQueuedCommandShowsNodeOnlineStatus(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	c := a.SendStop(t)
	check := func(want string) {
		t.Helper()
		if got := f.CommandStatus(t, c.ID).WaitingOn; got != want {
			t.Errorf("WaitingOn = %q, want %q", got, want)
		}
	}
	check("node web, not seen yet")
	a.Heartbeat(t, api.HeartbeatRequest{})
	check("node web, online")
	f.Clock.Advance(servertest.OfflineAfter)
	check("node web, offline, last seen 2026-11-30T12:00:00Z")
	check("node web, offline, last seen " + f.Clock.Now().Add(-servertest.OfflineAfter).Format(time.RFC3339))
}

func TestListFilters(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		type filter = api.ListNodesRequest
		check := func(req filter, want string) {
			t.Helper()
			var names []string
			for req.Limit = 1; ; {
				page, err := f.Nodes.List(t.Context(), req)
				if err != nil {
					t.Fatal(err)
				}
				for _, n := range page.Items {
					names = append(names, n.Name)
				}
				if req.After = page.Next; page.Next == "" {
					break
				}
			}
			if got := strings.Join(names, " "); got != want {
				t.Errorf("List(%+v) = %q, want %q", req, got, want)
			}
		}
		join := func(name, hostname string, labels api.Labels) *servertest.Agent {
			return f.JoinWith(t, api.CreateJoinTokenRequest{Name: name, Labels: labels},
				api.JoinRequest{Hostname: hostname})
		}
		web := join("web", "Rack-7", api.Labels{"site": "a&b", "role": "web"})
		db := join("db", "rack-8", api.Labels{"site": "a&b", "note": `"role":"web`, "old-role": "web"})
		check(filter{Search: "WE"}, "web")
		f.Token(t, api.CreateJoinTokenRequest{Name: "west"})
		check(filter{Search: "WE"}, "web west")
		check(filter{Search: "WE", Joined: true}, "web")
		check(filter{Joined: true}, "db web")
		check(filter{Search: "rack"}, "db web")
		check(filter{Search: "%"}, "")
		check(filter{Label: "site=a&b"}, "db web")
		check(filter{Label: "site=a"}, "")
		check(filter{Label: "site=a&b, role=web"}, "web")

		db.Heartbeat(t, api.HeartbeatRequest{})
		f.Clock.Advance(servertest.OfflineAfter)
		web.Heartbeat(t, api.HeartbeatRequest{})
		check(filter{Presence: api.Online}, "web")
		check(filter{Presence: api.Offline}, "db")
		check(filter{Presence: api.PresenceUnknown}, "west")

		f.UpdateNode(t, api.UpdateNodeRequest{Node: "db", SetLabels: api.Labels{"role": "web"}})
		check(filter{Label: "role=web"}, "db web")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web"}); err != nil {
			t.Fatal(err)
		}
		check(filter{Status: api.StatusRevoked}, "web")
		check(filter{Presence: api.Online}, "")
	})
}
