package security

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// ignoredFindings maps the ID of each testssl check that does not apply to a private
// CA to the reason.
var ignoredFindings = map[string]string{
	"cert_chain_of_trust": "agents pin the CA instead of using public roots",
	"cert_revocation":     `rotation replaces revocation; see PROTOCOL.md, "CA rotation"`,
}

// testssl must report nothing of medium or higher severity for the agent
// listener.
func TestTLSScanFindsNoVulnerabilities(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testenv.Tools(t, "testssl")
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	report := filepath.Join(t.TempDir(), "report.json")
	scan := exec.CommandContext(t.Context(),
		"testssl", "--quiet", "--warnings", "off", "--color", "0", "--jsonfile", report,
		"--protocols", "--std", "--fs", "--server-defaults", "--vulnerable", fleet.AgentAddr)
	output, err := scan.CombinedOutput() // exits nonzero for ignored findings too
	data, readErr := os.ReadFile(report)
	if readErr != nil {
		t.Fatalf("read report: %v (testssl: %v)\n%s", readErr, err, output)
	}
	var found []struct{ ID, Severity, Finding string }
	if err := json.Unmarshal(data, &found); err != nil {
		t.Fatal(err)
	}
	checked := map[string]bool{}
	for _, f := range found {
		checked[f.ID] = true
		if strings.Contains("MEDIUM HIGH CRITICAL FATAL", f.Severity) && ignoredFindings[f.ID] == "" {
			t.Errorf("%s %s: %s", f.Severity, f.ID, f.Finding)
		}
	}
	for _, id := range []string{"TLS1", "TLS1_3", "cert_chain_of_trust", "heartbleed"} {
		if !checked[id] {
			t.Errorf("testssl did not check %s:\n%s", id, output)
		}
	}
}
