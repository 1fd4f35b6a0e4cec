package enroll_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func clusterToken(replaces string) api.CreateJoinTokenRequest {
	return api.CreateJoinTokenRequest{Replaces: replaces, Kubernetes: &api.KubernetesInstall{}}
}

// clusterJoin returns a cluster's join request. The machine ID is fixed, so the server
// treats all such requests as coming from the same cluster.
func clusterJoin() api.JoinRequest {
	return api.JoinRequest{Kind: api.NodeKindKubernetes, Tier: new(2), MachineID: strings.Repeat("c", 64)}
}

func updateScope(t *testing.T, a *servertest.Agent, req api.UpdateClusterRequest) api.InventoryScope {
	t.Helper()
	req.Cluster = a.ID
	c, err := a.Clusters.Update(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return c.Scope
}

func wantScope(t *testing.T, a *servertest.Agent, want api.InventoryScope) {
	t.Helper()
	n := a.Node(t, a.ID)
	if got := n.Config.InventoryScope(*n.Tier); !got.Equal(want) {
		t.Errorf("scope of %s = %+v, want %+v", n.Name, got, want)
	}
}

func TestJoinTokenIsValidForOneNodeKind(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		join := func(token api.CreatedJoinToken, req api.JoinRequest) error {
			req.Token, req.CSR = token.Token, servertest.CSR(t, servertest.Key(t))
			_, err := f.Enroll.Join(t.Context(), req)
			return err
		}
		machine, cluster := f.Token(t, api.CreateJoinTokenRequest{}), f.Token(t, clusterToken(""))
		servertest.WantCode(t, "cluster with a machine's token", join(machine, clusterJoin()), api.WrongNodeKind)
		servertest.WantCode(t, "machine with a cluster's token", join(cluster, api.JoinRequest{}), api.WrongNodeKind)
		if err := join(machine, api.JoinRequest{}); err != nil {
			t.Errorf("Join() of a machine after a rejected join = %v", err)
		}
		if err := join(cluster, clusterJoin()); err != nil {
			t.Errorf("Join() of a cluster after a rejected join = %v", err)
		}
		for kind, id := range map[api.NodeKind]string{
			api.NodeKindMachine: machine.NodeID, api.NodeKindKubernetes: cluster.NodeID,
		} {
			page, err := f.Nodes.List(t.Context(), api.ListNodesRequest{Kind: kind})
			if err != nil || len(page.Items) != 1 || page.Items[0].ID != id || page.Items[0].Kind != kind {
				t.Errorf("List(%s) = %+v, %v; want only %s", kind, page.Items, err, id)
			}
		}

		_, err := f.Enroll.CreateToken(t.Context(), clusterToken(machine.NodeID))
		servertest.WantCode(t, "replace a machine with a cluster", err, api.WrongNodeKind)
		_, err = f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{Replaces: cluster.NodeID})
		servertest.WantCode(t, "replace a cluster with a machine", err, api.WrongNodeKind)

		second := f.Token(t, clusterToken(""))
		err = join(second, clusterJoin())
		if !errors.Is(err, api.MachineEnrolled) || !strings.Contains(err.Error(), "--kubernetes --replaces") {
			t.Errorf("second Join() = %v, want machine_already_enrolled with the command for a cluster", err)
		}
		revoked, err := f.Enroll.RevokeToken(t.Context(), api.RevokeJoinTokenRequest{ID: second.ID})
		if err != nil || revoked.Kind != api.NodeKindKubernetes {
			t.Errorf("RevokeToken() = %+v, %v; want kind kubernetes", revoked, err)
		}
	})
}

func TestHelmCommandForReplacement(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Reconfigure(func(c *wiring.Config) { c.AgentURL = "https://[2001:db8::1]:8443" })
		old := f.JoinCluster(t, "prod", 1)
		report := func(info api.KubernetesInfo) {
			f.Exec(t, `UPDATE nodes SET kubernetes = $2 WHERE id = $1`, old.ID, store.JSON(info))
		}

		report(api.KubernetesInfo{Namespace: "ops", Release: "agent"})
		token := f.Token(t, clusterToken("prod"))
		for _, want := range []string{
			"helm upgrade --install agent ", " --namespace ops ", " access.tier=1 ", " join.token=" + token.Token,
			" 'server.url=https://[2001:db8::1]:8443' ", " server.caSHA256=" + string(f.Authority.Pin()),
		} {
			if !strings.Contains(token.Command, want) {
				t.Errorf("command = %s, want it to contain %q", token.Command, want)
			}
		}
		if len(token.Warnings) != 1 || !strings.Contains(token.Warnings[0], "helm list -n ops") {
			t.Errorf("warnings = %q, want one about the reported release", token.Warnings)
		}
		again, err := f.Enroll.ReissueToken(t.Context(), token.WithoutSecret().(api.CreatedJoinToken))
		if want := strings.Replace(token.Command, token.Token, again.Token, 1); err != nil || again.Command != want {
			t.Errorf("ReissueToken() = %s, %v; want %s", again.Command, err, want)
		}

		report(api.KubernetesInfo{Namespace: "ops", Release: "--post-renderer=evil"})
		_, err = f.Enroll.CreateToken(t.Context(), clusterToken("prod"))
		servertest.WantCode(t, "release name from a malicious agent", err, api.Invalid)
	})
}

