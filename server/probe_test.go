package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/command"
)

func TestDiagnosticsEndpoints(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	c := startServer(t, Config{})
	id, certificate := c.join("web-1")
	node := c.client(true, certificate)
	c.asAdmin("GET", "/api/v1/nodes/"+id+"/diagnosis", "").wantError(t, "no diagnosis yet", api.NotFound)
	url := c.agentURL + "/agent/v1/diagnosis"
	for _, body := range []string{
		`{"findings": [{"check": "", "status": "ok"}]}`, `{"findings": [{"check": "dns", "status": "good"}]}`,
		`{"findings": [` + strings.Repeat(`{"check": "dns", "status": "ok"},`, 50) + `{"check": "dns", "status": "ok"}]}`,
		`{"findings": [], "server": "` + strings.Repeat("x", api.MaxOutput) + `"}`, // over the size limit
	} {
		c.send(node, "POST", url, body, nil).wantError(t, body[:30], api.Invalid)
	}
	for _, output := range []string{`{"findings": [{"check": "dns", "status": "\u001b[2J"}]}`, `[]`} { // invalid output must not use the nil transaction
		err := (command.DiagnosticsObserver{}).CommandChanged(nil, command.Command{NodeID: id},
			api.Succeeded, &api.Result{Output: json.RawMessage(output)})
		if err != nil {
			t.Error(err)
		}
	}
	diagnosis := `{"taken_at": "2026-12-17T12:00:00Z", "server": "https://cp", "findings": [{"check": "dns", "status": "failure", "message": "no such host"}]`
	var posted api.DiagnosisResponse
	c.send(node, "POST", url, diagnosis+`, "padding": "`+strings.Repeat(".", 1_000_000)+`"}`, nil).decode(t, 200, &posted)
	var last api.Diagnosis
	c.asAdmin("GET", "/api/v1/nodes/"+id+"/diagnosis", "").decode(t, 200, &last)
	if len(last.Findings) != 1 || last.Findings[0].Message != "no such host" || last.Server != "https://cp" {
		t.Errorf("diagnosis = %+v, want the one that was posted", last)
	}
	probe := c.agentURL + api.ProbeStream.Path
	got := c.send(node, "GET", probe+"?duration_s=1", "", nil)
	if want := "event: opening\ndata: {}\n\nevent: open\ndata: {}\n\nevent: reconnect\ndata: {}\n\n"; got.StatusCode != http.StatusOK || string(got.body) != want {
		t.Errorf("probe = %d, %q; want 200, %q", got.StatusCode, got.body, want)
	}
	c.send(node, "GET", probe+"?delay_s=61", "", nil).wantError(t, "too long", api.Invalid)
	c.send(node, "GET", probe+"?duration_s=-1", "", nil).wantError(t, "too short", api.Invalid)
}
