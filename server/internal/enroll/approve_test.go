package enroll_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestNodeAwaitsApproval(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token, err := f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{})
		if err != nil || token.AutoApprove {
			t.Fatalf("CreateToken() = %+v, %v; want AutoApprove false by default", token.JoinToken, err)
		}
		_, err = join(t, f, token.Token, servertest.Key(t))
		servertest.WantCode(t, "join without an approval hash", err, api.ApprovalRequired)
		if unused := f.Count(t, `FROM join_tokens WHERE used_at = 0`); unused != 1 {
			t.Error("rejected join consumed the token")
		}

		a := f.JoinUnapproved(t,
			api.CreateJoinTokenRequest{Name: "web-1", Labels: api.Labels{"env": "prod"}}, api.JoinRequest{})
		if err := f.Authorize(t, a.ID); err != nil {
			t.Errorf("Authorize() before approval = %v, want nil", err)
		}
		res := a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		if res.Cursors.Commands != nil || res.Cursors.Trust == nil || res.Name != "web-1" {
			t.Errorf("Heartbeat() = %+v, want the name and trust cursor but no commands cursor", res)
		}
		n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web-1"})
		if err != nil || n.Status != api.StatusAwaitingApproval || n.Presence != api.Online ||
			*n.ApprovalAttemptsLeft != 5 {
			t.Errorf("Get() = %+v, %v; want online and awaiting approval with 5 attempts left", n, err)
		}
		_, err = f.Commands.Send(t.Context(), api.SendCommandRequest{
			Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		servertest.WantCode(t, "command before approval", err, api.NodeInactive)
		put := api.PutAppRequest{
			App:           "shop",
			AppDefinition: servertest.Definition("shop:1", api.Placement{Labels: api.Labels{"env": "prod"}}),
		}
		if _, err := f.Apps.Put(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		_, err = f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "shop"})
		servertest.WantCode(t, "deploy by label before approval", err, api.NoNodeMatches)

		for _, malformed := range []string{"K7QF-2M9", "K7QF-2M9XX", "K7QF-2M9!"} {
			_, err = f.Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: malformed})
			servertest.WantCode(t, malformed, err, api.Invalid)
		}
		_, err = f.Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: "0000-0000"})
		servertest.WantCode(t, "wrong code", err, api.ApprovalCodeWrong)
		n, err = f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web-1"})
		if err != nil || *n.ApprovalAttemptsLeft != 4 {
			t.Errorf("attempts left = %d, %v; want 4", *n.ApprovalAttemptsLeft, err)
		}

		f.Clock.Advance(3 * 24 * time.Hour)
		sub := f.Hub.Subscribe(a.ID)
		defer sub.Unsubscribe()
		if n, err = a.Approve(t); err != nil || n.Status != api.StatusActive || n.ApprovalAttemptsLeft != nil {
			t.Errorf("Approve() = %+v, %v; want an active node", n, err)
		}
		select {
		case <-sub.C():
		default:
			t.Error("approval did not nudge the node")
		}
		if res := a.Heartbeat(t, api.HeartbeatRequest{}); res.Cursors.Commands == nil {
			t.Error("commands cursor is missing after approval")
		}
		a.SendStop(t)
		_, err = a.Approve(t)
		servertest.WantCode(t, "second approval", err, api.NotAwaitingApproval)
		want := []string{"node_joined", "node_approval_failed", "node_approved"}
		if kinds := f.EventKinds(t, a.ID); !slices.Equal(kinds, want) {
			t.Errorf("events = %v, want %v", kinds, want)
		}
	})
}

// The attempt limit also holds for concurrent requests to two servers.
func TestApprovalLocksAfterWrongCodes(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "web-1"}, api.JoinRequest{})
		servers := []*servertest.Fleet{f, f.Restarted()}
		counts := runConcurrently(20, func(i int) error {
			_, err := servers[i%2].Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: "web-1", Code: "0000-0000"})
			return err
		})
		if want := (map[api.Code]int{api.ApprovalCodeWrong: 5, api.ApprovalLocked: 15}); !maps.Equal(counts, want) {
			t.Errorf("error counts = %v, want %v", counts, want)
		}
		_, err := a.Approve(t)
		servertest.WantCode(t, "correct code after lockout", err, api.ApprovalLocked)
	})
}

func TestReplacedNodeIsRevokedOnApproval(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		machine := strings.Repeat("7", 64)
		old := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web-1"}, api.JoinRequest{MachineID: machine})
		next := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Replaces: "web-1"}, api.JoinRequest{
			MachineID: machine, Hostname: "reimaged",
		})
		if err := f.Authorize(t, old.ID); err != nil || next.Name == "web-1" {
			t.Errorf("before approval: new node is named %s, old node's Authorize() = %v; want another name and nil",
				next.Name, err)
		}
		if n, err := next.Approve(t); err != nil || n.Name != "web-1" {
			t.Errorf("Approve() = %s, %v; want web-1", n.Name, err)
		}
		servertest.WantCode(t, "replaced node", f.Authorize(t, old.ID), api.NodeRevoked)
	})
}

// An unapproved node does not reserve its machine ID, and cannot be approved
// while an active node has that ID.
func TestUnapprovedNodeDoesNotReserveMachine(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		req := api.JoinRequest{MachineID: strings.Repeat("6", 64), Hostname: "db"}
		first := f.JoinUnapproved(t, api.CreateJoinTokenRequest{}, req)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "primary-db"}, req)
		for range api.MaxApprovalAttempts + 1 { // these failures must not count as attempts
			_, err := first.Approve(t)
			servertest.WantCode(t, "machine already enrolled", err, api.MachineEnrolled)
			if err != nil && !strings.Contains(err.Error(), "primary-db") {
				t.Errorf("Approve() = %v, want the conflicting node's name", err)
			}
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "primary-db"}); err != nil {
			t.Fatal(err)
		}
		if n, err := first.Approve(t); err != nil || n.Name != "db" {
			t.Errorf("Approve() = %s, %v; want db", n.Name, err)
		}
	})
}
