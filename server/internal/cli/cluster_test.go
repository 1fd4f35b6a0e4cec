package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func prodCluster() api.Cluster {
	return api.Cluster{
		ID: "c1", Name: "prod", Status: api.StatusActive, Presence: api.Online, AgentVersion: "1.0.0",
		Kubernetes: &api.KubernetesInfo{UID: "u1", Version: "v1.35.2", Namespace: "ops", Release: "agent"},
		MaxTier:    2, Scope: api.InventoryScope{Tier: 2}, ScopeApplied: true,
		Inventory: api.InventorySummary{
			State: api.InventoryCurrent, SnapshotAt: ago(time.Hour),
			Counts: map[api.KubeKind]int{api.KubeKindNode: 3, api.KubeKindPod: 12, api.KubeKindDeployment: 1},
			Collectors: []api.CollectorStatus{
				{Name: api.CollectorWorkloads, State: api.CollectorRunning},
				{Name: api.CollectorPods, State: api.CollectorRunning},
			},
		},
	}
}

func TestCreateKubernetesToken(t *testing.T) {
	f := newFakeServer(t)
	token := api.CreatedJoinToken{
		JoinToken: joinToken(), Command: "helm install agent", Warnings: []string{"loopback URL"},
		Kubernetes: &api.KubernetesInstall{Namespace: "ops", Release: "agent"},
	}
	stub(f, api.CreateJoinToken, token)
	code, out, errOut := f.run("token create --kubernetes --name web-1 --tier 0 --namespace ops --release agent")
	checkOutput(t, "token create", code, out, errOut, 0, "helm install agent\n", lines(
		"Run this command with the cluster as your kubectl context. The token is single-use and expires in 1h.",
		"",
		"The cluster will join as web-1 ("+idWeb1+"). Read the approval code in the agent's log, then approve it:",
		"  kubectl -n ops logs deployment/agent",
		"  beckon node approve web-1 --code CODE",
		"warning: loopback URL"))
	checkContains(t, f.lastRequest(), `"kubernetes":{"tier":0,"namespace":"ops","release":"agent"}`)
	f.run("token create --kubernetes --replaces prod")
	checkContains(t, f.lastRequest(), `"kubernetes":{}`) // the server chooses the defaults
	code, out, errOut = f.run("token create --tier 1")
	checkOutput(t, "--tier for a machine", code, out, errOut, 2, "",
		"beckon: --tier, --namespace and --release require --kubernetes\n")
}

func TestShowCluster(t *testing.T) {
	f := newFakeServer(t)
	stale, awaiting := prodCluster(), prodCluster()
	stale.Scope.Tier, stale.Inventory.State, stale.Inventory.Reason = 1, api.InventoryStale, "the agent is offline"
	awaiting.Status = api.StatusAwaitingApproval
	stub(f, api.ListClusters, api.Page[api.Cluster]{Items: []api.Cluster{prodCluster(), stale}})
	stub(f, api.GetCluster, prodCluster(), stale, awaiting)

	code, out, errOut := f.run("cluster list")
	checkOutput(t, "cluster list", code, out, errOut, 0, lines(
		"CLUSTER  STATUS  PRESENCE  KUBERNETES  TIER  INVENTORY  NODES  PODS  AGENT  LABELS",
		"prod     active  online    v1.35.2     2     current    3      12    1.0.0  -",
		"prod     active  online    v1.35.2     1     stale      3      -     1.0.0  -"), "")
	_, out, errOut = f.run("cluster show prod")
	checkContains(t, out, "workloads  running  1 deployment", "pods       running  12 pods")
	if errOut != "" {
		t.Errorf("stderr for a current inventory = %q, want none", errOut)
	}
	_, _, errOut = f.run("cluster show prod")
	checkContains(t, errOut, "warning: the inventory may be out of date: the agent is offline",
		"beckon cluster update prod --tier 2")
	_, out, _ = f.run("cluster show prod")
	checkContains(t, out, "kubectl -n ops logs deployment/agent", "beckon node approve prod --code CODE")
}

