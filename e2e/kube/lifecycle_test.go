package kube

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// TestConnect checks that a cluster joins with a token, syncs its inventory only after
// approval, and stays the same node when the agent's pod is replaced.
func TestConnect(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	f.install()
	f.release.StartPod(t)
	_, code := f.release.ApprovalCode(t)

	waiting := f.waitFor("the first heartbeat", func(c api.Cluster) bool { return c.Kubernetes != nil })
	if waiting.Status != api.StatusAwaitingApproval || waiting.Inventory.State != api.InventoryPending {
		t.Errorf("cluster before approval = %+v, want it awaiting approval without an inventory", waiting)
	}
	for _, r := range f.agentRequests() {
		if r.Verb == "list" || r.Verb == "watch" {
			t.Errorf("request before approval: %+v", r)
		}
	}
	for place, text := range map[string]string{
		"the server's data": f.serverData(), "the Secret": f.identitySecret(),
		"the termination message": f.release.TerminationMessage(t),
	} {
		f.expectOmits(place, text, code)
		f.expectOmits(place, text, strings.ReplaceAll(code, "-", ""))
	}

	f.release.Approve(t, f.server)
	connected := f.waitForSync(fullScope)
	f.expectHello(connected)
	f.expectContains("cluster list", f.beckon("cluster", "list"), clusterName, connected.Kubernetes.Version)
	f.expectContains("cluster show", f.beckon("cluster", "show", clusterName), f.release.Name, "current")
	f.expectContains("cluster resources",
		f.beckon("cluster", "resources", clusterName, "ingresses", "-n", f.shop), "web.example.com")
	f.expectDeltas(fullScope)

	// The new pod has no files from the old one, and no join token.
	f.kube.Delete(kubetest.Secret(f.release.KubeNamespace, f.release.Name+"-join"))
	f.replacePod()
	f.waitForSync(fullScope)
	f.expectOnlyCluster(connected.ID)
	f.expectNoDenials()
}

// expectHello checks the cluster details and capabilities that the agent has reported.
func (f *fixture) expectHello(c api.Cluster) {
	f.t.Helper()
	var version struct{ GitVersion string }
	var namespace struct{ Metadata struct{ UID string } }
	f.kube.Get("/version", &version)
	f.kube.Get(kubetest.Path("Namespace", "", "kube-system"), &namespace)
	want := api.KubernetesInfo{
		UID: namespace.Metadata.UID, Version: version.GitVersion,
		Namespace: f.release.KubeNamespace, Release: f.release.Name,
	}
	if c.Kubernetes == nil || *c.Kubernetes != want {
		f.t.Fatalf("cluster.Kubernetes = %+v, want %+v", c.Kubernetes, want)
	}
	hello := testfleet.Must(f.server, api.GetNode, api.NodeRequest{Node: c.ID}).Hello
	if hello == nil || !slices.Contains(hello.Capabilities, "chunked-sync") {
		f.t.Errorf("hello = %+v, want the capability chunked-sync", hello)
	}
}

// expectOnlyCluster checks that id is the fleet's only node and has no duplicate agent.
func (f *fixture) expectOnlyCluster(id string) {
	f.t.Helper()
	nodes := testfleet.Must(f.server, api.ListNodes, api.ListNodesRequest{Joined: true}).Items
	if len(nodes) != 1 || nodes[0].ID != id || nodes[0].Status != api.StatusActive || nodes[0].DuplicateAgent != nil {
		f.t.Errorf("nodes = %+v, want only %s", nodes, id)
	}
}

// waitForExit waits until the agent has failed, and returns its exit code.
func (f *fixture) waitForExit() int {
	f.t.Helper()
	code, err := f.release.Pod.Wait(wait.Timeout)
	if err != nil || code == 0 {
		f.t.Fatalf("agent exit code = %d (error: %v), want a failure", code, err)
	}
	return code
}

// expectQuietCrashLoop restarts the agent as Kubernetes would. It checks that the agent
// exits with the reason each time, and does not contact the server.
func (f *fixture) expectQuietCrashLoop(reason string) {
	f.t.Helper()
	want := f.waitForExit()
	var start time.Time
	for i := range 5 {
		f.expectContains("the pod's log", f.release.Pod.Stderr(), reason)
		f.expectContains("the termination message", f.release.TerminationMessage(f.t), reason)
		f.release.StartPod(f.t)
		if code := f.waitForExit(); code != want {
			f.t.Errorf("exit code after a restart = %d, want %d", code, want)
		}
		if i == 0 {
			start = time.Now() // the proxy has seen the first agent's last connections
		}
	}
	if n := f.proxy.Requests(start, time.Hour); n > 0 {
		f.t.Errorf("the restarted agents opened %d connections to the server, want none", n)
	}
}

func TestApprovalSurvivesPodReplacement(t *testing.T) {
	f := newFixture(t)
	f.install("--release", "inventory-agent")
	f.release.StartPod(t)
	_, first := f.release.ApprovalCode(t)
	f.release.StartPod(t)
	if _, second := f.release.ApprovalCode(t); second != first {
		t.Errorf("approval code of the second pod = %s, want %s", second, first)
	}
	f.release.Approve(t, f.server)
	f.expectHello(f.waitForSync(fullScope))
}

