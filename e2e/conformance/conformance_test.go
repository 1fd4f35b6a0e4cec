package conformance

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// Both beckon-agent and the curl agent must pass beckon-conformance. The checks
// mostly wait in real time, so they are split into parallel shards.
func TestConformance(t *testing.T) {
	testenv.Full(t)
	t.Parallel()
	const (
		// beckon-agent reads its token and state directory from the
		// environment.
		goAgent   = `exec beckon-agent join --url "$BECKON_AGENT_URL" --ca-sha256 "$BECKON_CA_SHA256"`
		bashAgent = `exec ` + curlAgent + ` "$BECKON_AGENT_URL" "$BECKON_AGENT_STATE" "$BECKON_JOIN_TOKEN" "$BECKON_CA_SHA256"`
	)
	for name, args := range map[string][]string{
		"ours, sections 1 to 3":   {goAgent, "--profile=full", "--section=1", "--section=2", "--section=3"},
		"ours, the others":        {goAgent, "--profile=full", "--section=4", "--section=5", "--section=6", "--section=7", "--section=8", "--section=12", "--section=14"},
		"in bash, sections 1 + 3": {bashAgent, "--section=1", "--section=3"},
		"in bash, section 2":      {bashAgent, "--section=2"},
		"in bash, section 6":      {bashAgent, "--section=6"},
		"in bash, the others":     {bashAgent, "--section=5", "--section=14"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runConformance(t, args[0], args[1:]...)
		})
	}
}

func runConformance(t *testing.T, agent string, args ...string) {
	t.Helper()
	requireCurlAgentTools(t)
	dir, log := suite.BinDir(t), filepath.Join(t.TempDir(), "agent.log")
	args = append([]string{"-o", "json", "--timeout", "5m", "--agent", "exec 2>>'" + log + "'; " + agent}, args...)
	c := exec.CommandContext(t.Context(), filepath.Join(dir, "beckon-conformance"), args...)
	c.Env = proc.Environ("PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"), "CURL_AGENT_HOOK="+curlAgentHook, "HOOK_LOG="+log)
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	var report struct {
		Conforms bool
		Rules    []struct{ Section, Rule, Outcome, Detail string }
	}
	if err != nil || json.Unmarshal(out, &report) != nil || !report.Conforms || len(report.Rules) == 0 {
		t.Errorf("beckon-conformance did not report success (error: %v): %s", err, &stderr)
	}
	for _, r := range report.Rules {
		if r.Outcome != "ok" {
			t.Errorf("%s %s: %s: %s", r.Section, r.Rule, r.Outcome, r.Detail)
		}
	}
	text, err := os.ReadFile(log)
	if err != nil || strings.Contains(string(text), "DATA RACE") || t.Failed() {
		t.Errorf("agent log (read error: %v):\n%s", err, text)
	}
}
