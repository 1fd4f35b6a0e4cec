package bench

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/kube"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

const (
	kubePods        = 20_000
	kubeClusterName = "bench"
)

// BenchmarkKubeInventory synchronizes a cluster with 20,000 pods. The agent runs
// with the chart's default settings, and the test API server runs in this process.
// Memory is compared with the chart's limit, and time with a plain paged list.
func BenchmarkKubeInventory(b *testing.B) {
	k := kubeBench{b: b, server: startServer(b, sqlite), cluster: kube.New(b)}
	k.cluster.API.AddPods("shop", kubePods)
	listTime := k.listPods()
	code := k.startAgent()

	start := time.Now()
	_, err := client.Call(b.Context(), k.server.operator, api.ApproveNode,
		api.ApproveNodeRequest{Node: kubeClusterName, Code: code})
	check(b, err)
	first := k.waitFor("the first snapshot", func(api.InventorySummary) bool { return true })
	results.add(b, result{
		name: "Time from approval until the inventory is current", unit: "s", metric: "sync-s",
		value: time.Since(start).Seconds(), baseline: listTime.Seconds(), baselineName: "Paged list with client-go",
	})
	k.addPeakMemory("join and first snapshot", "first")

	k.changePod("Deltas for one changed pod", "deltas/change", "pod-00001", func() {})
	k.changePod("Deltas for a relist with one changed pod", "deltas/relist", "pod-00002", k.cluster.API.Compact)
	k.addPeakMemory("relist after a watch has expired", "relist")

	_, err = client.Call(b.Context(), k.server.operator, api.UpdateCluster,
		api.UpdateClusterRequest{Cluster: kubeClusterName, ExcludeNamespaces: []string{"kube-system"}})
	check(b, err)
	k.waitFor("the second snapshot", func(s api.InventorySummary) bool { return s.SnapshotAt.After(*first.SnapshotAt) })
	k.addPeakMemory("second snapshot after a scope change", "second")
}

type kubeBench struct {
	b       *testing.B
	server  *server
	cluster *kube.Cluster
	release *kube.Release
}

// listPods returns the time to decode all pods, in pages of the default size.
func (k *kubeBench) listPods() time.Duration {
	config := k.cluster.API.AdminConfig()
	config.QPS = -1
	c, err := dynamic.NewForConfig(config)
	check(k.b, err)
	pods, start := c.Resource(schema.GroupVersionResource{Version: "v1", Resource: "pods"}), time.Now()
	for options := (metav1.ListOptions{Limit: 500}); ; {
		page, err := pods.List(k.b.Context(), options)
		check(k.b, err)
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return time.Since(start)
		}
	}
}

// startAgent installs the chart, starts its pod and returns the approval code.
func (k *kubeBench) startAgent() (code string) {
	binaries.path(k.b, "beckon-kube-agent")
	k.cluster.BinDir = binaries.dir
	token, err := client.Call(k.b.Context(), k.server.operator, api.CreateJoinToken,
		api.CreateJoinTokenRequest{Name: kubeClusterName, Kubernetes: &api.KubernetesInstall{}})
	check(k.b, err)
	k.release = k.cluster.Install(k.b, token.Command)
	k.release.StartPod(k.b)
	_, code = k.release.ApprovalCode(k.b)
	return code
}

// waitFor waits until the inventory is current, has all pods and satisfies done.
func (k *kubeBench) waitFor(what string, done func(api.InventorySummary) bool) (summary api.InventorySummary) {
	k.b.Helper()
	err := wait.Until(10*time.Minute, func() error {
		if !k.release.Pod.Running() {
			k.b.Fatal("the agent exited")
		}
		c, err := client.Call(k.b.Context(), k.server.operator, api.GetCluster,
			api.ClusterRequest{Cluster: kubeClusterName})
		check(k.b, err)
		summary = c.Inventory
		if summary.State != api.InventoryCurrent || summary.Counts[api.KubeKindPod] != kubePods || !done(summary) {
			return fmt.Errorf("inventory = %+v", summary)
		}
		return nil
	})
	if err != nil {
		k.b.Fatalf("wait for %s: %v", what, err)
	}
	return summary
}

// changePod calls prepare, changes a pod and counts the deltas that follow.
func (k *kubeBench) changePod(name, metric, pod string, prepare func()) {
	before := k.waitFor("the inventory", func(api.InventorySummary) bool { return true })
	prepare()
	k.cluster.API.Apply(k.cluster.API.Get("Pod", "shop", pod).Set("status.podIP", "10.244.9.9"))
	changed := func(s api.InventorySummary) bool { return s.UpdatedAt.After(*before.UpdatedAt) }
	k.waitFor("a delta", changed)
	time.Sleep(5 * time.Second) // for any further deltas
	after := k.waitFor("the inventory", changed)
	deltas := after.Deltas - before.Deltas
	if deltas != 1 || !after.SnapshotAt.Equal(*before.SnapshotAt) {
		k.b.Fatalf("%s: the inventory changed from %+v to %+v, want one delta", name, before, after)
	}
	results.add(k.b, result{name: name, metric: metric, value: float64(deltas)})
}

// addPeakMemory reports the agent's peak RSS since the last call.
func (k *kubeBench) addPeakMemory(phase, metric string) {
	var deployment kubetest.Object
	k.cluster.Get(kubetest.Path("Deployment", k.release.KubeNamespace, k.release.Name), &deployment)
	container := kubetest.Object(deployment.Get("spec.template.spec.containers").([]any)[0].(map[string]any))
	limit, err := resource.ParseQuantity(fmt.Sprint(container.Get("resources.limits.memory")))
	check(k.b, err)
	pid := strconv.Itoa(k.release.Pod.PID())
	results.add(k.b, result{
		name: "Peak agent RSS: " + phase, unit: "MiB", metric: "rss-MiB/" + metric, value: peakMiB(k.b, pid),
		baseline: float64(limit.Value()) / (1 << 20), baselineName: "The chart's memory limit", target: 1,
	})
	check(k.b, os.WriteFile("/proc/"+pid+"/clear_refs", []byte("5"), 0)) // resets the peak RSS
}
