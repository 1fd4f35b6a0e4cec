package kube

import (
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/helm"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// When $BECKON_TEST_KUBECONFIG selects a real cluster, the harness makes all pods
// unschedulable and deletes the objects that it created when the test ends. Here, a test
// API server stands in for the real cluster.
func TestRealClusterRunsNoPodsAndIsCleanedUp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	standIn := New(t)
	t.Setenv("BECKON_TEST_KUBECONFIG", standIn.kubeconfig)

	t.Run("test", func(t *testing.T) {
		c := FromEnv(t)
		shop, beckon := c.Name("shop"), c.Name("beckon")
		c.Apply(kubetest.Namespace(shop), kubetest.Pod(shop, "web"), kubetest.CronJob(shop, "web"),
			kubetest.StorageClass(c.Name("fast")), kubetest.Node("fake"))
		c.Install(t, "helm install agent CHART --namespace "+beckon+" --create-namespace --set-string server.url="+
			helm.ServerURL+",server.caSHA256="+helm.CASHA256+",join.token="+helm.Token)

		for podSpec, o := range map[string]kubetest.Object{
			"spec":                                standIn.API.Get("Pod", shop, "web"),
			"spec.template.spec":                  standIn.API.Get("Deployment", beckon, "agent"),
			"spec.jobTemplate.spec.template.spec": standIn.API.Get("CronJob", shop, "web"),
		} {
			if o.Get(podSpec+".nodeSelector."+unschedulable) != "true" || o.Get(podSpec+".nodeName") != nil {
				t.Errorf("%s of %s = %v, want it to be unschedulable", podSpec, o.Kind(), o.Get(podSpec))
			}
		}
	})

	for kind, want := range map[string]int{
		"Namespace": 2, "Node": 0, "StorageClass": 0, "ClusterRole": 0, "ClusterRoleBinding": 0,
	} {
		var list struct{ Items []kubetest.Object }
		if standIn.Get(kubetest.Path(kind, "", ""), &list); len(list.Items) != want {
			t.Errorf("%d objects of kind %s remain, want %d", len(list.Items), kind, want)
		}
	}
}
