package conformance

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// Both beckon-agent and the curl agent must pass beckon-conformance. The tests
// mostly wait in real time, so they are split into parallel shards.
func TestConformance(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	const (
		// beckon-agent reads its token and state directory from the
		// environment.
		goAgent   = `exec beckon-agent join --url "$BECKON_AGENT_URL" --ca-sha256 "$BECKON_CA_SHA256"`
		bashAgent = `exec ` + curlAgent +
			` "$BECKON_AGENT_URL" "$BECKON_AGENT_STATE" "$BECKON_JOIN_TOKEN" "$BECKON_CA_SHA256"`
	)
	// Together these cover every PROTOCOL.md section that has agent rules.
	transport := []string{"Headers", "Errors", "Version negotiation", "Limits", "Envelopes"}
	identity := []string{
		"CA pin", "Trust document", "Join", "Approval", "Certificate renewal", "Revocation",
		"Agent sessions", "CA rotation",
	}
	commands := []string{"Commands", "Fetch", "Acknowledgement", "Result", "Command kinds", "Crash recovery"}
	other := []string{
		"Transport fallback", "Event stream", "Heartbeat", "Tiers", "Configuration", "Secrets",
		"SSH access", "Reports", "Logs", "Files", "Error codes",
	}
	for _, shard := range []struct {
		name, agent, profile string
		sections             []string
	}{
		{"beckon-agent transport and identity", goAgent, "full", slices.Concat(transport, identity)},
		{"beckon-agent commands and other", goAgent, "full", slices.Concat(commands, other)},
		{"curl agent transport", bashAgent, "core", transport},
		{"curl agent identity", bashAgent, "core", identity},
		{"curl agent commands", bashAgent, "core", commands},
		{"curl agent other", bashAgent, "core", other},
	} {
		t.Run(shard.name, func(t *testing.T) {
			t.Parallel()
			args := []string{"--profile", shard.profile}
			for _, section := range shard.sections {
				args = append(args, "--section", section)
			}
			runConformance(t, shard.agent, args...)
		})
	}
}

func runConformance(t *testing.T, agent string, args ...string) {
	t.Helper()
	requireCurlAgentTools(t)
	dir, log := suite.BinDir(t), filepath.Join(t.TempDir(), "agent.log")
	args = append([]string{"-o", "json", "--timeout", "5m", "--agent", "exec 2>>'" + log + "'; " + agent}, args...)
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "beckon-conformance"), args...)
	cmd.Env = proc.Environ("PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"),
		"CURL_AGENT_HOOK="+curlAgentHook, "HOOK_LOG="+log)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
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
	data, err := os.ReadFile(log)
	if err != nil || strings.Contains(string(data), "DATA RACE") || t.Failed() {
		t.Errorf("agent log (read error: %v):\n%s", err, data)
	}
}