func TestIdentitySurvivesHelmUpgrade(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	id, oldPod := f.cluster().ID, f.release.Pod
	f.release.Set(t, "join.token=") // deletes the token's Secret
	if oldPod.Running() {
		t.Fatal("helm upgrade did not replace the pod")
	}
	f.kube.Apply(kubetest.Pod(f.shop, "after-upgrade"))
	f.waitForSync(fullScope)
	f.expectOnlyCluster(id)
}

func TestRevokeAndRejoin(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"replaces":  {"--replaces", clusterName},
		"same name": {"--name", clusterName},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, withProxy)
			f.joinAndSync()
			scope := api.InventoryScope{Tier: 2, PausedCollectors: []api.Collector{api.CollectorPods}}
			f.beckon("cluster", "update", clusterName, "--pause", "pods")
			old := f.waitForSync(scope)

			testfleet.Must(f.server, api.RevokeNode, api.RevokeNodeRequest{Node: old.ID})
			f.expectQuietCrashLoop("revoked")
			revoked := testfleet.Must(f.server, api.GetCluster, api.ClusterRequest{Cluster: old.ID})
			if revoked.Inventory.State != api.InventoryStale || len(revoked.Inventory.Counts) == 0 {
				t.Errorf("inventory after revocation = %+v, want it retained and stale", revoked.Inventory)
			}

			// Without --replaces, the operator has to turn the command into an upgrade. In
			// both cases, the upgrade retains the release's proxy settings.
			command := f.kube.HelmCommand(t, f.server, flags...)
			if install, ok := strings.CutPrefix(command, "helm install "); ok {
				command = "helm upgrade " + install + " --reset-then-reuse-values"
			}
			f.release.Upgrade(t, command)
			f.release.Approve(t, f.server)
			if id := f.waitForSync(scope).ID; id == old.ID {
				t.Errorf("the cluster joined again with its revoked ID %s", id)
			}
			f.replacePod()
		})
	}
}

func TestReplaceActiveCluster(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	old := f.cluster().ID
	f.release.Upgrade(t, f.kube.HelmCommand(t, f.server, "--replaces", clusterName))
	f.release.Approve(t, f.server)
	if id := f.waitForSync(fullScope).ID; id == old {
		t.Errorf("the cluster still has the ID %s", id)
	} else {
		f.expectOnlyCluster(id)
	}
}

func TestWrongPinDoesNotConsumeToken(t *testing.T) {
	f := newFixture(t, withProxy)
	pin := strings.Repeat("ab", 32)
	f.helmFlags += " --set-string server.caSHA256=" + pin
	f.install()
	f.release.StartPod(t)
	f.expectQuietCrashLoop("CA")

	f.release.Set(t, "server.caSHA256="+testfleet.Must(f.server, api.GetCA, api.CARequest{}).SHA256)
	f.release.Approve(t, f.server)
	f.waitForSync(fullScope)
}

func TestMachineTokenIsRejected(t *testing.T) {
	f := newFixture(t, withProxy)
	token := testfleet.Must(f.server, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "machine"})
	f.helmFlags += " --set-string join.token=" + token.Token
	f.install()
	f.release.StartPod(t)
	f.expectQuietCrashLoop("--kubernetes")
	for _, listed := range testfleet.Must(f.server, api.ListJoinTokens, api.ListJoinTokensRequest{}).Items {
		if listed.ID == token.ID && listed.State != api.TokenStateUnused {
			t.Errorf("the machine's token is %s, want unused", listed.State)
		}
	}
}

// The test rotates the CA to make the agent renew its certificate at once. A routine
// renewal would happen only after half a day.
func TestRenewedCertificateIsStored(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	id := f.cluster().ID
	f.beckon("ca", "rotate", "--stage")
	wait.For(t, "the renewal", func() error {
		_, err := testfleet.Call(f.server, api.FinishCA, api.FinishCARequest{})
		return err // FinishCA fails while a node still depends on the old CA
	})

	// The old certificate and the pin in the Helm values are now useless.
	f.release.Pod.Kill()
	f.replacePod()
	f.expectDeltas(fullScope)
	f.expectOnlyCluster(id)
	f.expectNoDenials()
}

func TestAppsAreNeverScheduled(t *testing.T) {
	f := newFixture(t)
	f.join("--label", "site=berlin")
	id := f.waitForSync(fullScope).ID
	for name, placement := range map[string]api.Placement{
		"only-node": {}, "by-name": {Node: clusterName}, "by-count": {Count: 1},
		"by-label": {Labels: api.Labels{"site": "berlin"}},
	} {
		app := api.AppDefinition{SingleService: api.SingleService{Image: "nginx"}, Placement: placement}
		_, err := testfleet.Call(f.server, api.DeployApp, api.DeployAppRequest{App: name, AppDefinition: app})
		if !errors.Is(err, api.WrongNodeKind) && !errors.Is(err, api.NoNodeMatches) {
			t.Errorf("deploy %s: error = %v, want wrong_node_kind or no_node_matches", name, err)
		} else if !strings.Contains(err.Error(), "Kubernetes cluster") {
			t.Errorf("deploy %s: error = %v, want it to explain that clusters do not run apps", name, err)
		}
	}
	_, err := testfleet.Call(f.server, api.SendCommand, api.SendCommandRequest{
		Node: id, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
	})
	if !errors.Is(err, api.WrongNodeKind) {
		t.Errorf("SendCommand() = %v, want wrong_node_kind", err)
	}
	if commands := testfleet.Must(f.server, api.ListCommands, api.ListCommandsRequest{}).Items; len(commands) > 0 {
		t.Errorf("commands = %+v, want none", commands)
	}
}
