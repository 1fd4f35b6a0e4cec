package cluster_test

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func fetchConfig(t *testing.T, a *servertest.Agent) (c api.Config) {
	t.Helper()
	e, err := a.NodeConfig.Config(a.Context(t.Context()), api.DocumentRequest{})
	if err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagConfig, e, &c)
	if cursor := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config; cursor != c.Digest {
		t.Errorf("config cursor = %q, want the digest %q", cursor, c.Digest)
	}
	return c
}

func update(t *testing.T, a *servertest.Agent, req api.UpdateClusterRequest) api.Cluster {
	t.Helper()
	req.Cluster = a.Name
	c, err := a.Clusters.Update(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestUpdateChangesInventoryScopeInAgentConfig(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinCluster(t, "prod", 2)
		_, err := f.NodeConfig.PutSettings(t.Context(),
			api.PutSettingsRequest{Settings: api.Settings{Tier: new(0), LogLevel: api.LogDebug}})
		if err != nil {
			t.Fatal(err)
		}
		config := fetchConfig(t, a)
		if *config.Tier != 2 || config.LogLevel != api.LogDebug {
			t.Errorf("config = %+v with tier %d, want tier 2 and the fleet-wide log level", config, *config.Tier)
		}
		a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: config.Digest})

		update(t, a, api.UpdateClusterRequest{
			Tier: new(1), Pause: []api.Collector{"pods", "nodes", "pods"}, ExcludeNamespaces: []string{"c", "b"},
		})
		c := update(t, a, api.UpdateClusterRequest{
			Resume: []api.Collector{"pods"}, ExcludeNamespaces: []string{"a", "c"}, IncludeNamespaces: []string{"b"},
		})
		want := api.InventoryScope{
			Tier: 1, PausedCollectors: []api.Collector{"nodes"}, ExcludedNamespaces: []string{"a", "c"},
		}
		if !c.Scope.Equal(want) || c.MaxTier != 2 || c.ScopeApplied {
			t.Errorf("cluster = %+v, want max tier 2 and the unapplied scope %+v", c, want)
		}
		config = fetchConfig(t, a)
		a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: config.Digest})
		if got := config.InventoryScope(2); !got.Equal(want) || !f.Cluster(t, a.ID).ScopeApplied {
			t.Errorf("scope in the config = %+v, want %+v, shown as applied", got, want)
		}

		for _, step := range []struct {
			change func(*store.Tx) error
			tier   int
		}{{fleetpause.Set, 0}, {fleetpause.Clear, 1}} {
			if err := f.Store.Update(t.Context(), step.change); err != nil {
				t.Fatal(err)
			}
			config = fetchConfig(t, a)
			a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: config.Digest})
			if c := f.Cluster(t, a.ID); *config.Tier != step.tier || c.ScopeApplied != (step.tier == 1) {
				t.Errorf("config tier = %d, applied = %v; want tier %d", *config.Tier, c.ScopeApplied, step.tier)
			}
		}
	})
}

func TestDifferencesListScopesWhilePaused(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinCluster(t, "prod", 2)
		c := update(t, a, api.UpdateClusterRequest{ExcludeNamespaces: []string{"hr", "payroll"}})
		restored := api.Difference{NodeID: a.ID, Node: "prod", Scope: &c.Scope, NodeApp: api.NodeApp{
			Action: api.PlacementUpdate,
			Reason: "collection will resume at tier 2; paused collectors: none; excluded namespaces: hr, payroll",
		}}
		for _, step := range []struct {
			change func(*store.Tx) error
			want   []api.Difference
		}{{fleetpause.Set, []api.Difference{restored}}, {fleetpause.Clear, []api.Difference{}}} {
			if err := f.Store.Update(t.Context(), step.change); err != nil {
				t.Fatal(err)
			}
			page, err := f.Controller.ListDifferences(t.Context(), api.ListDifferencesRequest{})
			if err != nil || !reflect.DeepEqual(page.Items, step.want) {
				t.Errorf("ListDifferences() = %+v, %v; want %+v", page.Items, err, step.want)
			}
		}
	})
}

func TestNodeSettingsCannotChangeScope(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinCluster(t, "prod", 2)
		put := func(s api.Settings) (api.Node, error) {
			return f.NodeConfig.PutNodeSettings(t.Context(), api.PutNodeSettingsRequest{Node: "prod", Settings: s})
		}
		want := update(t, a, api.UpdateClusterRequest{
			Tier: new(1), Pause: []api.Collector{"nodes"}, ExcludeNamespaces: []string{"a", "b"},
		}).Scope
		for _, s := range []api.Settings{
			{LogLevel: api.LogDebug}, f.Node(t, a.ID).Settings, {ExcludedNamespaces: []string{"b", "a"}},
		} {
			if n, err := put(s); err != nil || n.Settings.LogLevel != s.LogLevel {
				t.Errorf("PutNodeSettings(%+v) = %+v, %v", s, n.Settings, err)
			}
			if got := f.Cluster(t, a.ID).Scope; !got.Equal(want) {
				t.Errorf("scope after PutNodeSettings(%+v) = %+v, want %+v", s, got, want)
			}
		}
		for _, s := range []api.Settings{
			{Tier: new(0)}, {Tier: new(2)}, {PausedCollectors: []api.Collector{}}, {ExcludedNamespaces: []string{"a"}},
		} {
			if _, err := put(s); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), "/clusters/prod") {
				t.Errorf("PutNodeSettings(%+v) = %v, want invalid with the cluster endpoint", s, err)
			}
		}
	})
}

