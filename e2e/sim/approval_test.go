package sim

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// While a node awaits approval, its agent renews its certificate, logs the
// approval code at every start and fetches no commands. Approval activates it
// immediately and revokes the node it replaces.
func TestNodeCanBeApprovedDaysAfterJoining(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := simfleet.New(t)
		var log bytes.Buffer
		sim.Log = slog.New(slog.NewTextHandler(&log, nil))
		sim.StartServer()
		_, replaced := sim.Join("web-1", agent.Config{})
		cfg, joined := sim.JoinWithToken(api.CreateJoinTokenRequest{Replaces: "web-1"}, agent.Config{})
		if joined.ApprovalCode == "" || joined.Name == "web-1" {
			t.Fatalf("Join() = %+v, want an approval code and a temporary name", joined)
		}
		for range 6 {
			running := sim.StartAgent(cfg)
			time.Sleep(time.Minute)
			running.Stop()
			sim.StopServer() // simulating 12 hours of server timers would be slow
			time.Sleep(12 * time.Hour)
			sim.StartServer()
		}
		sim.StartAgent(cfg)
		time.Sleep(time.Hour + time.Minute)

		n := sim.Node(joined.NodeID)
		if n.Status != api.StatusAwaitingApproval || n.Presence != api.Online ||
			time.Until(*n.CertificateExpiresAt) < 10*time.Hour {
			t.Errorf("node is %s and %s, certificate expires %v; want it unapproved, online and renewed",
				n.Status, n.Presence, n.CertificateExpiresAt)
		}
		if n := sim.Node("web-1"); n.Status != api.StatusActive || n.ID != replaced.NodeID {
			t.Errorf("old node status before approval = %s, want active", n.Status)
		}
		synctest.Wait() // avoids a data race on log
		logged, command := log.String(), agent.ApproveCommand(joined.Name, joined.ApprovalCode)
		if n := strings.Count(logged, command); n != 8 {
			t.Errorf("approval code logged %d times, want 8 (7 starts and an hourly reminder)", n)
		}
		if strings.Contains(logged, string(api.AwaitingApproval)) {
			t.Errorf("agent made a request that requires approval:\n%s", logged)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.ApprovalCode != joined.ApprovalCode {
			t.Errorf("ReadStatus() = %+v, %v, want the approval code", s, err)
		}

		simfleet.Must(sim, api.ApproveNode, api.ApproveNodeRequest{Node: joined.NodeID, Code: joined.ApprovalCode})
		c := simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10},
			Node:         "web-1",
			Kind:         "stop",
			Payload:      []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if !c.State.Terminal() || c.NodeID != joined.NodeID ||
			c.AckedAt == nil || c.AckedAt.Sub(c.CreatedAt) > time.Second {
			t.Errorf("command = %+v, want it acked by the new node within 1s and finished", c)
		}
		if n := sim.Node(replaced.NodeID); n.Status != api.StatusRevoked {
			t.Errorf("old node status after approval = %s, want revoked", n.Status)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.ApprovalCode != "" || s.Name != "web-1" {
			t.Errorf("ReadStatus() = %+v, %v, want name web-1 and no approval code", s, err)
		}
	})
}
