package sim

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// nodesWithoutNewCA returns the nodes that finishing the rotation would lock out.
func nodesWithoutNewCA(sim *simfleet.Fleet) (names []string) {
	sim.T.Helper()
	for _, n := range simfleet.Must(sim, api.GetCA, api.CARequest{}).PendingNodes {
		names = append(names, n.Node)
	}
	return names
}

// expectCommandsSucceed verifies that each node runs a command.
func expectCommandsSucceed(sim *simfleet.Fleet, names ...string) {
	sim.T.Helper()
	for _, name := range names {
		c := simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10},
			Node:         name,
			Kind:         "stop",
			Payload:      []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if c.State != api.Succeeded {
			sim.T.Errorf("%s: command state = %s, want succeeded", name, c.State)
		}
	}
}

// Rotating the CA, signing and sealing (encryption) keys does not require nodes
// to rejoin. The test covers a node that is online throughout, one that returns
// during the rotation, nodes that join with the old and the new CA fingerprint
// (pin), and server restarts. A node that misses the whole rotation reports how to
// rejoin.
func TestCARotation(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		online, _ := sim.Join("online", agent.Config{})
		late, _ := sim.Join("late", agent.Config{})
		missed, _ := sim.Join("missed", agent.Config{})
		sim.StartAgent(online)
		sim.StartAgent(late).Stop()
		sim.StartAgent(missed).Stop()
		oldToken := simfleet.Must(sim, api.CreateJoinToken, api.CreateJoinTokenRequest{
			Name: "old-pin", AllowMachineReuse: true, AutoApprove: true,
		})
		time.Sleep(time.Minute)

		staged := simfleet.Must(sim, api.StageCA, api.StageCARequest{})
		if staged.SHA256 == oldToken.CASHA256 || staged.OldSHA256 != oldToken.CASHA256 || staged.PendingCount != 3 {
			t.Errorf("StageCA() = %+v, want a new CA and 3 pending nodes", staged)
		}
		expectCommandsSucceed(sim, "online") // still uses the old CA
		oldPin := online
		oldPin.StateDir = filepath.Join(t.TempDir(), "old-pin")
		opts := agent.JoinOptions{URL: oldToken.URL, Token: oldToken.Token, Pin: oldToken.CASHA256}
		if _, err := agent.Join(t.Context(), oldPin, opts); err != nil {
			t.Fatalf("Join() with the old pin = %v", err)
		}
		newPin, _ := sim.Join("new-pin", agent.Config{})
		sim.StartAgent(oldPin)
		sim.StartAgent(newPin)
		time.Sleep(time.Minute)
		if got := nodesWithoutNewCA(sim); !slices.Equal(got, []string{"late", "missed"}) {
			t.Errorf("pending nodes = %v, want [late missed]", got)
		}
		_, err := simfleet.Call(sim, api.FinishCA, api.FinishCARequest{})
		if !errors.Is(err, api.CARotationIncomplete) || !strings.Contains(err.Error(), "late, missed must join again") {
			t.Errorf("FinishCA() = %v, want an error naming the pending nodes", err)
		}
		expectCommandsSucceed(sim, "online", "old-pin", "new-pin")

		sim.StopServer()
		sim.StartServer()
		time.Sleep(time.Minute)
		sim.StartAgent(late)
		time.Sleep(time.Minute)
		if got := nodesWithoutNewCA(sim); !slices.Equal(got, []string{"missed"}) {
			t.Errorf("pending nodes = %v, want [missed]", got)
		}
		done := simfleet.Must(sim, api.FinishCA, api.FinishCARequest{Force: true})
		if done.SHA256 != staged.SHA256 || done.OldSHA256 != "" || done.PendingCount != 1 {
			t.Errorf("FinishCA() = %+v, want only the new CA and 1 pending node", done)
		}
		expectCommandsSucceed(sim, "online", "late", "old-pin", "new-pin")
		sim.StopServer()
		sim.StartServer()
		time.Sleep(time.Minute) // let the agents reconnect without the old CA
		expectCommandsSucceed(sim, "online", "late", "old-pin", "new-pin")

		running := sim.StartAgent(missed)
		time.Sleep(time.Minute)
		running.Stop()
		status, err := agent.ReadStatus(missed)
		if err != nil || !strings.Contains(status.LastFailure, "new token and, on a machine, --rejoin") {
			t.Errorf("last failure = %q (error: %v), want advice to rejoin", status.LastFailure, err)
		}
		rejoinToken := simfleet.Must(sim, api.CreateJoinToken,
			api.CreateJoinTokenRequest{Replaces: "missed", AutoApprove: true})
		joined, err := agent.Join(t.Context(), missed, agent.JoinOptions{
			URL: rejoinToken.URL, Token: rejoinToken.Token, Pin: rejoinToken.CASHA256, Rejoin: true,
		})
		if err != nil || joined.AlreadyJoined || joined.Name != "missed" {
			t.Fatalf("Join() = %+v, %v, want a new identity with the same name", joined, err)
		}
		sim.StartAgent(missed)
		time.Sleep(5 * time.Second)
		expectCommandsSucceed(sim, "missed")
	})
}
