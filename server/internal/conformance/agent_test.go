package conformance

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// agentFaultEnv, if set, makes the test binary run as an agent with the named
// fault.
const agentFaultEnv = "BECKON_TEST_AGENT"

func TestMain(m *testing.M) {
	if fault, ok := os.LookupEnv(agentFaultEnv); ok {
		if err := runAgent(fault); err != nil {
			slog.Error("agent exited", "err", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// runAgent does the equivalent of `beckon-agent join`.
func runAgent(fault string) error {
	cfg := agent.Config{
		StateDir: os.Getenv("BECKON_AGENT_STATE"),
		Version:  "0.0.0-test",
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			return faultyTransport{next, agentFaults[fault]}
		},
	}
	o := agent.JoinOptions{
		URL: os.Getenv("BECKON_AGENT_URL"), Token: os.Getenv("BECKON_JOIN_TOKEN"), Pin: os.Getenv("BECKON_CA_SHA256"),
	}
	if _, err := agent.Join(context.Background(), cfg, o); err != nil {
		return err
	}
	a, err := agent.New(cfg)
	if err != nil {
		return err
	}
	return a.Run(context.Background())
}

// fault modifies an agent's requests or the responses that it receives.
type fault struct {
	onRequest  func(*http.Request)
	onResponse func(*http.Request, *http.Response)
}

type faultyTransport struct {
	http.RoundTripper
	fault
}

func (f faultyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if f.onRequest != nil {
		r = r.Clone(r.Context())
		f.onRequest(r)
	}
	resp, err := f.RoundTripper.RoundTrip(r)
	if err == nil && f.onResponse != nil {
		f.onResponse(r, resp)
	}
	return resp, err
}

// agentFaults are simulated agent bugs. Each key is "section: rule prefix" for
// the rule that must detect the bug.
var agentFaults = map[string]fault{
	"Headers: every request includes": {onRequest: func(r *http.Request) { r.Header.Del(api.HeaderAgentVersion) }},
	"Headers: a restart increments": {onRequest: func(r *http.Request) {
		if session, err := api.ParseAgentSession(r.Header.Get(api.HeaderAgentSession)); err == nil {
			session.Random = "always-the-same"
			r.Header.Set(api.HeaderAgentSession, session.String())
		}
	}},
	"Acknowledgement: a command whose ack is denied": {onResponse: func(r *http.Request, resp *http.Response) {
		if strings.HasSuffix(r.URL.Path, "/ack") && resp.StatusCode == http.StatusGone {
			resp.StatusCode, resp.Body = http.StatusOK, io.NopCloser(strings.NewReader(`{"state": "acked"}`))
			resp.Header.Set("Content-Type", "application/json")
		}
	}},
	"Result: a result is retried": {onRequest: func(r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/result") {
			text, _ := io.ReadAll(r.Body) // in memory, so it cannot fail
			text = bytes.Replace(text, []byte(`{`), []byte(`{"reason": "`+rand.Text()+`", `), 1)
			r.Body, r.GetBody, r.ContentLength = io.NopCloser(bytes.NewReader(text)), nil, int64(len(text))
		}
	}},
}

// agentCommand returns a shell command that runs the test binary as an agent.
func agentCommand(t *testing.T, fault string) string {
	t.Helper()
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return agentFaultEnv + "='" + fault + "' exec '" + binary + "'"
}

// failedRules runs the conformance suite against the agent that the shell command
// commandLine starts, and returns the results that are not OK.
func failedRules(t *testing.T, commandLine string, o Options) (failed []Result) {
	t.Helper()
	var output bytes.Buffer
	o.Timeout = ruleTimeout
	o.Report = func(result Result) {
		if result.Outcome != OK {
			failed = append(failed, result)
		}
	}
	if err := Agent(t.Context(), Command{Line: commandLine, Output: &output}, o); err != nil {
		t.Error(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("agent output:\n%s", output.String())
		}
	})
	return failed
}

// curlAgent returns a shell command that sources curl-agent.sh and then runs
// script.
func curlAgent(t *testing.T, script string) string {
	t.Helper()
	for _, tool := range []string{"bash", "curl", "openssl", "jq", "basenc"} {
		if _, err := exec.LookPath(tool); err != nil {
			testenv.SkipOrFailInCI(t, tool+" is missing: install bash, curl, openssl, jq and coreutils")
		}
	}
	hook := filepath.Join(t.TempDir(), "hook")
	err := os.WriteFile(hook, []byte("#!/bin/sh\ncat >/dev/null\necho '{\"deployment_ids\": []}'\n"), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	return `CURL_AGENT_HOOK='` + hook +
		`' exec bash -c 'source ../../../scripts/curl-agent.sh; ` + script + `' curl-agent ` +
		`"$BECKON_AGENT_URL" "$BECKON_AGENT_STATE" "$BECKON_JOIN_TOKEN" "$BECKON_CA_SHA256"`
}

// Each fault must fail exactly one rule.
func TestRulesDetectAgentFaults(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	commandLines := map[string]string{
		"Envelopes: forged": curlAgent(t, `verify_envelope() { jq -j .data "$1" >"$tmp_dir/command"; }; main "$@"`),
	}
	for name := range agentFaults {
		commandLines[name] = agentCommand(t, name)
	}
	for name, commandLine := range commandLines {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			section, rule, _ := strings.Cut(name, ": ")
			failed := failedRules(t, commandLine, Options{Profile: Core, Sections: []string{section}})
			if len(failed) != 1 || !strings.HasPrefix(failed[0].Rule, rule) ||
				!strings.Contains(failed[0].Detail, "expected ") {
				t.Errorf("want only rule %q to fail, got %+v", rule, failed)
			}
		})
	}
}
