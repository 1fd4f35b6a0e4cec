package kubeformat

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestCells(t *testing.T) {
	workload := api.KubeResource{Workload: &api.KubeWorkload{
		Ready: 1, Desired: 2, Images: []string{"a", "b", "c", "d", "e"},
	}}
	pod := api.KubeResource{Status: "Running", Pod: &api.KubePod{
		Node: "n", Containers: []api.KubeContainer{{Ready: true, Restarts: 1}, {Restarts: 2}},
	}}
	node := api.KubeResource{Status: "Ready", Node: &api.KubeNode{CPUMillis: 1500, MemBytes: 1536 << 20}}
	for _, tt := range []struct {
		kind     api.KubeKind
		resource api.KubeResource
		want     []string
	}{
		{api.KubeKindDeployment, workload, []string{"1/2", "a, b, c, +2 more"}},
		{api.KubeKindDeployment, api.KubeResource{}, []string{"", ""}},
		{api.KubeKindPod, pod, []string{"Running", "1/2", "3", "n", ""}},
		{api.KubeKindNode, node, []string{"Ready", "", "", "", "1.5", "1.5Gi"}},
		{"", pod, []string{"Running", "1/2"}},
		{"", workload, []string{"", "1/2"}},
		{"", node, []string{"Ready", ""}},
	} {
		var got []string
		for _, c := range Cells(tt.kind, tt.resource) {
			got = append(got, c.Value)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("Cells(%q) = %q, want %q", tt.kind, got, tt.want)
		}
	}
}

func TestNotCollected(t *testing.T) {
	for _, tt := range []struct {
		maxTier, tier int
		kind          api.KubeKind
		namespace     string
		reason, flag  string
	}{
		{2, 2, api.KubeKindPod, "shop", "", ""},
		{1, 1, "", "", "", ""},
		{1, 1, api.KubeKindPod, "", "pods are collected at tier 2, but the Helm release sets access.tier=1", ""},
		{2, 0, "", "", "resources are collected at tier 1 or higher, but the cluster is at tier 0", "--tier 1"},
		{2, 1, "", "shop", "resources in namespaces are collected at tier 2, but the cluster is at tier 1", "--tier 2"},
		{2, 2, api.KubeKindJob, "", "the workloads collector is paused", "--resume workloads"},
		{2, 2, "", "hr", "namespace hr is excluded", "--include-namespace hr"},
		{2, 2, api.KubeKindNode, "shop", "nodes do not belong to a namespace", ""},
	} {
		c := api.Cluster{MaxTier: tt.maxTier, Scope: api.InventoryScope{
			Tier: tt.tier, PausedCollectors: []api.Collector{api.CollectorWorkloads},
			ExcludedNamespaces: []string{"hr"},
		}}
		if reason, flag := NotCollected(c, tt.kind, tt.namespace); reason != tt.reason || flag != tt.flag {
			t.Errorf("NotCollected(%q, %q) = %q, %q; want %q, %q",
				tt.kind, tt.namespace, reason, flag, tt.reason, tt.flag)
		}
	}
}

func TestLogsCommandOmitsInvalidNames(t *testing.T) {
	const want = "kubectl -n NAMESPACE logs deployment/RELEASE"
	if got := LogsCommand("$(reboot)", "a;b"); got != want {
		t.Errorf("LogsCommand() = %q, want %q", got, want)
	}
}
