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
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	id, certificate := s.join("web-1")
	node := s.client(http2, certificate)
	s.asAdmin("GET", "/api/v1/nodes/"+id+"/diagnosis", "").wantError(t, "no diagnosis yet", api.NotFound)
	url := s.agentURL + "/agent/v1/diagnosis"
	for _, body := range []string{
		`{"findings": [{"check": "", "status": "ok"}]}`, `{"findings": [{"check": "dns", "status": "good"}]}`,
		`{"findings": [` + strings.Repeat(`{"check": "dns", "status": "ok"},`, 50) + `{"check": "dns", "status": "ok"}]}`,
		`{"findings": [], "server": "` + strings.Repeat("x", api.MaxOutput) + `"}`, // over the size limit
	} {
		s.send(node, "POST", url, body, nil).wantError(t, body[:30], api.Invalid)
	}
	// Invalid command output must be ignored. The transaction is nil, so an attempt to
	// store the output would panic.
	for _, output := range []string{`{"findings": [{"check": "dns", "status": "\u001b[2J"}]}`, `[]`} {
		err := (command.DiagnosticsObserver{}).CommandChanged(nil, command.Command{NodeID: id},
			api.Succeeded, &api.Result{Output: json.RawMessage(output)})
		if err != nil {
			t.Error(err)
		}
	}
	diagnosis := `{"taken_at": "2026-12-17T12:00:00Z", "server": "https://cp", ` +
		`"findings": [{"check": "dns", "status": "failure", "message": "no such host"}]`
	var posted api.DiagnosisResponse
	s.send(node, "POST", url, diagnosis+`, "padding": "`+strings.Repeat(".", 1_000_000)+`"}`, nil).decode(t, 200, &posted)
	var last api.Diagnosis
	s.asAdmin("GET", "/api/v1/nodes/"+id+"/diagnosis", "").decode(t, 200, &last)
	if len(last.Findings) != 1 || last.Findings[0].Message != "no such host" || last.Server != "https://cp" {
		t.Errorf("diagnosis = %+v, want the one that was posted", last)
	}
	probe := s.agentURL + api.ProbeStream.Path
	got := s.send(node, "GET", probe+"?duration_s=1", "", nil)
	want := "event: opening\ndata: {}\n\nevent: open\ndata: {}\n\nevent: reconnect\ndata: {}\n\n"
	if got.StatusCode != http.StatusOK || string(got.body) != want {
		t.Errorf("probe = %d, %q; want 200, %q", got.StatusCode, got.body, want)
	}
	s.send(node, "GET", probe+"?delay_s=61", "", nil).wantError(t, "delay over the limit", api.Invalid)
	s.send(node, "GET", probe+"?duration_s=-1", "", nil).wantError(t, "negative duration", api.Invalid)
}
