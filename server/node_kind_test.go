package server

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// connectCluster joins a Kubernetes cluster through the API, and returns its client
// for the agent API.
func (s *testServer) connectCluster() *http.Client {
	s.t.Helper()
	var token api.CreatedJoinToken
	s.sendWithKey("k1", "POST", api.CreateJoinToken.Path, `{"name": "prod", "auto_approve": true, "kubernetes": {}}`).
		decode(s.t, 201, &token)
	if !strings.HasPrefix(token.Command, "helm install ") || !strings.HasSuffix(token.Command, "="+token.Token) {
		s.t.Errorf("command = %s, want a Helm command with the token", token.Command)
	}
	(&mutationChecker{testServer: s}).wantNotStored(&servertest.Fleet{Store: s.store}, token.Token)

	key := servertest.Key(s.t)
	body, err := json.Marshal(api.JoinRequest{
		Token: token.Token, CSR: servertest.CSR(s.t, key), Kind: api.NodeKindKubernetes, Tier: new(2),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	var joined api.JoinResponse
	s.send(s.client(http2, nil), "POST", s.agentURL+api.Join.Path, string(body), nil).decode(s.t, 201, &joined)
	block, _ := pem.Decode([]byte(joined.Certificate))
	return s.client(http2, &tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key})
}

func TestAgentEndpointsAreLimitedByKind(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	_, certificate := s.join("web")
	clients := map[api.NodeKind]*http.Client{
		api.NodeKindMachine: s.client(http2, certificate), api.NodeKindKubernetes: s.connectCluster(),
	}
	shared := []string{
		api.Renew.Path, api.Leave.Path, api.Heartbeat.Path, api.GetCursors.Path, api.Stream.Path, api.GetConfig.Path,
	}
	endpoints := slices.DeleteFunc(slices.Clone(api.AgentEndpoints), func(e api.AnyEndpoint) bool {
		return e.Describe().Public || e.Describe().Path == api.Leave.Path
	})
	for _, endpoint := range append(endpoints, api.Leave) {
		d := endpoint.Describe()
		for kind, client := range clients {
			url := s.agentURL + pathParam.ReplaceAllString(d.Path, "x")
			req, err := http.NewRequestWithContext(t.Context(), d.Method, url, strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			denied := resp.StatusCode == api.WrongNodeKind.Status()
			if denied && d.Method != http.MethodHead {
				var problem api.Error
				denied = json.NewDecoder(resp.Body).Decode(&problem) == nil && problem.Code == api.WrongNodeKind
			}
			resp.Body.Close() // without reading it, because streams do not end
			inventory := strings.HasPrefix(d.Path, "/agent/v1/inventory/")
			allowed := slices.Contains(shared, d.Path) || inventory == (kind == api.NodeKindKubernetes)
			if denied == allowed {
				t.Errorf("%s %s as %s = %d, want allowed: %v", d.Method, d.Path, kind, resp.StatusCode, allowed)
			}
		}
	}
}

func TestClustersReceiveNoWork(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		f := &servertest.Fleet{Store: s.store, Services: s.svc}
		f.AddRelease(t, "9.0.0")
		cluster := f.JoinCluster(t, "prod", 2)
		cluster.Heartbeat(t, api.HeartbeatRequest{})
		s.mustSucceed("PATCH", "/api/v1/nodes/prod", `{"set_labels": {"site": "a"}}`)

		const (
			stop  = `"kind": "stop", "payload": {"app_id": "app_1", "app": "web"}`
			grant = `"user": "root", "key": "` + sshKey + `", "expires_in_s": 3600`
		)
		for _, tc := range []struct {
			method, path, body string
			want               api.Code
		}{
			{"POST", "/commands", `{"node": "prod", ` + stop + `}`, api.WrongNodeKind},
			{"PUT", "/apps/shop", `{"image": "shop:1", "node": "prod"}`, api.WrongNodeKind},
			{"POST", "/apps/shop/deployments", `{"image": "shop:1", "node": "prod"}`, api.WrongNodeKind},
			{"POST", "/secrets/db", `{"values": {"A": "x"}, "node_selector": {"nodes": ["prod"]}}`, api.WrongNodeKind},
			{"POST", "/access", `{"nodes": ["prod"], ` + grant + `}`, api.WrongNodeKind},
			{"POST", "/databases", `{"name": "orders", "node": "prod"}`, api.WrongNodeKind},
			{"POST", "/upgrades", `{"version": "9.0.0", "nodes": ["prod"]}`, api.WrongNodeKind},
			{"PUT", "/nodes/prod/ingress", `{"enabled": true}`, api.WrongNodeKind},
			{"PUT", "/nodes/prod/mesh", `{"enabled": true}`, api.WrongNodeKind},
			{"PUT", "/nodes/prod/builder", `{"enabled": true}`, api.WrongNodeKind},
			{"PATCH", "/nodes/prod", `{"availability": "draining"}`, api.WrongNodeKind},

			{"POST", "/batches", `{"labels": {"site": "a"}, ` + stop + `}`, api.NoNodeMatches},
			{"POST", "/apps/shop/deployments", `{"image": "shop:1"}`, api.NoNodeMatches},
			{"POST", "/apps/shop/deployments", `{"image": "shop:1", "labels": {"site": "a"}}`, api.NoNodeMatches},
			{"POST", "/upgrades", `{"version": "9.0.0", "all_nodes": true}`, api.NoNodeMatches},
		} {
			s.asAdmin(tc.method, "/api/v1"+tc.path, tc.body).wantError(t, tc.path+" "+tc.body, tc.want)
		}

		s.mustSucceed("POST", "/api/v1/secrets/db", `{"values": {"A": "x"}, "node_selector": {"all_nodes": true}}`)
		var secret api.SecretDetails
		if s.asAdmin("GET", "/api/v1/secrets/db", "").decode(t, 200, &secret); secret.AssignedCount != 0 {
			t.Errorf("secret set for all nodes is assigned to %q, want none", secret.AssignedNodes)
		}
		s.mustSucceed("POST", "/api/v1/access", `{"all_nodes": true, `+grant+`}`)
		var grants api.Page[api.Grant]
		if s.asAdmin("GET", "/api/v1/access?node=prod", "").decode(t, 200, &grants); len(grants.Items) != 0 {
			t.Errorf("grants of the cluster = %+v, want none", grants.Items)
		}

		if err := s.store.Update(t.Context(), controller.PauseAfterRestore); err != nil {
			t.Fatal(err)
		}
		if n := f.Count(t, `FROM unreported_nodes`); n != 0 {
			t.Errorf("the fleet waits for app reports from %d nodes after a restore, want 0", n)
		}
		c := cluster.Heartbeat(t, api.HeartbeatRequest{}).Cursors
		if c.Commands == nil || c.Config == "" || c.Trust == nil ||
			slices.ContainsFunc([]*int64{c.Logs, c.Secrets, c.Access, c.Routes, c.Peers, c.Upgrade},
				func(cursor *int64) bool { return cursor != nil }) {
			t.Errorf("cursors = %+v, want only trust, config and commands", c)
		}
	})
}

