package node_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestNodeAwaitsApproval(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token, err := f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{})
		if err != nil || token.AutoApprove {
			t.Fatalf("a token approves unless it is told not to: %+v, %v", token.JoinToken, err)
		}
		_, err = join(t, f, token.Token, servertest.Key(t))
		servertest.WantCode(t, "a join without a hash", err, api.ApprovalRequired)
		if unused := f.Count(t, `FROM join_tokens WHERE used_at = 0`); unused != 1 {
			t.Error("the token was spent")
		}

		a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "web-1", Labels: api.Labels{"env": "prod"}}, api.JoinRequest{})
		if err := f.Authorize(t, a.ID); err != nil {
			t.Errorf("it may not call: %v", err)
		}
		beat := a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		if beat.Cursors.Commands != nil || beat.Cursors.Trust == nil || beat.Name != "web-1" {
			t.Errorf("its heartbeat is answered with %+v", beat)
		}
		n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web-1"})
		if err != nil || n.Status != api.StatusAwaiting || n.Presence != api.Online || *n.ApprovalAttemptsLeft != 5 {
			t.Errorf("operators see %+v, %v", n, err)
		}
		_, err = f.Commands.Send(t.Context(), api.SendCommandRequest{Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)})
		servertest.WantCode(t, "a command", err, api.NodeInactive)
		put := api.PutAppRequest{App: "shop", AppSpec: api.AppSpec{Image: "shop:1"}, Placement: api.Placement{Labels: api.Labels{"env": "prod"}}}
		if _, err := f.Apps.Put(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		_, err = f.Apps.Deploy(t.Context(), api.ChangeAppRequest{App: "shop"})
		servertest.WantCode(t, "a deploy by label", err, api.NoNodeMatches)

		for _, malformed := range []string{"K7QF-2M9", "K7QF-2M9XX", "K7QF-2M9!"} {
			_, err = f.Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: malformed})
			servertest.WantCode(t, malformed, err, api.Invalid)
		}
		_, err = f.Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: "0000-0000"})
		servertest.WantCode(t, "a wrong code", err, api.ApprovalCodeWrong)
		if n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web-1"}); err != nil || *n.ApprovalAttemptsLeft != 4 {
			t.Errorf("%d tries are left, %v", *n.ApprovalAttemptsLeft, err)
		}

		f.Clock.Advance(3 * 24 * time.Hour)
		waiter := f.Hub.Wait(a.ID)
		defer waiter.Done()
		if n, err = a.Approve(t); err != nil || n.Status != api.StatusActive || n.ApprovalAttemptsLeft != nil {
			t.Errorf("approved: %+v, %v", n, err)
		}
		select {
		case <-waiter.C():
		default:
			t.Error("the node is not woken")
		}
		if beat := a.Heartbeat(t, api.HeartbeatRequest{}); beat.Cursors.Commands == nil {
			t.Error("its cursors do not say that it is approved")
		}
		a.SendStop(t)
		_, err = a.Approve(t)
		servertest.WantCode(t, "once more", err, api.NotAwaitingApproval)
		want := []string{"node_joined", "node_approval_failed", "node_approved"}
		if kinds := f.EventKinds(t, a.ID); !slices.Equal(kinds, want) {
			t.Errorf("events %v, want %v", kinds, want)
		}
	})
}

// Codes that are tried at once, on two servers, are no more than five.
func TestWrongCodesLock(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "web-1"}, api.JoinRequest{})
		servers := []*servertest.Fleet{f, f.Restarted()}
		ends := race(20, func(i int) error {
			_, err := servers[i%2].Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: "0000-0000"})
			return err
		})
		if want := (map[api.Code]int{api.ApprovalCodeWrong: 5, api.ApprovalLocked: 15}); !maps.Equal(ends, want) {
			t.Errorf("want %v, got %v", want, ends)
		}
		_, err := a.Approve(t)
		servertest.WantCode(t, "the right code, too late", err, api.ApprovalLocked)
	})
}

// What a join with approval changes for others, its approval does.
func TestApprovalReplaces(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		machine := strings.Repeat("7", 64)
		old := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web-1"}, api.JoinRequest{MachineID: machine})
		next := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Replaces: "web-1"}, api.JoinRequest{MachineID: machine, Hostname: "reimaged"})
		if err := f.Authorize(t, old.ID); err != nil || next.Name == "web-1" {
			t.Errorf("before the approval web-1 is %s, %v", next.Name, err)
		}
		if n, err := next.Approve(t); err != nil || n.Name != "web-1" {
			t.Errorf("approved as %s, %v", n.Name, err)
		}
		servertest.WantCode(t, "the old node", f.Authorize(t, old.ID), api.NodeRevoked)
	})
}

// Whoever awaits approval keeps no machine out, and is itself kept out by who
// was approved first.
func TestAwaitingNodesReserveNoMachine(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		req := api.JoinRequest{MachineID: strings.Repeat("6", 64), Hostname: "db"}
		first := f.JoinUnapproved(t, api.CreateJoinTokenRequest{}, req)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "faster"}, req)
		for range api.MaxApprovalAttempts + 1 { // none of these is a wrong code
			_, err := first.Approve(t)
			servertest.WantCode(t, "the machine of another node", err, api.MachineEnrolled)
			if err != nil && !strings.Contains(err.Error(), "faster") {
				t.Errorf("it does not name the node: %v", err)
			}
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "faster"}); err != nil {
			t.Fatal(err)
		}
		if n, err := first.Approve(t); err != nil || n.Name != "db" {
			t.Errorf("approved as %s, %v", n.Name, err)
		}
	})
}
