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

// clusterJoin returns the join request of the same cluster every time.
func clusterJoin() api.JoinRequest {
	return api.JoinRequest{Kind: api.NodeKindKubernetes, Tier: new(2), MachineID: strings.Repeat("c", 64)}
}

func putSettings(t *testing.T, a *servertest.Agent, settings api.Settings) {
	t.Helper()
	_, err := a.NodeConfig.PutNodeSettings(t.Context(), api.PutNodeSettingsRequest{Node: a.ID, Settings: settings})
	if err != nil {
		t.Fatal(err)
	}
}

func wantScope(t *testing.T, a *servertest.Agent, want api.InventoryScope) {
	t.Helper()
	n := a.Node(t, a.ID)
	if got := n.Config.InventoryScope(*n.Tier); !got.Equal(want) {
		t.Errorf("scope of %s = %+v, want %+v", n.Name, got, want)
	}
}

func TestTokenIsForOneKind(t *testing.T) {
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
		settings := api.Settings{ExcludedNamespaces: []string{"payroll"}}
		putSettings(t, first, settings)

		// The scope narrows further while the replacement awaits approval.
		second := f.JoinUnapproved(t, clusterToken("prod"), clusterJoin())
		if got := f.Node(t, second.ID).Settings.ExcludedNamespaces; !slices.Equal(got, settings.ExcludedNamespaces) {
			t.Errorf("excluded namespaces before approval = %q, want payroll", got)
		}
		settings.Tier, settings.PausedCollectors = new(1), []api.Collector{api.CollectorNodes}
		putSettings(t, first, settings)
		if n, err := second.Approve(t); err != nil || n.Name != "prod" {
			t.Fatalf("Approve() = %s, %v; want prod", n.Name, err)
		}
		want := settings.InventoryScope(2)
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
