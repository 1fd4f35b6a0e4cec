package sim

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const fleetCompose = `
x-beckon:
  placement: {labels: {site: a}}
  rollout: {on_failure: rollback}
services:
  web:
    image: ${IMAGE}
    environment: {PASSWORD: correct-horse}
`

// signedFleet is a fleet of nodes that sign their requests because a proxy
// intercepts TLS. Each node has its own fake Docker engine.
type signedFleet struct {
	*interceptedFleet
	engines []*fakedocker.Engine
}

// addNode joins and starts the node web-N, counting from 1.
func (f *signedFleet) addNode() {
	engine, cfg := fakedocker.Start(f.T), f.agentConfig()
	f.engines = append(f.engines, engine)
	name := fmt.Sprint("web-", len(f.engines))
	cfg.JitterSeed = simfleet.JitterSeed(name)
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if network == "unix" {
			return engine.Dial(ctx)
		}
		return f.dial(ctx, network, address)
	}
	token := simfleet.Must(f.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: name, Labels: api.Labels{"site": "a"},
		AutoApprove: true, AllowSigned: true, AllowMachineReuse: true,
	})
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	if _, err := agent.Join(f.T.Context(), cfg, opts); err != nil {
		f.T.Fatal(err)
	}
	f.StartAgent(cfg)
	time.Sleep(api.HeartbeatInterval)
}

func (f *signedFleet) deploy(image string) {
	simfleet.Must(f.Fleet, api.DeployApp, api.DeployAppRequest{App: "shop", AppDefinition: api.AppDefinition{
		Compose: fleetCompose, Variables: map[string]string{"IMAGE": image},
	}})
}

// expectCompleted verifies that the latest rollout completes with the given
// revision, and that each node then runs exactly the given images.
func (f *signedFleet) expectCompleted(revision int64, images ...string) api.Rollout {
	f.T.Helper()
	time.Sleep(90 * time.Second)
	r := simfleet.Must(f.Fleet, api.GetRollout, api.RolloutRequest{Rollout: "shop"})
	if r.State != api.RolloutCompleted || r.Revision != revision {
		f.T.Fatalf("rollout = %+v, want revision %d completed", r, revision)
	}
	for i, engine := range f.engines {
		if got := engine.RunningImages(); !slices.Equal(got, images) {
			f.T.Fatalf("web-%d runs %v, want %v", i+1, got, images)
		}
	}
	return r
}

// runWithFleet runs test in parallel, with the image web:1 deployed on two nodes.
func runWithFleet(t *testing.T, test func(*testing.T, *signedFleet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &signedFleet{interceptedFleet: newInterceptedFleet(t)}
		f.addNode()
		f.addNode()
		f.deploy("web:1")
		f.expectCompleted(1, "web:1")
		test(t, f)
	})
}

func TestRolloutInSignedMode(t *testing.T) {
	runWithFleet(t, func(t *testing.T, f *signedFleet) {
		f.deploy("web:2")
		if r := f.expectCompleted(2, "web:2"); r.Batches != 2 {
			t.Errorf("Batches = %d, want 2", r.Batches)
		}
		f.addNode()
		f.expectCompleted(2, "web:2")
		if traffic := f.proxy.Traffic(); !strings.Contains(traffic, "/ack") ||
			strings.Contains(traffic, "correct-horse") {
			t.Error("want the proxy to see the acks, but not the app's environment")
		}
	})
}

func TestEnvChangeAndRollbackKeepAppStopped(t *testing.T) {
	runWithFleet(t, func(t *testing.T, f *signedFleet) {
		setEnv := func(value string) {
			simfleet.Must(f.Fleet, api.UpdateAppEnv, api.UpdateAppEnvRequest{
				App: "shop", Set: map[string]string{"MODE": value},
			})
		}
		simfleet.Must(f.Fleet, api.StopApp, api.ChangeAppRequest{App: "shop"})
		f.expectCompleted(1)
		setEnv("a")
		f.expectCompleted(2)

		f.engines[1].ImagesMissing.Store(true)
		setEnv("b")
		if r := f.expectCompleted(2); r.Nodes != 1 {
			t.Fatalf("rollout = %+v, want a rollback of the canary", r)
		}
		f.engines[1].ImagesMissing.Store(false)
		f.addNode()
		f.expectCompleted(2)

		simfleet.Must(f.Fleet, api.StartApp, api.ChangeAppRequest{App: "shop"})
		f.expectCompleted(2, "web:1")
	})
}
