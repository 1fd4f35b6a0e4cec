package system

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// expectAppResponse waits until the app at address serves a body containing
// text.
func expectAppResponse(t *testing.T, address, text string) {
	t.Helper()
	wait.For(t, address, func() error {
		resp, err := http.Get("http://" + address)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		if err == nil && !strings.Contains(string(got), text) {
			err = fmt.Errorf("body = %q, want it to contain %q", got, text)
		}
		return err
	})
}

// multiNodeFixture is a server whose nodes are containers on a private network.
type multiNodeFixture struct {
	t       *testing.T
	fleet   *testfleet.Fleet
	archive *api.Archive
	addrs   map[string]string // published app address by node name
}

// deploy deploys a revision that serves text.
func (fx *multiNodeFixture) deploy(text string) {
	fx.t.Helper()
	testfleet.Must(fx.fleet, api.DeployApp, api.DeployAppRequest{App: "web", AppDefinition: api.AppDefinition{
		Placement: api.Placement{Labels: api.Labels{"site": "lab"}},
		SingleService: api.SingleService{
			Archive: fx.archive, Command: []string{"./program", "serve"}, Env: map[string]string{"TEXT": text},
			Port: 8080, Publish: "0.0.0.0:8080", MinReadyS: 1,
		},
	}})
}

// waitForDeployment waits until a node's deployment of revision has the given
// state.
func (fx *multiNodeFixture) waitForDeployment(node string, revision int64, state api.DeploymentState) {
	fx.t.Helper()
	wait.For(fx.t, node+"'s deployment", func() error {
		for _, d := range testfleet.Must(fx.fleet, api.ListDeployments, api.ListDeploymentsRequest{App: "web"}).Items {
			if d.Node != node || d.Revision != revision {
				continue
			}
			if d.State != state {
				return fmt.Errorf("deployment is %s: %s", d.State, d.Message)
			}
			return nil
		}
		return errors.New("deployment not found")
	})
}

// waitForOfflineInRollout waits until the latest rollout has exactly these offline nodes.
func (fx *multiNodeFixture) waitForOfflineInRollout(want ...string) {
	fx.t.Helper()
	wait.For(fx.t, "the rollout", func() error {
		var got []string
		req := api.ListRolloutNodesRequest{Rollout: "web", State: api.RolloutNodeOffline}
		for _, n := range testfleet.Must(fx.fleet, api.ListRolloutNodes, req).Items {
			got = append(got, n.Node)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("offline nodes = %v, want %v", got, want)
		}
		return nil
	})
}

func (fx *multiNodeFixture) waitForPresence(node string, want api.Presence) {
	fx.t.Helper()
	wait.For(fx.t, node, func() error {
		if n := testfleet.Must(fx.fleet, api.GetNode, api.NodeRequest{Node: node}); n.Presence != want {
			return fmt.Errorf("node is %s", n.Presence)
		}
		return nil
	})
}

// One node is partitioned, one loses power and one is restored from a snapshot.
// The server reports each accurately, and all three end up on the latest
// revision.
func TestNodesConvergeAfterPartitionCrashAndRestore(t *testing.T) {
	testenv.SkipUnlessFull(t)
	dockerenv.Require(t)
	t.Parallel()
	network := dockerenv.NewNetwork(t)
	fleet := testfleet.New(t, testfleet.Config{
		BinDir: suite.BinDir(t), AgentAddr: network.Gateway + ":8443", OperatorAddr: proc.FreeAddr(t),
	})
	fleet.Start("")
	fx := &multiNodeFixture{t: t, fleet: fleet, archive: suite.UploadArchive(t, fleet), addrs: map[string]string{}}
	machines := map[string]*dockerenv.Machine{}
	for _, name := range []string{"partitioned", "killed", "restored"} {
		token := testfleet.Must(fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
			Name: name, Labels: api.Labels{"site": "lab"}, AutoApprove: true,
		})
		fx.addrs[name] = proc.FreeAddr(t)
		machines[name] = network.StartMachine(name, fx.addrs[name],
			"--url", token.URL, "--token", token.Token, "--ca-sha256", token.CASHA256)
	}
	for name := range machines {
		fx.waitForPresence(name, api.Online)
	}
	fx.deploy("first")
	for name, address := range fx.addrs {
		fx.waitForDeployment(name, 1, api.DeploymentRunning)
		expectAppResponse(t, address, "first")
	}

	machines["killed"].Kill()
	snapshot := filepath.Join(t.TempDir(), "disk")
	machines["restored"].Snapshot(snapshot)
	machines["partitioned"].Disconnect()
	fx.deploy("second")
	fx.waitForDeployment("restored", 2, api.DeploymentRunning)
	fx.waitForOfflineInRollout("killed", "partitioned")
	expectAppResponse(t, fx.addrs["restored"], "second")
	machines["partitioned"].Reconnect()
	fx.waitForDeployment("partitioned", 2, api.DeploymentRunning)
	expectAppResponse(t, fx.addrs["partitioned"], "second")
	machines["restored"].Restore(snapshot)
	expectAppResponse(t, fx.addrs["restored"], "second") // the snapshot serves "first", so the server must redeploy
	fx.waitForDeployment("restored", 2, api.DeploymentRunning)

	fx.waitForPresence("killed", api.Offline)
	fx.waitForOfflineInRollout("killed")
	machines["killed"].Start()
	fx.waitForDeployment("killed", 2, api.DeploymentRunning)
	fx.deploy("third")
	for name, address := range fx.addrs {
		fx.waitForDeployment(name, 3, api.DeploymentRunning)
		expectAppResponse(t, address, "third")
	}
}

