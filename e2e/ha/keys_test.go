package ha

import (
	"fmt"
	"os"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// One server stages a CA rotation and the other finishes it, without a restart of
// either. Each server has one node that connects to that server only.
func TestOnlineCARotation(t *testing.T) {
	f := newFixture(t, "")
	f.Start("")
	a, b := f.via(f.a), f.via(f.b)
	a.startNode("on-a")
	b.startNode("on-b")
	expectCommandsRun := func() {
		t.Helper()
		a.expectCommandRuns("on-b")
		b.expectCommandRuns("on-a")
	}

	staged := testfleet.Must(a.Fleet, api.StageCA, api.StageCARequest{})
	if got := testfleet.Must(b.Fleet, api.GetCA, api.CARequest{}); got.SHA256 != staged.SHA256 {
		t.Errorf("server b has the CA %s, want the staged %s", got.SHA256, staged.SHA256)
	}
	expectCommandsRun()
	wait.For(t, "the nodes to trust the new CA", func() error {
		if ca := testfleet.Must(b.Fleet, api.GetCA, api.CARequest{}); ca.PendingCount > 0 {
			return fmt.Errorf("pending nodes are %+v", ca.PendingNodes)
		}
		return nil
	})

	testfleet.Must(b.Fleet, api.FinishCA, api.FinishCARequest{})
	if got := testfleet.Must(a.Fleet, api.GetCA, api.CARequest{}); got.SHA256 != staged.SHA256 || got.OldSHA256 != "" {
		t.Errorf("server a has %+v, want only the new CA", got)
	}
	expectCommandsRun()
	a.startNode("new-on-a")
	b.startNode("new-on-b")
	b.expectWorkingApp("shop", "on-a")
	a.beckon("audit", "verify")
}

// After a rekey, the running servers and a new one need only their original key file.
func TestOnlineRekey(t *testing.T) {
	f := newFixture(t, haproxy.Termination)
	f.Start("")
	f.startNode("web-1")
	f.expectWorkingApp("shop", "web-1")

	for i, s := range f.Servers {
		f.via(s).beckon("secret", "rekey")
		other := f.via(f.Servers[1-i])
		other.beckon("deploy", "shop") // decrypts the spec and the secret
		other.expectWorkingApp("app-"+s.Name, "web-1")
	}

	f.Stop()
	for _, s := range f.Servers {
		f.must(os.RemoveAll(s.DataDir))
	}
	f.Start("")
	added := f.NewServer("c")
	f.StartServer(added)
	f.via(added).beckon("app", "env", "set", "shop", "VERSION=2")
	f.expectGreeting("shop")
}