func TestClusterHasNoMachineStatus(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.JoinCluster(t, "prod", 2).Heartbeat(t, api.HeartbeatRequest{
			Health: &api.Health{}, Metrics: &api.Metrics{Node: &api.NodeMetrics{DiskUsed: new(int64(1))}},
		})
		f.FlushAndSweep(t)
		for _, n := range []api.Node{f.Node(t, "prod"), f.Restarted().Node(t, "prod")} {
			if n.LastSeenAt == nil || n.CPUCores != 0 || n.MemBytes != 0 || n.DiskBytes != 0 ||
				n.Health != nil || n.Metrics != nil {
				t.Errorf("node = %+v, want a heartbeat without capacity, health or metrics", n)
			}
			var got []api.ConditionType
			for _, c := range n.Conditions {
				got = append(got, c.Type)
			}
			want := []api.ConditionType{
				api.ConditionConnected, api.ConditionConfig, api.ConditionCompatible, api.ConditionClock,
				api.ConditionDuplicateIdentity,
			}
			if !slices.Equal(got, want) {
				t.Errorf("conditions = %q, want %q", got, want)
			}
		}
	})
}

func TestClusterRequestValidation(t *testing.T) {
	join := func(kind api.NodeKind, tier *int) api.JoinRequest {
		return api.JoinRequest{Token: "t", CSR: "c", Kind: kind, Tier: tier}
	}
	token := func(k api.KubernetesInstall) api.CreateJoinTokenRequest {
		return api.CreateJoinTokenRequest{Kubernetes: &k}
	}
	for name, req := range map[string]interface{ Validate() error }{
		"unknown kind":        join("nomad", nil),
		"join without a tier": join(api.NodeKindKubernetes, nil),
		"join with tier 3":    join(api.NodeKindKubernetes, new(3)),
		"token with tier 3":   token(api.KubernetesInstall{Tier: new(3)}),
		"namespace":           token(api.KubernetesInstall{Namespace: "a b"}),
		"long release name":   token(api.KubernetesInstall{Release: strings.Repeat("a", 54)}),
	} {
		servertest.WantCode(t, name, req.Validate(), api.Invalid)
	}
}