func TestAgentCannotRaiseTierOfReplacement(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Reconfigure(func(c *wiring.Config) { c.AgentURL = "https://beckon.example:8443" })
		old := f.JoinCluster(t, "prod", 0)
		caller := auth.Caller{Node: old.ID, Kind: api.NodeKindKubernetes}
		if err := f.Clusters.RecordHello(t.Context(), caller, &api.Hello{Tier: new(2)}); err != nil {
			t.Fatal(err)
		}
		req := clusterToken("prod")
		if token := f.Token(t, req); !strings.Contains(token.Command, " access.tier=0 ") {
			t.Errorf("command = %s, want access.tier=0", token.Command)
		}

		req.Kubernetes.Tier = new(2)
		token := f.Token(t, req)
		if !strings.Contains(token.Command, " access.tier=2 ") {
			t.Errorf("command with an explicit tier = %s, want access.tier=2", token.Command)
		}
		if len(token.Warnings) != 1 || !strings.Contains(token.Warnings[0], "inherits access tier 0") {
			t.Errorf("warnings = %q, want one about the inherited tier", token.Warnings)
		}
	})
}

func TestTokenLimitsClusterTier(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := api.CreateJoinTokenRequest{Kubernetes: &api.KubernetesInstall{Tier: new(1)}}
		wantScope(t, f.JoinWith(t, token, clusterJoin()), api.InventoryScope{Tier: 1})
	})
}

func TestRejoinDoesNotWidenScope(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		revoke := func(a *servertest.Agent) {
			t.Helper()
			f.Clock.Advance(time.Second)
			if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
				t.Fatal(err)
			}
		}
		named := clusterToken("")
		named.Name = "prod"
		first := f.JoinWith(t, named, clusterJoin())
		excluded := []string{"payroll"}
		updateScope(t, first, api.UpdateClusterRequest{ExcludeNamespaces: excluded})

		// The scope narrows further while the replacement awaits approval.
		second := f.JoinUnapproved(t, clusterToken("prod"), clusterJoin())
		if got := f.Node(t, second.ID).Settings.ExcludedNamespaces; !slices.Equal(got, excluded) {
			t.Errorf("excluded namespaces before approval = %q, want payroll", got)
		}
		want := updateScope(t, first, api.UpdateClusterRequest{Tier: new(1), Pause: []api.Collector{api.CollectorNodes}})
		if n, err := second.Approve(t); err != nil || n.Name != "prod" {
			t.Fatalf("Approve() = %s, %v; want prod", n.Name, err)
		}
		wantScope(t, second, want)

		revoke(second)
		third := f.JoinWith(t, clusterToken("prod"), clusterJoin())
		if wantScope(t, third, want); third.Name != "prod" {
			t.Errorf("name after replacing a revoked cluster = %s, want prod", third.Name)
		}

		// Without replaces, the machine ID identifies the predecessor. A join that
		// was never approved does not count.
		revoke(third)
		revoke(f.JoinUnapproved(t, clusterToken(""), clusterJoin()))
		wantScope(t, f.JoinWith(t, clusterToken(""), clusterJoin()), want)

		other := clusterJoin()
		other.MachineID = strings.Repeat("d", 64)
		wantScope(t, f.JoinWith(t, clusterToken(""), other), api.InventoryScope{Tier: 2})
	})
}

func TestApprovingReplacementDeletesOldCluster(t *testing.T) {
	for name, replaces := range map[string]string{"replaces": "prod", "same machine ID": ""} {
		t.Run(name, func(t *testing.T) {
			servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
				token := clusterToken("")
				token.Name = "prod"
				old := f.JoinWith(t, token, clusterJoin())
				old.SyncInventory(t, servertest.KubeResource(api.KubeKindPod, "shop", "web"))
				if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "prod"}); err != nil {
					t.Fatal(err)
				}
				next := f.JoinUnapproved(t, clusterToken(replaces), clusterJoin())
				wantPods(t, old, 1)
				if _, err := next.Approve(t); err != nil {
					t.Fatal(err)
				}
				wantPods(t, old, 0)
				page, err := f.Clusters.List(t.Context(), api.ListClustersRequest{})
				if err != nil || len(page.Items) != 1 || page.Items[0].ID != next.ID {
					t.Errorf("List() = %+v, %v; want only %s", page.Items, err, next.ID)
				}
			})
		})
	}
}

