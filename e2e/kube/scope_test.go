package kube

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// kindsByTier lists the kinds that each access tier adds.
var kindsByTier = [][]api.KubeKind{
	{},
	{"Node", "StorageClass", "IngressClass"},
	{
		"Namespace", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "Pod", "Service", "Ingress",
		"PersistentVolumeClaim",
	},
}

func TestTierLimitsInventoryAndPermissions(t *testing.T) {
	t.Parallel()
	for tier := range kindsByTier {
		t.Run(strconv.Itoa(tier), func(t *testing.T) {
			f := newFixture(t)
			f.join("--tier", strconv.Itoa(tier))
			c := f.waitForSync(api.InventoryScope{Tier: tier})
			f.expectHello(c)
			want := slices.Sorted(slices.Values(slices.Concat(kindsByTier[:tier+1]...)))
			if got := slices.Sorted(maps.Keys(c.Inventory.Counts)); c.MaxTier != tier || !slices.Equal(got, want) {
				t.Errorf("maximum tier and kinds = %d, %v, want %d, %v", c.MaxTier, got, tier, want)
			}
			f.expectNoDenials()
			f.expectPermissions(want)
		})
	}
}

// expectPermissions checks that the pod's service account can list exactly the given
// kinds, and can read and change nothing else but its Secret.
func (f *fixture) expectPermissions(kinds []api.KubeKind) {
	f.t.Helper()
	expect := func(want bool, method, path string) {
		f.t.Helper()
		if got := f.release.Allowed(f.t, method, path); got != want {
			f.t.Errorf("%s %s is allowed: %t, want %t", method, path, got, want)
		}
	}
	for _, info := range api.KubeKinds() {
		kind, namespace := string(info.Kind), ""
		expect(slices.Contains(kinds, info.Kind), http.MethodGet, kubetest.Path(kind, "", "")+"?limit=1")
		if info.Namespaced {
			namespace = f.shop
		}
		expect(false, http.MethodPost, kubetest.Path(kind, namespace, ""))
		for _, method := range []string{http.MethodPut, http.MethodPatch, http.MethodDelete} {
			expect(false, method, kubetest.Path(kind, namespace, f.kube.Name("absent")))
		}
	}
	own := f.release.KubeNamespace
	identity := kubetest.Path("Secret", own, f.release.Name+"-identity")
	expect(true, http.MethodGet, identity)
	expect(false, http.MethodDelete, identity)
	expect(false, http.MethodPost, kubetest.Path("Secret", own, ""))
	for _, path := range []string{
		kubetest.Path("Secret", "", ""), kubetest.Path("Secret", own, ""),
		kubetest.Path("Secret", own, f.release.Name+"-join"),
		kubetest.Path("Secret", f.shop, f.release.Name+"-identity"),
		kubetest.Path("ConfigMap", "", ""), kubetest.Path("ConfigMap", own, "kube-root-ca.crt"),
		kubetest.Path("Pod", f.shop, "web") + "/log", kubetest.Path("Pod", f.shop, "web") + "/exec",
		kubetest.Path("Node", "", "web") + "/proxy",
	} {
		expect(false, http.MethodGet, path)
	}
}

func TestServerLowersTierButCannotRaiseIt(t *testing.T) {
	f := newFixture(t)
	f.join("--tier", "1")
	id := f.waitForSync(api.InventoryScope{Tier: 1}).ID

	_, updateErr := testfleet.Call(f.server, api.UpdateCluster, api.UpdateClusterRequest{Cluster: id, Tier: new(2)})
	_, settingsErr := testfleet.Call(f.server, api.PutNodeSettings,
		api.PutNodeSettingsRequest{Node: id, Settings: api.Settings{Tier: new(2)}})
	if !errors.Is(updateErr, api.TierTooLow) || !errors.Is(settingsErr, api.Invalid) {
		t.Errorf("errors when raising the tier = %v and %v, want tier_too_low and invalid", updateErr, settingsErr)
	}
	f.beckon("cluster", "update", clusterName, "--tier", "0")
	f.expectInventory("after lowering the tier", inventory{})
	f.waitForSync(api.InventoryScope{Tier: 0})
	f.beckon("cluster", "update", clusterName, "--tier", "1")
	f.waitForSync(api.InventoryScope{Tier: 1})
	f.expectNoDenials()
}

