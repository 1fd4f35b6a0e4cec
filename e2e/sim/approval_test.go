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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// A node that nobody approves for three days keeps its certificate and shows its
// code, after each start of its machine. What rests until then begins with the
// approval.
func TestThreeDaysAwaitingApproval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		var log bytes.Buffer
		sc.Log = slog.New(slog.NewTextHandler(&log, nil))
		sc.StartServer()
		_, replaced := sc.Join("web-1", agent.Config{})
		cfg, joined := sc.JoinWithToken(api.CreateJoinTokenRequest{Replaces: "web-1"}, agent.Config{})
		if joined.ApprovalCode == "" || joined.Name == "web-1" {
			t.Fatalf("joined as %+v", joined)
		}
		for range 6 {
			p := sc.StartAgent(cfg)
			time.Sleep(time.Minute)
			p.Stop()
			sc.StopServer() // each second that it is up costs a real moment
			time.Sleep(12 * time.Hour)
			sc.StartServer()
		}
		sc.StartAgent(cfg)
		time.Sleep(time.Hour + time.Minute)

		n := sc.Node(joined.NodeID)
		if n.Status != api.StatusAwaiting || n.Presence != api.Online || time.Until(*n.CertificateExpiresAt) < 10*time.Hour {
			t.Errorf("after three days it is %s and %s, with a certificate until %v", n.Status, n.Presence, n.CertificateExpiresAt)
		}
		if n := sc.Node("web-1"); n.Status != api.StatusActive || n.ID != replaced.NodeID {
			t.Errorf("the node that it is to replace is %s", n.Status)
		}
		synctest.Wait() // nobody writes to the log
		logged, command := log.String(), agent.ApproveCommand(joined.Name, joined.ApprovalCode)
		if n := strings.Count(logged, command); n != 8 {
			t.Errorf("the log shows the code %d times, want once for each of 7 starts and after an hour", n)
		}
		if strings.Contains(logged, string(api.AwaitingApproval)) {
			t.Errorf("the agent asked for work:\n%s", logged)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.ApprovalCode != joined.ApprovalCode {
			t.Errorf("the status says %+v, %v", s, err)
		}

		simcluster.Must(sc, api.ApproveNode, api.ApproveNodeRequest{Node: joined.NodeID, Code: joined.ApprovalCode})
		c := simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10}, Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if !c.State.Terminal() || c.NodeID != joined.NodeID || c.AckedAt == nil || c.AckedAt.Sub(c.CreatedAt) > time.Second {
			t.Errorf("the first command for it: %+v", c)
		}
		if n := sc.Node(replaced.NodeID); n.Status != api.StatusRevoked {
			t.Errorf("the node that it replaces is %s", n.Status)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.ApprovalCode != "" || s.Name != "web-1" {
			t.Errorf("afterwards the status says %+v, %v", s, err)
		}
	})
}
