package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakekube"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// joinCluster joins a fake cluster that has a sample inventory. Call
// reportInventory to send the inventory to the server.
func joinCluster(sim *simfleet.Fleet, name string, approve bool) *fakekube.Agent {
	a := fakekube.Join(sim.T, simfleet.Must(sim, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: name, AutoApprove: approve, Kubernetes: &api.KubernetesInstall{},
	}), sim.DialFromAgent)
	a.Resources = fakekube.Sample()
	return a
}

func reportInventory(t *testing.T, a *fakekube.Agent) {
	t.Helper()
	if err := a.Report(t.Context()); err != nil {
		t.Fatalf("Report() = %v", err)
	}
}

func (a *actionTester) expectInventoryScope(cluster string, want api.InventoryScope) {
	a.t.Helper()
	if got := simfleet.Must(a.sim, api.GetCluster, api.ClusterRequest{Cluster: cluster}).Scope; !got.Equal(want) {
		a.t.Errorf("scope = %+v, want %+v", got, want)
	}
}

func (a *actionTester) testClusters() {
	a.expectText("/clusters", "No clusters yet")
	a.do("/connect-cluster", "cluster/connect", "name=spare", "tier=1", "namespace=ops", "release=agent").
		expect(http.StatusOK, "helm install agent ").expect(http.StatusOK, "--namespace ops").
		expect(http.StatusOK, "access.tier=1")
	a.expectText("/connect/spare", "Waiting for the cluster to join")
	a.do("/tokens/join", "join-token/revoke")

	const cluster, settings = "/clusters/prod", "/clusters/prod/settings"
	agent := joinCluster(a.sim, "prod", false)
	reportInventory(a.t, agent)
	a.expectText("/connect/prod", "kubectl -n beckon logs deployment/beckon-kube-agent")
	a.do("/nodes", "node/approve", "code="+agent.ApprovalCode)
	reportInventory(a.t, agent)
	a.expectText("/clusters", "prod Online Current v1.35.2 2 3 6")
	a.do(cluster, "node/label", "set=env=prod")
	a.expectText(cluster, "env=prod")

	a.do(cluster, "cluster/scope", "excluded=kube-system, hr", "services=", "ingresses=")
	a.expectText(cluster, "3 pods")
	a.do(cluster, "cluster/scope", "tier=1", "excluded=hr", "services=true")
	scope := api.InventoryScope{
		Tier: 1, PausedCollectors: []api.Collector{api.CollectorIngresses}, ExcludedNamespaces: []string{"hr"},
	}
	a.expectInventoryScope("prod", scope)
	a.expectText(cluster, "The Helm release allows tier 2")
	a.expectText(cluster+"/resources?kind=po", "Pods are collected at tier 2, but the cluster is at tier 1")
	a.do(settings, "node/settings", "level=debug")
	a.expectText(settings, "Log level Debug")
	a.expectInventoryScope("prod", scope)

	a.expectText("/actions/node/revoke?node=prod", "until you run helm uninstall")
	a.do(settings, "node/revoke")
	a.do("/clusters/"+agent.ID, "cluster/reconnect").expect(http.StatusOK, "helm upgrade --install")
	a.expectText("/nodes?status=pending", "env=prod Pending")
	a.do("/tokens/join", "join-token/revoke")
	a.expectText("/actions/node/remove?node="+agent.ID, "Nothing in the cluster is deleted. Remove Close")
	a.do("/clusters/"+agent.ID+"/settings", "node/remove").expect(http.StatusOK, `"location":"/clusters"`)
	a.expectText("/clusters?show=all", "No clusters yet")
}

func TestClusterPages(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		const hostile = "<script>`x`</script>"
		agent, waiting := joinCluster(sim, "prod", true), joinCluster(sim, "waiting", false)
		agent.Info.Version, agent.Resources[0].Status, waiting.Info.Release = hostile, hostile, "a; rm -rf ~"
		reportInventory(t, agent)
		reportInventory(t, waiting)
		admin := signIn(sim, sim.Token)
		const resources = "/clusters/prod/resources"
		for path, want := range map[string]string{
			"/clusters/prod":    hostile,
			"/clusters/waiting": "kubectl -n beckon logs deployment/RELEASE Copy",
			"/nodes":            "Kubernetes cluster",

			resources + "?kind=Node":                          hostile + " worker v1.35.2 10.0.1.11 8 32Gi",
			resources + "?kind=pods&q=FRONT-7d9f6c5b8-z":      "shop CrashLoopBackOff 0/1 14 worker-3",
			resources + "?kind=pods&namespace=shop&q=coredns": "No matches",
		} {
			if page := admin.get(path).expect(http.StatusOK, want); strings.Contains(page.body, "<script>") {
				t.Errorf("%s does not escape text from the cluster", path)
			}
		}
		admin.get(resources+"?kind=secrets").expect(api.Invalid.Status(), "unknown kind")

		for _, tab := range []string{"", "/ingress", "/mesh", "/commands", "/diagnostics", "/settings"} {
			if got := admin.get("/nodes/prod" + tab).Request.URL.Path; got != "/clusters/prod" {
				t.Errorf("/nodes/prod%s leads to %s, want the cluster's page", tab, got)
			}
		}
		if got := admin.get("/nodes").attributes("data-select", ""); len(got) > 0 {
			t.Errorf("clusters %v can be selected for bulk actions", got)
		}
		if got := admin.get("/deploy").attributes("value", "prod"); len(got) > 0 {
			t.Error("the editor suggests a cluster as a deploy target")
		}

		agent.Failing = map[api.Collector]string{api.CollectorPods: hostile}
		reportInventory(t, agent)
		admin.get("/").expect(http.StatusOK, "The inventory of prod is stale")
		admin.get("/clusters/prod").expect(http.StatusOK, "Failing "+hostile)
		admin.get(resources).expect(http.StatusOK, "The inventory may be out of date").
			expect(http.StatusOK, "Running (stale)")

		// A dialog that was opened earlier does not undo another admin's change.
		const edit = "/actions/cluster/scope?cluster=prod"
		form := admin.get(edit).formValues()
		simfleet.Must(sim, api.UpdateCluster, api.UpdateClusterRequest{
			Cluster: "prod", Pause: []api.Collector{api.CollectorServices}, ExcludeNamespaces: []string{"hr"},
		})
		form.Set("pods", "")
		admin.post(edit, form).expect(http.StatusOK, "Delete the server's copy of 6 pods")
		admin.get(resources+"?kind=Pod").expect(http.StatusOK, "coredns")
		form.Set("confirmed", "")
		admin.post(edit, form).expect(http.StatusOK, "Scope saved")
		admin.get("/clusters/prod").expect(http.StatusOK, "Paused collectors pods, services Excluded namespaces hr")
	})
}
