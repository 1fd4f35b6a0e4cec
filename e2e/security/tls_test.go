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

// ignoredFindings is what a scanner made for web sites holds against a private CA.
var ignoredFindings = map[string]string{
	"cert_chain_of_trust": "agents know the CA by its fingerprint, and no public one",
	"cert_revocation":     "an agent takes what is under its CA; a new CA withdraws it (PROTOCOL.md section 2.3)",
}

// A scanner that knows the flaws of TLS finds none where agents come in.
func TestTLSScanFindsNoVulnerabilities(t *testing.T) {
	testenv.Tools(t, "testssl")
	t.Parallel()
	c := suite.NewCluster(t)
	c.Start("")
	report := filepath.Join(t.TempDir(), "report.json")
	scan := exec.CommandContext(t.Context(), "testssl", "--quiet", "--warnings", "off", "--color", "0", "--jsonfile", report,
		"--protocols", "--std", "--fs", "--server-defaults", "--vulnerable", c.AgentAddr)
	output, err := scan.CombinedOutput() // its exit code counts what it found
	text, readErr := os.ReadFile(report)
	if readErr != nil {
		t.Fatalf("no report: %v, %v\n%s", readErr, err, output)
	}
	var found []struct{ ID, Severity, Finding string }
	if err := json.Unmarshal(text, &found); err != nil {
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
			t.Errorf("it did not look at %s:\n%s", id, output)
		}
	}
}
