package console

import (
	"context"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakekube"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// addClusters connects three fake Kubernetes clusters: a healthy one, one with a stale
// inventory and a lower tier, and one that awaits approval. They report until the test
// ends. It must run on the real clock, not the fake clock of synctest.
func (s *showcase) addClusters() {
	join := func(name, env string, approve bool) *fakekube.Agent {
		a := fakekube.Join(s.T, simfleet.Must(s.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
			Name: name, Labels: api.Labels{"env": env}, AutoApprove: approve, Kubernetes: &api.KubernetesInstall{},
		}), s.DialFromAgent)
		a.Resources = fakekube.Sample()
		return a
	}
	agents := []*fakekube.Agent{
		join("k8s-prod", "prod", true), join("k8s-lab", "lab", true), join("k8s-new", "lab", false),
	}
	agents[1].Failing = map[api.Collector]string{api.CollectorStorageClasses: "HTTP 403 Forbidden"}
	for _, req := range []api.UpdateClusterRequest{
		{Cluster: "k8s-prod", Pause: []api.Collector{api.CollectorVolumeClaims}, ExcludeNamespaces: []string{"hr"}},
		{Cluster: "k8s-lab", Tier: new(api.KubeTierInfrastructure)},
	} {
		simfleet.Must(s.Fleet, api.UpdateCluster, req)
	}
	t := s.T
	var reporters sync.WaitGroup
	t.Cleanup(reporters.Wait)
	for _, a := range agents {
		if err := a.Report(t.Context()); err != nil {
			t.Fatal(err)
		}
		reporters.Go(func() { keepReporting(t.Context(), a) })
	}
}

// keepReporting reports every 15 seconds until the first error. An error is expected,
// because the last screenshot scene restores a backup from before the cluster joined.
func keepReporting(ctx context.Context, a *fakekube.Agent) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(15 * time.Second):
			if a.Report(ctx) != nil {
				return
			}
		}
	}
}
