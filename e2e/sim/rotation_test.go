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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// nodesPendingCA names the nodes that the end of the rotation would shut out.
func nodesPendingCA(sc *simcluster.Cluster) (names []string) {
	sc.T.Helper()
	for _, n := range simcluster.Must(sc, api.GetCA, api.CARequest{}).PendingNodes {
		names = append(names, n.Node)
	}
	return names
}

// expectCommandsSucceed wants each of the nodes to carry out a command.
func expectCommandsSucceed(sc *simcluster.Cluster, names ...string) {
	sc.T.Helper()
	for _, name := range names {
		c := simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10}, Node: name, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if c.State != api.Succeeded {
			sc.T.Errorf("%s: a command is %s", name, c.State)
		}
	}
}

// Field case: CA, signing and sealing key change, and nobody joins anew. One agent
// is away when the new keys are made, one joins with the pin of before, one with
// the new one; the server restarts in between. Who comes back after the end is told
// what to do, and it works.
func TestCARotation(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		online, _ := sc.Join("there", agent.Config{})
		late, _ := sc.Join("away", agent.Config{})
		missed, _ := sc.Join("gone", agent.Config{})
		sc.StartAgent(online)
		sc.StartAgent(late).Stop()
		sc.StartAgent(missed).Stop()
		oldToken := simcluster.Must(sc, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "old-pin", AllowMachineReuse: true, AutoApprove: true})
		time.Sleep(time.Minute)

		staged := simcluster.Must(sc, api.StageCA, api.StageCARequest{})
		if staged.SHA256 == oldToken.CASHA256 || staged.OldSHA256 != oldToken.CASHA256 || staged.PendingCount != 3 {
			t.Errorf("staged: %+v", staged)
		}
		expectCommandsSucceed(sc, "there") // it has followed nothing yet
		oldPin := online
		oldPin.StateDir = filepath.Join(t.TempDir(), "old-pin")
		if _, err := agent.Join(t.Context(), oldPin, agent.JoinOptions{URL: oldToken.URL, Token: oldToken.Token, Pin: oldToken.CASHA256}); err != nil {
			t.Fatalf("with the pin of before: %v", err)
		}
		newPin, _ := sc.Join("new-pin", agent.Config{})
		sc.StartAgent(oldPin)
		sc.StartAgent(newPin)
		time.Sleep(time.Minute)
		if got := nodesPendingCA(sc); !slices.Equal(got, []string{"away", "gone"}) {
			t.Errorf("after a minute %v lack the new CA", got)
		}
		_, err := simcluster.Call(sc, api.FinishCA, api.FinishCARequest{})
		if !errors.Is(err, api.CARotationIncomplete) || !strings.Contains(err.Error(), "away, gone must join again") {
			t.Errorf("to finish now: %v", err)
		}
		expectCommandsSucceed(sc, "there", "old-pin", "new-pin")

		sc.StopServer()
		sc.StartServer()
		time.Sleep(time.Minute)
		sc.StartAgent(late)
		time.Sleep(time.Minute)
		if got := nodesPendingCA(sc); !slices.Equal(got, []string{"gone"}) {
			t.Errorf("with away back %v lack the new CA", got)
		}
		if done := simcluster.Must(sc, api.FinishCA, api.FinishCARequest{Force: true}); done.SHA256 != staged.SHA256 || done.OldSHA256 != "" || done.PendingCount != 1 {
			t.Errorf("finished: %+v", done)
		}
		expectCommandsSucceed(sc, "there", "away", "old-pin", "new-pin")
		sc.StopServer()
		sc.StartServer()
		time.Sleep(time.Minute) // the old CA is forgotten here, too
		expectCommandsSucceed(sc, "there", "away", "old-pin", "new-pin")

		p := sc.StartAgent(missed)
		time.Sleep(time.Minute)
		p.Stop()
		if status, err := agent.ReadStatus(missed); err != nil || !strings.Contains(status.LastFailure, "join again with a new token, and --rejoin") {
			t.Errorf("who missed it says %q, %v", status.LastFailure, err)
		}
		rejoinToken := simcluster.Must(sc, api.CreateJoinToken, api.CreateJoinTokenRequest{Replaces: "gone", AutoApprove: true})
		joined, err := agent.Join(t.Context(), missed, agent.JoinOptions{URL: rejoinToken.URL, Token: rejoinToken.Token, Pin: rejoinToken.CASHA256, Rejoin: true})
		if err != nil || joined.AlreadyJoined || joined.Name != "gone" {
			t.Fatalf("joined again as %+v, %v", joined, err)
		}
		sc.StartAgent(missed)
		time.Sleep(5 * time.Second)
		expectCommandsSucceed(sc, "gone")
	})
}