func TestClusterResources(t *testing.T) {
	f := newFakeServer(t)
	stale := prodCluster()
	stale.Inventory.State, stale.Scope.PausedCollectors = api.InventoryStale, []api.Collector{api.CollectorPods}
	pods := api.Page[api.KubeResource]{Next: "x", Items: []api.KubeResource{{
		KubeResourceKey: api.KubeResourceKey{Kind: api.KubeKindPod, Namespace: "shop", Name: "web"},
		CreatedAt:       *ago(time.Hour), Status: "Running\x1b[2J",
		Pod: &api.KubePod{Node: "n1", Containers: []api.KubeContainer{{Ready: true, Restarts: 2}}},
	}}}
	stub(f, api.GetCluster, prodCluster(), prodCluster(), stale)
	stub(f, api.ListClusterResources, pods, pods, pods, api.Page[api.KubeResource]{})

	const more = "more results available; raise --limit or continue with --after x\n"
	code, out, errOut := f.run("cluster resources prod po -n shop --search we --limit 1")
	checkOutput(t, "pods", code, out, errOut, 0, lines(
		"NAMESPACE  NAME  STATUS   READY  RESTARTS  NODE  IP  AGE",
		"shop       web   Running  1/1    2         n1    -   1h"), more)
	checkContains(t, f.lastRequest(), "/clusters/c1/resources?kind=po&limit=1&namespace=shop&q=we")
	code, out, errOut = f.run("cluster resources prod --limit 1")
	checkOutput(t, "all kinds", code, out, errOut, 0, lines(
		"KIND  NAMESPACE  NAME  STATUS   READY  AGE",
		"Pod   shop       web   Running  1/1    1h"), more)
	_, out, _ = f.run("cluster resources prod workloads --limit 1")
	checkContains(t, out, "KIND  NAMESPACE  NAME")
	checkContains(t, f.lastRequest(), "kind=workloads")
	code, out, errOut = f.run("cluster resources prod pods")
	checkOutput(t, "paused", code, out, errOut, 0, "", lines(
		"the pods collector is paused; to change this, run: beckon cluster update prod --resume pods",
		"warning: the inventory may be out of date"))
	_, out, _ = f.run("cluster resources prod pods -o json")
	checkContains(t, out, `"items": []`, `"state": "stale"`)
	_, _, errOut = f.run("cluster resources prod pods -A -n shop")
	checkContains(t, errOut, "at most one of")
	code, _, errOut = f.run("cluster resources prod secrets")
	if code != 2 || !strings.Contains(errOut, "unknown kind") {
		t.Errorf("unknown kind: exit %d, %s", code, errOut)
	}
}

func TestUpdateCluster(t *testing.T) {
	narrowed := prodCluster()
	narrowed.Inventory.Counts = map[api.KubeKind]int{api.KubeKindNode: 2, api.KubeKindPod: 7}
	for _, tt := range []struct {
		flags, body string
		scope       api.InventoryScope
		deleted     string
	}{
		{
			"--exclude-namespace hr", `{"exclude_namespaces":["hr"]}`,
			api.InventoryScope{Tier: 2, ExcludedNamespaces: []string{"hr"}},
			"1 deployment, 5 pods",
		},
		{
			"--pause services", `{"pause":["services"]}`,
			api.InventoryScope{Tier: 2, PausedCollectors: []api.Collector{api.CollectorServices}},
			"nothing",
		},
		{
			"--tier 2 --resume pods,nodes --include-namespace a,b",
			`{"tier":2,"resume":["pods","nodes"],"include_namespaces":["a","b"]}`,
			api.InventoryScope{Tier: 2},
			"",
		},
	} {
		f := newFakeServer(t)
		narrowed.Scope = tt.scope
		stub(f, api.GetCluster, prodCluster())
		stub(f, api.UpdateCluster, narrowed)
		code, out, errOut := f.run("cluster update prod " + tt.flags)
		if got, want := f.lastMutation(), "PATCH /api/v1/clusters/c1 "+tt.body; code != 0 || got != want {
			t.Errorf("%s: exit %d, sent %s, want %s\n%s", tt.flags, code, got, want, errOut)
		}
		if _, got, _ := strings.Cut(out, "deleted from server:"); strings.TrimSpace(got) != tt.deleted {
			t.Errorf("%s: deleted %q, want %q", tt.flags, got, tt.deleted)
		}
	}
}

