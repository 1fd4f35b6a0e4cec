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

// asAgent has this program be an agent instead of its tests, with a fault.
const asAgent = "BECKON_TEST_AGENT"

func TestMain(m *testing.M) {
	if fault, ok := os.LookupEnv(asAgent); ok {
		if err := beAgent(fault); err != nil {
			slog.Error("the agent has ended", "err", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// beAgent is what `beckon-agent join` does.
func beAgent(fault string) error {
	cfg := agent.Config{StateDir: os.Getenv("BECKON_AGENT_STATE"), Version: "0.0.0-test", WrapTransport: func(next http.RoundTripper) http.RoundTripper {
		return faulty{next, agentFaults[fault]}
	}}
	o := agent.JoinOptions{URL: os.Getenv("BECKON_AGENT_URL"), Token: os.Getenv("BECKON_JOIN_TOKEN"), Pin: os.Getenv("BECKON_CA_SHA256")}
	if _, err := agent.Join(context.Background(), cfg, o); err != nil {
		return err
	}
	a, err := agent.New(cfg)
	if err != nil {
		return err
	}
	return a.Run(context.Background())
}

// fault changes what an agent asks, and what it hears.
type fault struct {
	asks  func(*http.Request)
	hears func(*http.Request, *http.Response)
}

type faulty struct {
	http.RoundTripper
	fault
}

func (f faulty) RoundTrip(r *http.Request) (*http.Response, error) {
	if f.asks != nil {
		r = r.Clone(r.Context())
		f.asks(r)
	}
	answer, err := f.RoundTripper.RoundTrip(r)
	if err == nil && f.hears != nil {
		f.hears(r, answer)
	}
	return answer, err
}

// agentFaults are what an agent could do wrong, each under the rule that must say so.
var agentFaults = map[string]fault{
	"1.4 every request says": {asks: func(r *http.Request) { r.Header.Del(api.HeaderAgentVersion) }},
	"1.4 a restart counts up": {asks: func(r *http.Request) {
		if i, err := api.ParseAgentSession(r.Header.Get(api.HeaderAgentSession)); err == nil {
			i.Random = "always-the-same"
			r.Header.Set(api.HeaderAgentSession, i.String())
		}
	}},
	"6.5 what the server refuses": {hears: func(r *http.Request, a *http.Response) {
		if strings.HasSuffix(r.URL.Path, "/ack") && a.StatusCode == http.StatusGone {
			a.StatusCode, a.Body = http.StatusOK, io.NopCloser(strings.NewReader(`{"state": "acked"}`))
			a.Header.Set("Content-Type", "application/json")
		}
	}},
	"6.6 a result is sent until": {asks: func(r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/result") {
			text, _ := io.ReadAll(r.Body) // which is in memory
			text = bytes.Replace(text, []byte(`{`), []byte(`{"reason": "`+rand.Text()+`", `), 1)
			r.Body, r.GetBody, r.ContentLength = io.NopCloser(bytes.NewReader(text)), nil, int64(len(text))
		}
	}},
}

// line starts this program as an agent.
func line(t *testing.T, fault string) string {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return asAgent + "='" + fault + "' exec '" + program + "'"
}

// tryAgent returns what came of the rules that are not ok.
func tryAgent(t *testing.T, line string, o Options) (broken []Result) {
	t.Helper()
	var output bytes.Buffer
	o.Timeout, o.Report = patience, func(f Result) {
		if f.Outcome != OK {
			broken = append(broken, f)
		}
	}
	if err := Agent(t.Context(), Command{Line: line, Output: &output}, o); err != nil {
		t.Error(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the agent wrote\n%s", output.String())
		}
	})
	return broken
}

// curlAgent runs bash with the functions of the script.
func curlAgent(t *testing.T, run string) string {
	t.Helper()
	for _, tool := range []string{"bash", "curl", "openssl", "jq", "basenc"} {
		if _, err := exec.LookPath(tool); err != nil {
			testenv.Missing(t, tool+" is missing: install bash, curl, openssl, jq and coreutils")
		}
	}
	hook := filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(hook, []byte("#!/bin/sh\ncat >/dev/null\necho '{\"deployment_ids\": []}'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return `CURL_AGENT_HOOK='` + hook + `' exec bash -c 'source ../../../scripts/curl-agent.sh; ` + run + `' curl-agent ` +
		`"$BECKON_AGENT_URL" "$BECKON_AGENT_STATE" "$BECKON_JOIN_TOKEN" "$BECKON_CA_SHA256"`
}

// A broken rule is told by its own name.
func TestAgentFaults(t *testing.T) {
	t.Parallel()
	lines := map[string]string{
		"3 what is forged": curlAgent(t, `verify() { jq -j .data "$1" >"$tmp/data"; }; main "$@"`),
	}
	for name := range agentFaults {
		lines[name] = line(t, name)
	}
	for name, line := range lines {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			section, rule, _ := strings.Cut(name, " ")
			broken := tryAgent(t, line, Options{Profile: Core, Sections: []string{section}})
			if len(broken) != 1 || !strings.HasPrefix(broken[0].Rule, rule) || !strings.Contains(broken[0].Detail, "expected ") {
				t.Errorf("want the rule %q broken, got %+v", rule, broken)
			}
		})
	}
}
