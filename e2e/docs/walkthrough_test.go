package docs

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// The shell examples in PROTOCOL.md must work as one session that verifies the
// server, joins and completes a command.
func TestProtocolWalkthrough(t *testing.T) {
	t.Parallel()
	testenv.Tools(t, "bash", "curl", "openssl", "jq", "basenc")
	doc := markdown.Document(repofile.Read(t, "PROTOCOL.md"))
	fleet := suite.NewFleet(t)
	fleet.Start("")
	token := testfleet.Must(fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})

	wrongPin := strings.Repeat("0", 64)
	out, err := runScript(t, doc.Block("test: trust"), "AGENT_URL="+token.URL, "CA_SHA256="+wrongPin)
	if err == nil {
		t.Errorf("trust example accepted the wrong pin:\n%s", out)
	}

	const queueCommand = `curl -fsS -H "Authorization: Bearer $BECKON_TOKEN" \
		"$BECKON_URL/api/v1/commands" -d '{"node": "lab-7", "kind": "diagnostics", "payload": {}}'`
	script := strings.Join([]string{
		doc.Block("test: trust"), doc.Block("test: join"), queueCommand, doc.Block("test: command"),
	}, "\n")
	out, err = runScript(t, script, "AGENT_URL="+token.URL, "CA_SHA256="+token.CASHA256,
		"TOKEN="+token.Token, "BECKON_URL="+fleet.URL, "BECKON_TOKEN="+fleet.Token)
	if err != nil {
		t.Fatalf("walkthrough: %v\n%s", err, out)
	}
	commands := testfleet.Must(fleet, api.ListCommands, api.ListCommandsRequest{}).Items
	if len(commands) != 1 || commands[0].State != api.Failed {
		t.Errorf("commands = %+v, want one with the example's failed result", commands)
	}
}

func TestAuditHashExample(t *testing.T) {
	t.Parallel()
	testenv.Tools(t, "bash", "curl", "jq")
	fleet := suite.NewFleet(t)
	fleet.Start("")
	testfleet.Must(fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{})
	want := testfleet.Must(fleet, api.ListAudit, api.ListAuditRequest{}).Items[0].Hash

	script := markdown.Document(repofile.Read(t, "docs/operator-api.md")).Block("test: audit hash")
	out, err := runScript(t, script, "BECKON_URL="+fleet.URL, "BECKON_TOKEN="+fleet.Token)
	if err != nil || !strings.HasPrefix(out, want) {
		t.Errorf("example printed %q, want %s (error: %v)", out, want, err)
	}
}
