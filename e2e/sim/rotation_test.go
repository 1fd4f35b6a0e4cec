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
func nodesPendingCA(w *simcluster.Cluster) (names []string) {
	w.T.Helper()
	for _, n := range simcluster.Must(w, api.GetCA, api.CARequest{}).PendingNodes {
		names = append(names, n.Node)
	}
	return names
}

// expectCommandsSucceed wants each of the nodes to carry out a command.
func expectCommandsSucceed(w *simcluster.Cluster, names ...string) {
	w.T.Helper()
	for _, name := range names {
		c := simcluster.Must(w, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10}, Node: name, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if c.State != api.Succeeded {
			w.T.Errorf("%s: a command is %s", name, c.State)
		}
	}
}

// Field case: CA, signing and sealing key change, and nobody joins anew. One agent
// is away when the new keys are made, one joins with the pin of before, one with
// the new one; the server restarts in between. Who comes back after the end is told
// what to do, and it works.
func TestRotation(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		there, _ := w.Join("there", agent.Config{})
		away, _ := w.Join("away", agent.Config{})
		gone, _ := w.Join("gone", agent.Config{})
		w.StartAgent(there)
		w.StartAgent(away).Stop()
		w.StartAgent(gone).Stop()
		before := simcluster.Must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "old-pin", AllowMachineReuse: true, AutoApprove: true})
		time.Sleep(time.Minute)

		staged := simcluster.Must(w, api.StageCA, api.StageCARequest{})
		if staged.SHA256 == before.CASHA256 || staged.OldSHA256 != before.CASHA256 || staged.PendingCount != 3 {
			t.Errorf("staged: %+v", staged)
		}
		expectCommandsSucceed(w, "there") // it has followed nothing yet
		oldPin := there
		oldPin.StateDir = filepath.Join(t.TempDir(), "old-pin")
		if _, err := agent.Join(t.Context(), oldPin, agent.JoinOptions{URL: before.URL, Token: before.Token, Pin: before.CASHA256}); err != nil {
			t.Fatalf("with the pin of before: %v", err)
		}
		newPin, _ := w.Join("new-pin", agent.Config{})
		w.StartAgent(oldPin)
		w.StartAgent(newPin)
		time.Sleep(time.Minute)
		if got := nodesPendingCA(w); !slices.Equal(got, []string{"away", "gone"}) {
			t.Errorf("after a minute %v lack the new CA", got)
		}
		_, err := simcluster.Call(w, api.FinishCA, api.FinishCARequest{})
		if !errors.Is(err, api.CARotationIncomplete) || !strings.Contains(err.Error(), "away, gone must join again") {
			t.Errorf("to finish now: %v", err)
		}
		expectCommandsSucceed(w, "there", "old-pin", "new-pin")

		w.StopServer()
		w.StartServer()
		time.Sleep(time.Minute)
		w.StartAgent(away)
		time.Sleep(time.Minute)
		if got := nodesPendingCA(w); !slices.Equal(got, []string{"gone"}) {
			t.Errorf("with away back %v lack the new CA", got)
		}
		if done := simcluster.Must(w, api.FinishCA, api.FinishCARequest{Force: true}); done.SHA256 != staged.SHA256 || done.OldSHA256 != "" || done.PendingCount != 1 {
			t.Errorf("finished: %+v", done)
		}
		expectCommandsSucceed(w, "there", "away", "old-pin", "new-pin")
		w.StopServer()
		w.StartServer()
		time.Sleep(time.Minute) // the old CA is forgotten here, too
		expectCommandsSucceed(w, "there", "away", "old-pin", "new-pin")

		p := w.StartAgent(gone)
		time.Sleep(time.Minute)
		p.Stop()
		if status, err := agent.ReadStatus(gone); err != nil || !strings.Contains(status.LastFailure, "join again with a new token, and --rejoin") {
			t.Errorf("who missed it says %q, %v", status.LastFailure, err)
		}
		again := simcluster.Must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Replaces: "gone", AutoApprove: true})
		joined, err := agent.Join(t.Context(), gone, agent.JoinOptions{URL: again.URL, Token: again.Token, Pin: again.CASHA256, Rejoin: true})
		if err != nil || joined.AlreadyJoined || joined.Name != "gone" {
			t.Fatalf("joined again as %+v, %v", joined, err)
		}
		w.StartAgent(gone)
		time.Sleep(5 * time.Second)
		expectCommandsSucceed(w, "gone")
	})
}