func TestPendingClusterHasNoTier(t *testing.T) {
	f := newFakeServer(t)
	c := api.Cluster{ID: "c1", Name: "prod", Status: api.StatusPending}
	c.Scope.ExcludedNamespaces = []string{"hr"}
	stub(f, api.GetCluster, c)
	stub(f, api.UpdateCluster, c)
	for _, line := range []string{"cluster update prod --exclude-namespace hr", "cluster show prod"} {
		_, out, _ := f.run(line)
		checkContains(t, strings.Join(strings.Fields(out), " "), " tier: - max tier: - ", "excluded namespaces: hr")
	}
}

// "fleet diff" prints (ingress) or (inventory) in the APP column of a row that is not
// about an app.
func TestFleetDiffLabelsIngressAndInventoryRows(t *testing.T) {
	f := newFakeServer(t)
	update := api.NodeApp{Action: api.PlacementUpdate, Reason: "why"}
	stub(f, api.GetFleet, api.Fleet{})
	stub(f, api.ListDifferences, api.Page[api.Difference]{Items: []api.Difference{
		{Node: "web-1", NodeApp: update},
		{Node: "prod", NodeApp: update, Scope: &api.InventoryScope{}},
	}})
	code, out, errOut := f.run("fleet diff")
	checkOutput(t, "fleet diff", code, out, errOut, 0, lines(
		"APP          NODE   ACTUAL  DESIRED  ACTION  REASON",
		"(ingress)    web-1  -       -        update  why",
		"(inventory)  prod   -       -        update  why"), "")
}

func TestNodeCommandsOnCluster(t *testing.T) {
	f := newFakeServer(t)
	n := web1()
	n.Kind = api.NodeKindKubernetes
	n.Settings = api.Settings{
		Tier: new(1), LogLevel: api.LogDebug,
		PausedCollectors: []api.Collector{api.CollectorNodes}, ExcludedNamespaces: []string{"hr"},
	}
	stub(f, api.GetNode, n)
	stub(f, api.PutNodeSettings, n)

	_, out, _ := f.run("node show web-1")
	checkContains(t, out, "kubernetes")
	for _, machineOnly := range []string{"availability", "memory", "runtimes", "INSTANCE"} {
		if strings.Contains(out, machineOnly) {
			t.Errorf("node show prints %s for a cluster:\n%s", machineOnly, out)
		}
	}
	f.run("node set web-1 --reset")
	checkContains(t, f.lastMutation(), "/settings {}") // the server retains the inventory settings
	code, out, errOut := f.run("node set web-1 --tier 2")
	checkOutput(t, "node set --tier", code, out, errOut, 2, "",
		"beckon: web-1 is a Kubernetes cluster; use: beckon cluster update web-1 --tier TIER\n")
}

func TestClusterCompletion(t *testing.T) {
	f := newFakeServer(t)
	c := prodCluster()
	c.Scope.ExcludedNamespaces = []string{"hr"}
	stub(f, api.GetCluster, c)
	stub(f, api.ListClusters, api.Page[api.Cluster]{Items: []api.Cluster{c}})
	stub(f, api.ListNodes, api.Page[api.Node]{Items: []api.Node{web1()}})
	stub(f, api.ListClusterResources, api.Page[api.KubeResource]{
		Items: []api.KubeResource{{KubeResourceKey: api.KubeResourceKey{Name: "shop"}}},
	})
	complete := func(line string) string {
		_, out, _ := runCLI(append([]string{"__complete", "--url", f.URL, "--token", "bkn_op_x"},
			strings.Split(line, " ")...)...)
		return strings.TrimSpace(out)
	}
	for line, want := range map[string]string{
		"cluster show ":                            "prod",
		"cluster resources prod de":                "deployments",
		"cluster resources prod -n ":               "shop",
		"cluster update prod --pause w":            "workloads",
		"cluster update prod --include-namespace ": "hr",
	} {
		if got := complete(line); got != want {
			t.Errorf("completion of %q = %q, want %q", line, got, want)
		}
	}
	complete("node drain ")
	checkContains(t, f.lastRequest(), "kind=machine")
}
