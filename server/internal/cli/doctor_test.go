package cli

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// If the new report was truncated, the command must fail rather than show the
// previous report.
func TestNodeDoctorFailsOnTruncatedResult(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetNode, web1())
	stub(f, api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand), api.CommandStatus{
		ID: "cmd_1", State: api.Succeeded,
		Result: &api.Result{Status: api.OutcomeSucceeded, Error: "(result truncated)"},
	})
	const want = "returned no report (result truncated)"
	code, out, errOut := f.run("node doctor web-1")
	if code == 0 || out != "" || !strings.Contains(errOut, want) {
		t.Errorf("exit %d, stdout %q, stderr %q, want a failure containing %q", code, out, errOut, want)
	}
}

func TestNodeDoctorDoesNotWaitForOfflineNode(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetNode, api.Node{Name: "web-1", Presence: api.Offline})
	code, out, errOut := f.run("node doctor web-1")
	checkOutput(t, "node doctor", code, out, errOut, 1, "", lines("beckon: node web-1 is offline",
		"hint: run `beckon-agent doctor` on the node, or see the previous report with: beckon node doctor web-1 --last"))
}
