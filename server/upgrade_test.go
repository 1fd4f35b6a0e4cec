package server

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
)

func (m *mutationChecker) checkUpgradeRoute() {
	m.mustSucceed("POST", "/api/v1/releases", string(releasetest.Binary("8.0.0", "amd64")))
	m.join("upgraded")
	m.checkRoute("POST", "/upgrades", "", `{"version": "8.0.0", "nodes": ["upgraded"]}`)
}

// An agent can fetch an upgrade request and report its progress even if the server
// rejects its heartbeats, because its protocol version is unsupported (HTTP 426) or
// a newer agent process has taken over the node's session.
func TestUpgradeEndpointsAcceptAnyAgent(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	s.mustSucceed("POST", "/api/v1/releases", string(releasetest.Binary("2.0.0", "amd64")))
	_, certificate := s.join("a")
	s.join("b")
	client := s.client(http2, certificate)
	send := func(protocol, session, method, path, body string) response {
		header := http.Header{}
		header.Set(api.HeaderProtocol, protocol)
		header.Set(api.HeaderAgentSession, session)
		header.Set(api.HeaderAgentVersion, "1.0.0")
		return s.send(client, method, s.agentURL+path, body, header)
	}
	const heartbeat = `{"cpu_cores": 1, "mem_bytes": 1, "disk_bytes": 1}`
	send("1", "e.2.new", "POST", api.Heartbeat.Path, heartbeat).decode(t, 200, &api.HeartbeatResponse{})
	send("1", "e.1.old", "POST", api.Heartbeat.Path, heartbeat).wantError(t, "heartbeat", api.Unavailable)
	send("0", "e.1.old", "POST", api.Heartbeat.Path, heartbeat).wantError(t, "heartbeat", api.UpgradeRequired)

	var started api.UpgradeAgentsResponse
	s.asAdmin("POST", api.UpgradeAgents.Path, `{"version": "2.0.0", "all_nodes": true, "dry_run": true}`).
		decode(t, 200, &started)
	s.asAdmin("POST", api.UpgradeAgents.Path, `{"version": "2.0.0", "nodes": ["b"]}`).decode(t, 201, &started)
	s.asAdmin("POST", api.UpgradeAgents.Path, `{"version": "2.0.0", "nodes": ["a"]}`).decode(t, 201, &started)

	var envelope api.Envelope
	var document api.UpgradeDocument
	send("0", "e.1.old", "GET", api.GetUpgrade.Path, "").decode(t, 200, &envelope)
	if err := api.Unmarshal([]byte(envelope.Data), &document); err != nil || document.Desired == nil {
		t.Fatalf("document = %s, %v; want a desired version", envelope.Data, err)
	}
	s.mustSucceed("POST", "/api/v1/rollouts/"+started.Rollout.ID+"/pause", `{}`)
	report := fmt.Sprintf(`{"id": %q, "state": "waiting", "running_version": "1.0.0", "later_field": 1}`,
		document.Desired.ID)
	send("99", "e.1.old", "POST", api.PostUpgradeReport.Path, report).decode(t, 200, &api.UpgradeReportResponse{})

	if err := s.svc.Presence.Flush(t.Context()); err != nil { // stores the agents' versions
		t.Fatal(err)
	}
	scraped := s.scrape()
	for name, want := range map[string]float64{
		`beckon_agent_upgrades{state="waiting"}`:               1,
		`beckon_nodes_by_agent_version{version="1.0.0"}`:       1,
		`beckon_nodes_by_agent_version{version="other"}`:       1,
		`beckon_rollout_paused{app="(agent)"}`:                 1,
		`beckon_rollout_nodes{app="(agent)",state="updating"}`: 1,
		`beckon_rollout_nodes{app="(agent)",state="offline"}`:  1,
	} {
		if got := scraped.values[name]; got != want {
			t.Errorf("%s = %v, want %v", name, got, want)
		}
	}
}