func TestHelmUpgradeChangesMaxTier(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	f.release.Set(t, "access.tier=1")
	f.waitForSync(api.InventoryScope{Tier: 1})

	// Both the cluster's administrator and Beckon's must agree to a higher tier.
	f.release.Set(t, "access.tier=2")
	f.waitFor("the new maximum", func(c api.Cluster) bool { return c.MaxTier == 2 })
	f.waitForSync(api.InventoryScope{Tier: 1})
	f.beckon("cluster", "update", clusterName, "--tier", "2")
	f.waitForSync(fullScope)
}

func TestPauseAndExclude(t *testing.T) {
	f := newFixture(t, withInterception)
	private := f.kube.Name("private")
	f.kube.Apply(kubetest.Namespace(private), kubetest.Service(private, "web"))
	f.joinAndSync()

	// The server deletes its data at once, without the agent's help.
	scope := api.InventoryScope{
		Tier: 2, PausedCollectors: []api.Collector{api.CollectorPods}, ExcludedNamespaces: []string{private},
	}
	f.signal(syscall.SIGSTOP)
	f.beckon("cluster", "update", clusterName, "--pause", "pods", "--exclude-namespace", private)
	for key := range f.reportedInventory() {
		if key.Kind == api.KubeKindPod || key.Namespace == private || key.Name == private {
			t.Errorf("the server still has %v", key)
		}
	}
	if c := f.cluster(); c.ScopeApplied || c.Inventory.Counts[api.KubeKindPod] > 0 {
		t.Errorf("cluster before the agent has the scope = %+v, want it unconfirmed and without pods", c)
	}
	f.signal(syscall.SIGCONT)
	f.waitForSync(scope)

	// The agent omits pods and the excluded namespace, even after its own pod is
	// replaced.
	requestsBefore := len(f.agentRequests())
	f.kube.Apply(kubetest.Pod(f.shop, "out-of-scope"), kubetest.Service(private, "out-of-scope"))
	f.expectDeltas(scope)
	f.replacePod()
	f.waitForSync(scope)
	f.expectOmits("the agent's traffic", f.interceptor.Traffic(), "out-of-scope")
	if slices.ContainsFunc(f.agentRequests()[requestsBefore:], isPodRequest) {
		t.Error("the agent requested pods while their collector was paused")
	}

	f.beckon("cluster", "update", clusterName, "--resume", "pods", "--include-namespace", private)
	f.waitForSync(fullScope)
	f.expectContains("the agent's traffic", f.interceptor.Traffic(), "out-of-scope")
}

func isPodRequest(r kubetest.Request) bool { return r.Resource == "pods" }

func (f *fixture) signal(s syscall.Signal) {
	f.t.Helper()
	if err := f.release.Pod.Signal(s); err != nil {
		f.t.Fatal(err)
	}
}

func TestConfidentialValuesStayInCluster(t *testing.T) {
	f := newFixture(t, withInterception)
	f.kube.Apply(
		kubetest.ConfigMap(f.shop, "web"),
		kubetest.Secret(f.shop, "web").Set("stringData.password", kubetest.FakeCredential))
	f.joinAndSync()
	f.kube.Apply(kubetest.Pod(f.shop, "in-a-delta"))
	f.waitForSync(fullScope)

	traffic, stored := f.interceptor.Traffic(), f.serverData()
	f.expectContains("the agent's traffic", traffic, kubetest.Image, "in-a-delta")
	if f.server.HA == nil {
		f.expectContains("the server's data", stored, kubetest.Image, "in-a-delta")
	}
	for place, text := range map[string]string{
		"the agent's traffic": traffic, "the server's data": stored, "the pod's log": f.release.Pod.Stderr(),
	} {
		for _, unwanted := range []string{kubetest.FakeCredential, "last-applied-configuration", "DATABASE_PASSWORD"} {
			f.expectOmits(place, text, unwanted)
		}
	}
	_, code := f.release.ApprovalCode(t)
	f.expectOmits("the agent's traffic", traffic, code)
	f.expectOmits("the agent's traffic", traffic, strings.ReplaceAll(code, "-", ""))
	for _, r := range f.agentRequests() {
		if r.Resource == "configmaps" || r.Resource == "secrets" && r.Name != f.release.Name+"-identity" {
			t.Errorf("the agent made the request %+v", r)
		}
	}
}
