package e2e

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
)

// lacking names the nodes that the end of the rotation would shut out.
func (w *world) lacking() (names []string) {
	w.t.Helper()
	for _, n := range must(w, api.GetCA, api.CARequest{}).PendingNodes {
		names = append(names, n.Node)
	}
	return names
}

// works wants each of the nodes to carry out a command.
func (w *world) works(names ...string) {
	w.t.Helper()
	for _, name := range names {
		c := must(w, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10}, Node: name, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if c.State != api.Succeeded {
			w.t.Errorf("%s: a command is %s", name, c.State)
		}
	}
}

// Field case: CA, signing and sealing key change, and nobody joins anew. One agent
// is away when the new keys are made, one joins with the pin of before, one with
// the new one; the server restarts in between. Who comes back after the end is told
// what to do, and it works.
func TestRotation(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		there, _ := w.join("there", agent.Config{})
		away, _ := w.join("away", agent.Config{})
		gone, _ := w.join("gone", agent.Config{})
		w.run(there)
		w.run(away).stop()
		w.run(gone).stop()
		before := must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "old-pin", AllowMachineReuse: true, AutoApprove: true})
		time.Sleep(time.Minute)

		staged := must(w, api.StageCA, api.StageCARequest{})
		if staged.SHA256 == before.CASHA256 || staged.OldSHA256 != before.CASHA256 || staged.PendingCount != 3 {
			t.Errorf("staged: %+v", staged)
		}
		w.works("there") // it has followed nothing yet
		oldPin := there
		oldPin.StateDir = filepath.Join(t.TempDir(), "old-pin")
		if _, err := agent.Join(t.Context(), oldPin, agent.JoinOptions{URL: before.URL, Token: before.Token, Pin: before.CASHA256}); err != nil {
			t.Fatalf("with the pin of before: %v", err)
		}
		newPin, _ := w.join("new-pin", agent.Config{})
		w.run(oldPin)
		w.run(newPin)
		time.Sleep(time.Minute)
		if got := w.lacking(); !slices.Equal(got, []string{"away", "gone"}) {
			t.Errorf("after a minute %v lack the new CA", got)
		}
		_, err := operate(w, api.FinishCA, api.FinishCARequest{})
		if !errors.Is(err, api.CARotationIncomplete) || !strings.Contains(err.Error(), "away, gone must join again") {
			t.Errorf("to finish now: %v", err)
		}
		w.works("there", "old-pin", "new-pin")

		w.down()
		w.up()
		time.Sleep(time.Minute)
		w.run(away)
		time.Sleep(time.Minute)
		if got := w.lacking(); !slices.Equal(got, []string{"gone"}) {
			t.Errorf("with away back %v lack the new CA", got)
		}
		if done := must(w, api.FinishCA, api.FinishCARequest{Force: true}); done.SHA256 != staged.SHA256 || done.OldSHA256 != "" || done.PendingCount != 1 {
			t.Errorf("finished: %+v", done)
		}
		w.works("there", "away", "old-pin", "new-pin")
		w.down()
		w.up()
		time.Sleep(time.Minute) // the old CA is forgotten here, too
		w.works("there", "away", "old-pin", "new-pin")

		p := w.run(gone)
		time.Sleep(time.Minute)
		p.stop()
		if status, err := agent.ReadStatus(gone); err != nil || !strings.Contains(status.LastFailure, "join again with a new token, and --rejoin") {
			t.Errorf("who missed it says %q, %v", status.LastFailure, err)
		}
		again := must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Replaces: "gone", AutoApprove: true})
		joined, err := agent.Join(t.Context(), gone, agent.JoinOptions{URL: again.URL, Token: again.Token, Pin: again.CASHA256, Rejoin: true})
		if err != nil || joined.AlreadyJoined || joined.Name != "gone" {
			t.Fatalf("joined again as %+v, %v", joined, err)
		}
		w.run(gone)
		time.Sleep(5 * time.Second)
		w.works("gone")
	})
}
