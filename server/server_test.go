package server

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// Changes to nodes and commands must propagate to deployments.
func TestServicesAreWired(t *testing.T) {
	t.Parallel()
	var clockOffset atomic.Int64
	s := startServer(t, Config{Clock: func() time.Time { return time.Now().Add(time.Duration(clockOffset.Load())) }})
	id, certificate := s.join("web")
	node := s.client(http2, certificate)
	agentWithSession := func(session string) func(method, path, body string) response {
		return func(method, path, body string) response {
			return s.send(node, method, s.agentURL+"/agent/v1"+path, body, http.Header{
				"X-Agent-Session": {session}, "X-Agent-Version": {"1.0.0"},
			})
		}
	}
	// A session ID is EPOCH.START_COUNT.RANDOM. A new epoch means that the agent lost
	// its command journal.
	agent := agentWithSession("e1.1.r1")
	const capabilities = `"capabilities": ["app-services"]`
	heartbeat := func(agent func(method, path, body string) response, extraFields string) (res api.HeartbeatResponse) {
		agent("POST", "/heartbeat", `{"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1`+extraFields+`}`).decode(t, 200, &res)
		return res
	}
	deploy := func() api.Deployment {
		var res api.DeployAppResponse
		s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{}`).decode(t, 201, &res)
		return res.Items[0]
	}
	fetchAndAck := func(d api.Deployment) {
		var fetched api.CommandsResponse
		agent("GET", "/commands", "").decode(t, 200, &fetched)
		agent("POST", "/commands/"+d.CommandID+"/ack", "{"+capabilities+"}").decode(t, 200, &api.AckResponse{})
	}
	state := func(d api.Deployment) api.DeploymentState {
		var current api.Deployment
		s.asAdmin("GET", "/api/v1/deployments/"+d.ID, "").decode(t, 200, &current)
		return current.State
	}

	res := heartbeat(agent, `, "hello": {"tier": "two", "os": "linux", `+capabilities+`}`)
	if !slices.Equal(res.Warnings, []string{"hello.tier is invalid and was ignored"}) {
		t.Errorf("warnings = %q, want one about hello.tier", res.Warnings)
	}
	s.asAdmin("PUT", "/api/v1/apps/shop", `{"image": "shop:1", "node": "web"}`).decode(t, 201, &api.App{})
	first := deploy()
	fetchAndAck(first)
	res = heartbeat(agent, "")
	if !slices.Equal(res.ResultsRequested, []string{first.CommandID}) || len(res.ActiveDeployments) != 0 {
		t.Errorf("after ack: results requested = %v, active = %v; want the command and no deployments",
			res.ResultsRequested, res.ActiveDeployments)
	}
	agent("POST", "/commands/"+first.CommandID+"/result",
		`{"status": "succeeded", "output": {"instances": [{"service": "shop", "state": "running"}]}}`).
		decode(t, 200, &api.ResultResponse{})
	res = heartbeat(agent, `, "hello": {`+capabilities+`}`)
	if !slices.Equal(res.ActiveDeployments, []string{first.ID}) || state(first) != api.DeploymentRunning {
		t.Errorf("after result: active = %v, state = %s; want the deployment running", res.ActiveDeployments, state(first))
	}
	report := `{"deployments": [{"deployment_id": "` + first.ID + `", "state": "degraded", "message": "a\u0000b"}]}`
	agent("POST", "/report", report).decode(t, 200, &struct{}{})
	if state(first) != api.DeploymentDegraded {
		t.Errorf("state after failure report = %s, want degraded", state(first))
	}
	second := deploy()
	fetchAndAck(second)
	agentWithSession("e2.1.r2")("POST", "/heartbeat", heartbeatJSON).wantError(t, "another process", api.Unavailable)
	// Let the first agent process go offline. Advance the clock in two steps, because
	// the server would treat one large step as a clock jump.
	for range 2 {
		clockOffset.Add(int64(api.OfflineAfter(api.HeartbeatInterval)) * 2 / 3)
		if err := s.svc.Presence.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	agent = agentWithSession("e2.1.r2")
	heartbeat(agent, "")
	if state(second) != api.DeploymentUnknown {
		t.Errorf("state after journal loss = %s, want unknown", state(second))
	}
	third := deploy()
	var status api.Status
	s.asAdmin("GET", "/api/v1/status", "").decode(t, 200, &status)
	if status.Nodes[api.Online] != 1 || status.Commands[api.Queued] != 1 ||
		status.Deployments[api.DeploymentWaiting] != 1 {
		t.Errorf("status = %+v, want one online node, one queued command and one waiting deployment", status)
	}
	s.asAdmin("POST", "/api/v1/nodes/web/revoke", `{}`).decode(t, 200, &api.Node{})
	if state(third) != api.DeploymentFailed {
		t.Errorf("state after revocation = %s, want failed", state(third))
	}
	agent("POST", "/heartbeat", heartbeatJSON).wantError(t, "a revoked node", api.NodeRevoked)
	if !strings.HasPrefix(id, "node_") {
		t.Errorf("node ID = %q, want prefix node_", id)
	}
}

// malformedParams are hostile or malformed values for path and query
// parameters.
var malformedParams = []string{
	"%00", "a%00b", "%ff%fe", "%c3", "..%2f..", "%2e%2e",
	"%27%20OR%201=1--", "%25", "%", "%zz", "*", "日本", "%F0%9F%92%A9",
	"null", "-1", strings.Repeat("x", 8<<10), strings.Repeat("%41", 2000), "a%20b", "a%0d%0ab", "%7B%7D", "\\", "..;",
}

func TestMalformedInputNeverCauses5xx(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		_, certificate := s.join("web")
		node := s.client(http2, certificate)
		headers := http.Header{"X-Agent-Session": {"e1.1.r1"}}
		wantNo5xx := func(what string, got response) {
			t.Helper()
			if got.StatusCode >= 500 {
				t.Errorf("%s = %d, %s; want a status below 500", what, got.StatusCode, got.body)
			}
		}
		for _, value := range malformedParams {
			// The last "?" in each target is replaced with value.
			for _, q := range []string{
				"GET /api/v1/nodes/?", "POST /api/v1/nodes/?/revoke", "POST /api/v1/nodes/?/approve",
				"GET /api/v1/apps/?", "PUT /api/v1/apps/?", "DELETE /api/v1/apps/?",
				"POST /api/v1/apps/?/deployments", "POST /api/v1/apps/?/stop",
				"GET /api/v1/deployments/?", "GET /api/v1/commands/?",
				"POST /api/v1/commands/?/cancel", "DELETE /api/v1/join-tokens/?",
				"GET /api/v1/nodes?after=?", "GET /api/v1/nodes?limit=?",
				"GET /api/v1/apps?after=?", "GET /api/v1/deployments?app=?",
				"GET /api/v1/deployments?node=?", "GET /api/v1/deployments?state=?",
				"GET /api/v1/commands?node=?", "GET /api/v1/events?after=?",
				"GET /api/v1/events?subject=?", "GET /api/v1/events?since=?",
				"GET /api/v1/join-tokens?after=?", "GET /problems/?",
			} {
				method, target, _ := strings.Cut(q, " ")
				i := strings.LastIndex(target, "?")
				target = target[:i] + value + target[i+1:]
				if r, err := http.NewRequest(method, s.operatorURL+target, nil); err != nil || r.URL.Path == "" {
					continue // not a valid URL
				}
				var body string
				if method == http.MethodPut { // an empty body is rejected before the path is checked
					body = `{"image": "x", "node": "web"}`
				}
				wantNo5xx(method+" "+target, s.asAdmin(method, target, body))
			}
			for _, q := range []string{
				"POST /commands/?/ack", "POST /commands/?/result",
				"GET /commands?after=?", "GET /cursors?wait=?", "GET /trust?nonce=?",
			} {
				method, target, _ := strings.Cut(q, " ")
				i := strings.LastIndex(target, "?")
				target = "/agent/v1" + target[:i] + value + target[i+1:]
				if _, err := http.NewRequest(method, s.agentURL+target, nil); err != nil {
					continue
				}
				wantNo5xx(method+" "+target, s.send(node, method, s.agentURL+target, `{"status": "failed"}`, headers))
			}
		}
		for _, text := range []string{
			`a\u0000b`, "a\xffb", `\ud800`, `\u2028`, strings.Repeat("é", 2000), `'; DROP TABLE nodes; --`,
		} {
			// Trailing spaces keep the map keys distinct. "?" is replaced with text.
			for path, body := range map[string]string{
				"/api/v1/join-tokens":       `{"name": "?"}`,
				"/api/v1/join-tokens ":      `{"replaces": "?"}`,
				"/api/v1/nodes/web/approve": `{"code": "?"}`,
				"/api/v1/join-tokens  ":     `{"labels": {"a": "?"}}`,
				"/api/v1/commands":          `{"node": "?", "kind": "stop", "payload": {"app_id": "a", "app": "web"}}`,
				"/api/v1/commands ":         `{"node": "web", "kind": "?", "payload": {}}`,
				"/api/v1/commands  ":        `{"node": "web", "kind": "stop", "payload": {"app_id": "a", "app": "web", "x": "?"}}`,
			} {
				wantNo5xx(path+body, s.asAdmin("POST", strings.TrimSpace(path), strings.ReplaceAll(body, "?", text)))
			}
			wantNo5xx("put", s.asAdmin("PUT", "/api/v1/apps/web",
				strings.ReplaceAll(`{"image": "x", "node": "?", "env": {"A": "?"}}`, "?", text)))
			wantNo5xx("deploy", s.asAdmin("POST", "/api/v1/apps/web/deployments", ""))
			for path, body := range map[string]string{
				"/heartbeat":             `{"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1, "hello": {"kernel": "?"}}`,
				"/report":                `{"events": [{"kind": "x", "message": "?"}]}`,
				"/report ":               `{"deployments": [{"deployment_id": "?", "state": "failed"}]}`,
				"/commands/cmd_x/result": `{"status": "failed", "reason": "?", "error": "?", "output": {"x": "?"}}`,
			} {
				target := s.agentURL + "/agent/v1" + strings.TrimSpace(path)
				wantNo5xx(path+body, s.send(node, "POST", target, strings.ReplaceAll(body, "?", text), headers))
			}
			wantNo5xx("join", s.joinWithText(t, text))
		}
		var nodes api.Page[api.Node]
		s.asAdmin("GET", "/api/v1/nodes?status=active&limit=200", "").decode(t, 200, &nodes)
		if err := s.svc.Presence.Flush(t.Context()); err != nil {
			t.Errorf("flush accepted heartbeats: %v", err)
		}
		s.asAdmin("GET", "/readyz", "").decode(t, 200, &api.HealthResponse{})
	})
}

// joinWithText sends a join request with text in every free-form field.
func (s *testServer) joinWithText(t *testing.T, text string) response {
	t.Helper()
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"auto_approve": true}`).decode(t, 201, &token)
	csr, err := json.Marshal(servertest.CSR(t, servertest.Key(t)))
	if err != nil {
		t.Fatal(err)
	}
	body := `{"token": "` + token.Token + `", "csr": ` + string(csr) +
		`, "hostname": "?", "os": "?", "arch": "?", "agent_version": "?", "prior_node_id": "?"}`
	return s.send(s.client(http2, nil), "POST", s.agentURL+"/agent/v1/join", strings.ReplaceAll(body, "?", text), nil)
}

func TestOperatorRequestToAgentPort(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	p := s.send(s.client(http1, nil), "GET", s.agentURL+api.GetIdentity.Path, "", nil).problem(t)
	if p.Code != api.NotFound || !strings.Contains(p.Detail, "--operator-listen") {
		t.Errorf("error = %+v, want not_found with a hint about the operator address", p)
	}
}