// Two agents on one machine run the same container app and process app. Killing
// one agent and removing its apps must not affect the other.
func TestAgentsOnOneMachineAreIsolated(t *testing.T) {
	testenv.SkipUnlessFull(t)
	dockerenv.Require(t)
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	left, right := fleet.Join("left"), fleet.Join("right")
	for _, n := range []*testfleet.Node{left, right} {
		n.Start("")
		t.Cleanup(func() {
			n.Process.Kill()
			if err := dockerenv.RemoveResources(n.ID); err != nil {
				t.Error(err)
			}
		})
	}
	image := suite.Image(t)
	apps := map[string]api.App{}
	for app, service := range map[string]api.SingleService{
		"web": {Image: image, Port: 8080, MinReadyS: 1},
		"tool": {
			Archive:   suite.UploadArchive(t, fleet),
			Command:   []string{"./program", "serve"},
			Env:       map[string]string{"TEXT": "hello"},
			Port:      8080,
			MinReadyS: 1,
		},
	} {
		apps[app] = testfleet.Must(fleet, api.PutApp, api.PutAppRequest{App: app, AppDefinition: api.AppDefinition{
			SingleService: service, Placement: api.Placement{Labels: testfleet.Labels},
		}}).App
		t.Cleanup(func() { // app processes outlive the agent
			_, err := testfleet.Call(fleet, api.DeleteApp,
				api.DeleteAppRequest{WriteOptions: api.WriteOptions{Wait: api.MaxWait}, App: app})
			if err != nil {
				t.Error(err)
			}
		})
		testfleet.Must(fleet, api.DeployApp, api.DeployAppRequest{App: app})
	}
	s := &sharedMachine{t, fleet}
	s.waitForDeployments("the initial deployments",
		map[string]api.DeploymentState{"left": api.DeploymentRunning, "right": api.DeploymentRunning})

	watcher := dockerenv.Watch(t, right.ID)
	left.Process.Kill()
	left.Start("")
	for app, a := range apps {
		testfleet.Must(fleet, api.SendCommand, api.SendCommandRequest{
			Node: left.ID, Kind: api.Remove.Name(), Payload: fmt.Appendf(nil, `{"app_id": %q, "app": %q}`, a.ID, app),
		})
	}
	s.waitForDeployments("removal from the left node",
		map[string]api.DeploymentState{"left": api.DeploymentRemoved, "right": api.DeploymentRunning})
	if n := watcher.Count("die"); n != 0 {
		t.Errorf("the other agent's container exited %d times, want 0", n)
	}
}

// sharedMachine is a fleet whose nodes all run on this machine.
type sharedMachine struct {
	t     *testing.T
	fleet *testfleet.Fleet
}

// waitForDeployments waits until each node's deployments are in the state that want
// gives for the node's name, and verifies that the running ones serve HTTP.
func (s *sharedMachine) waitForDeployments(when string, want map[string]api.DeploymentState) {
	s.t.Helper()
	var all []api.Deployment
	wait.For(s.t, when, func() error {
		all = testfleet.Must(s.fleet, api.ListDeployments, api.ListDeploymentsRequest{}).Items
		for _, d := range all {
			if d.State != want[d.Node] {
				return fmt.Errorf("%s on %s is %s: %s", d.App, d.Node, d.State, d.Message)
			}
		}
		return nil
	})
	for _, d := range all {
		if d.State == api.DeploymentRunning {
			expectAppResponse(s.t, d.Instances[0].Ports[0].Address(), "hello")
		}
	}
}