func TestInvalidScopeChanges(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinCluster(t, "prod", 1)
		f.Join(t, "web")
		tryUpdate := func(req api.UpdateClusterRequest) error {
			_, err := f.Clusters.Update(t.Context(), req)
			return err
		}
		var names []string
		for i := range api.MaxExcludedNamespaces {
			names = append(names, strconv.Itoa(i))
		}
		update(t, a, api.UpdateClusterRequest{ExcludeNamespaces: names})
		servertest.WantCode(t, "too many namespaces",
			tryUpdate(api.UpdateClusterRequest{Cluster: "prod", ExcludeNamespaces: []string{"a"}}), api.Invalid)
		servertest.WantCode(t, "above the Helm release's tier",
			tryUpdate(api.UpdateClusterRequest{Cluster: "prod", Tier: new(2)}), api.TierTooLow)
		servertest.WantCode(t, "machine", tryUpdate(api.UpdateClusterRequest{Cluster: "web"}), api.NotFound)

		settings := api.Settings{ExcludedNamespaces: []string{"a"}}
		_, err := f.NodeConfig.PutNodeSettings(t.Context(), api.PutNodeSettingsRequest{Node: "web", Settings: settings})
		servertest.WantCode(t, "settings of a machine", err, api.WrongNodeKind)
		_, err = f.NodeConfig.PutSettings(t.Context(), api.PutSettingsRequest{Settings: settings})
		servertest.WantCode(t, "fleet-wide settings", err, api.Invalid)

		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "prod"}); err != nil {
			t.Fatal(err)
		}
		servertest.WantCode(t, "revoked", tryUpdate(api.UpdateClusterRequest{Cluster: "prod"}), api.NodeInactive)
		for joined, want := range map[bool]int{false: 1, true: 0} {
			page, err := f.Clusters.List(t.Context(), api.ListClustersRequest{Joined: joined})
			if err != nil || len(page.Items) != want {
				t.Errorf("List(joined: %v) = %+v, %v; want %d clusters", joined, page.Items, err, want)
			}
		}
	})
}

func TestHelloNeverRaisesApprovedTier(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		hello := func(a *servertest.Agent, maxTier, want int) {
			t.Helper()
			a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Tier: &maxTier}})
			c, config := f.Cluster(t, a.ID), fetchConfig(t, a)
			if c.MaxTier != min(maxTier, 2) || c.Scope.Tier != want || *config.Tier != want {
				t.Errorf("after a hello with tier %d: max tier %d, scope tier %d, config tier %d; want tier %d",
					maxTier, c.MaxTier, c.Scope.Tier, *config.Tier, want)
			}
		}
		a := f.JoinCluster(t, "prod", 1)
		hello(a, 3, 1)
		update(t, a, api.UpdateClusterRequest{Tier: new(2)})
		hello(a, 2, 2)
		hello(a, 0, 0)
		update(t, a, api.UpdateClusterRequest{Pause: []api.Collector{"pods"}}) // the tier setting is still 2
		hello(a, 2, 0)

		unapproved := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Kubernetes: &api.KubernetesInstall{}},
			api.JoinRequest{Kind: api.NodeKindKubernetes, Tier: new(0)})
		hello(unapproved, 2, 2)
	})
}

func TestHelloStoresKubernetesInfoOnlyForClusters(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		cluster, machine := f.JoinCluster(t, "prod", 2), f.Join(t, "web")
		hello := func(a *servertest.Agent, version string) {
			t.Helper()
			a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{
				Tier: new(2), Kubernetes: &api.KubernetesInfo{Version: version, Release: "beckon\x1b[2J"},
			}})
		}
		hello(cluster, "v1.36.0")
		hello(cluster, "v1.37.0")
		want := &api.KubernetesInfo{Version: "v1.37.0", Release: "beckon"}
		if got := f.Restarted().Cluster(t, "prod").Kubernetes; !reflect.DeepEqual(got, want) {
			t.Errorf("Kubernetes = %+v, want %+v", got, want)
		}

		hello(machine, "v1.37.0")
		if n := f.Node(t, "web"); n.Tier != nil || n.Hello.Kubernetes != nil {
			t.Errorf("machine has tier %v and Kubernetes details %+v, want neither", n.Tier, n.Hello.Kubernetes)
		}
	})
}

func TestClusterHasNoMetrics(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.JoinCluster(t, "prod", 2)
		_, err := f.History.Node(t.Context(), api.NodeMetricsRequest{Node: "prod"})
		if !errors.Is(err, api.NotFound) || !strings.Contains(err.Error(), "reports no metrics") {
			t.Errorf("History.Node() = %v, want not_found with the reason", err)
		}
	})
}