func wantPods(t *testing.T, a *servertest.Agent, want int) {
	t.Helper()
	page, err := a.Clusters.ListResources(t.Context(), api.ListClusterResourcesRequest{Cluster: a.ID, Kind: "pods"})
	if err != nil || len(page.Items) != want {
		t.Errorf("ListResources() = %+v, %v; want %d pods", page.Items, err, want)
	}
}

func deleteNode(t *testing.T, f *servertest.Fleet, ref string) {
	t.Helper()
	f.Clock.Advance(time.Second)
	if _, err := f.Enroll.DeleteNode(t.Context(), api.DeleteNodeRequest{Node: ref}); err != nil {
		t.Fatal(err)
	}
}

func TestDeletedNameDoesNotResolveToEarlierCluster(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := f.JoinCluster(t, "prod", 2)
		old.SyncInventory(t, servertest.KubeResource(api.KubeKindPod, "shop", "web"))
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "prod"}); err != nil {
			t.Fatal(err)
		}
		f.JoinCluster(t, "prod", 2) // an unrelated cluster
		wantPods(t, old, 1)
		deleteNode(t, f, "prod")
		wantPods(t, old, 0)
		_, err := f.Clusters.Get(t.Context(), api.ClusterRequest{Cluster: "prod"})
		servertest.WantCode(t, "Get() after the deletion", err, api.NotFound)
	})
}

func TestRejoinUsesMostRecentScope(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		first := f.JoinWith(t, clusterToken(""), clusterJoin())
		second := f.JoinWith(t, clusterToken(first.ID), clusterJoin())
		want := updateScope(t, second, api.UpdateClusterRequest{Tier: new(1), ExcludeNamespaces: []string{"shop"}})
		deleteNode(t, f, second.ID)

		// The token replaces the first node, not the most recent one, and the cluster was
		// rebuilt, so it has a new machine ID.
		rebuilt := clusterJoin()
		rebuilt.MachineID = strings.Repeat("d", 64)
		third := f.JoinWith(t, clusterToken(first.ID), rebuilt)
		wantScope(t, third, want)

		// An admin's decision to widen the scope is inherited as well.
		want = updateScope(t, third, api.UpdateClusterRequest{IncludeNamespaces: []string{"shop"}})
		deleteNode(t, f, third.ID)
		wantScope(t, f.JoinWith(t, clusterToken(""), rebuilt), want)
	})
}

func TestErrorsExplainHowToReplaceNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Reconfigure(func(c *wiring.Config) { c.AgentURL = "https://beckon.example:8443" })
		wantText := func(err error, code api.Code, text string) {
			t.Helper()
			if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
				t.Errorf("error = %v, want %s with %q", err, code, text)
			}
		}
		for name, install := range map[string]*api.KubernetesInstall{"web": nil, "prod": {}} {
			token := api.CreateJoinTokenRequest{Name: name, Labels: api.Labels{"a": "1", "b": "2"}, Kubernetes: install}
			join := api.JoinRequest{Kind: token.Kind(), Tier: new(2)}
			f.JoinWith(t, token, join)
			_, err := f.Enroll.CreateToken(t.Context(), token)
			wantText(err, api.NameTaken, "--replaces "+name)

			token = api.CreateJoinTokenRequest{Replaces: name, Labels: api.Labels{"a": "3"}, Kubernetes: install}
			if w := f.Token(t, token).Warnings; len(w) != 1 || !strings.Contains(w[0], "labels of "+name+": b=2;") {
				t.Errorf("warnings = %q, want one about the label b=2", w)
			}
			next := f.JoinUnapproved(t, token, join)
			_, err = f.Enroll.Approve(t.Context(), api.ApproveNodeRequest{Node: name, Code: "K7QF-2M9X"})
			wantText(err, api.NotAwaitingApproval, "beckon node approve "+next.Name+" ")
		}
		_, err := f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{Replaces: "prod"})
		wantText(err, api.WrongNodeKind, "token create --kubernetes --replaces prod`")
	})
}

func TestReusedTokenSuggestsReplacesOnlyToSameCluster(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		req := clusterToken("")
		req.Name, req.AutoApprove = "prod", true
		token := f.Token(t, req)
		join := func(machineID string) error {
			req := clusterJoin()
			req.Token, req.CSR = token.Token, servertest.CSR(t, servertest.Key(t))
			req.MachineID = strings.Repeat(machineID, 64)
			_, err := f.Enroll.Join(t.Context(), req)
			return err
		}
		if err := join("c"); err != nil {
			t.Fatal(err)
		}
		if err := join("c"); !errors.Is(err, api.MachineEnrolled) || !strings.Contains(err.Error(), "--replaces prod") {
			t.Errorf("Join() of the same cluster = %v, want machine_already_enrolled with --replaces prod", err)
		}
		if err := join("d"); !errors.Is(err, api.TokenUsed) || strings.Contains(err.Error(), "token create") {
			t.Errorf("Join() of another cluster = %v, want token_used without advice", err)
		}
	})
}
