package conformance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// stubServer accepts all requests except those to one endpoint.
type stubServer struct {
	*httptest.Server
	reject string // last path segment of the endpoint to reject

	mu       sync.Mutex
	requests []string
}

func newStubServer(t *testing.T, reject string) *stubServer {
	t.Helper()
	s := &stubServer{reject: reject}
	s.Server = httptest.NewTLSServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *stubServer) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	endpoint := path.Base(req.URL.Path)
	s.mu.Lock()
	s.requests = append(s.requests, endpoint)
	s.mu.Unlock()
	if endpoint != s.reject {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"secrets": {"revision": "e30="}}`)
		return
	}
	code := map[string]api.Code{"ack": api.CommandCanceled, "result": api.ResultConflict}[endpoint]
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(code.Status())
	fmt.Fprintf(w, `{"status": %d, "code": %q, "action": %q, "detail": "no"}`, code.Status(), code, code.Action())
}

func (s *stubServer) requestLog() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.requests, " ")
}

// A command runs only if its signature is valid, the agent supports it and the
// server accepts the ack. Redelivery never runs it again.
func TestCurlAgentRunsCommandAtMostOnce(t *testing.T) {
	t.Parallel()
	const stop = `"kind": "stop", "expires_at": "2026-11-30T09:27:56Z"`
	for name, c := range map[string]struct {
		document    string // JSON fields of the command, other than id and payload
		payload     string // default: that of a stop command
		forged      bool
		noHook      bool
		priorResult string // status and reason left on disk by a previous process
		reject      string // endpoint that the server rejects
		requests    string // requests expected when the command is delivered twice
		status      string // expected final status and reason
		hook        int    // expected number of hook runs
	}{
		"valid": {document: stop, requests: "ack result result", status: "succeeded", hook: 1},
		"result rejected": {
			document: stop, reject: "result", requests: "ack result result", status: "succeeded", hook: 1,
		},
		"forged": {document: stop, forged: true},
		"canceled": {
			document: stop, reject: "ack", requests: "ack result", status: "rejected command_canceled",
		},
		"no hook": {document: stop, noHook: true, requests: "result result", status: "rejected invalid"},
		"unsupported kind": {
			document: strings.Replace(stop, "stop", "sh", 1), requests: "result result", status: "rejected invalid",
		},
		"missing expiry": {document: `"kind": "stop"`, requests: "result result", status: "rejected invalid"},
		"unsupported start_by": {
			document: stop + `, "start_by": "2126-11-30T00:00:00.5Z"`,
			requests: "result result", status: "rejected invalid",
		},
		"supported capability": {
			document: stop + `, "requires": ["app-services"]`, requests: "ack result result", status: "succeeded", hook: 1,
		},
		"missing capability": {
			document: stop + `, "requires": ["app-services", "future"]`,
			requests: "result result", status: "rejected capability_missing",
		},
		"substituted revision": {
			document: strings.Replace(stop, "stop", "deploy", 1),
			payload:  `{"revision_sha256": "` + strings.Repeat("0", 64) + `"}`,
			requests: "ack result result", status: "failed invalid",
		},
		"crashed during ack": {
			document: stop, priorResult: "unknown ack_pending",
			requests: "ack result result", status: "succeeded", hook: 1,
		},
		"crashed while running": {
			document: stop, priorResult: "unknown interrupted",
			requests: "result result", status: "unknown interrupted",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "valid" && name != "forged" && name != "crashed while running" {
				testenv.SkipUnlessFull(t)
			}
			t.Parallel()
			dir, server := t.TempDir(), newStubServer(t, c.reject)
			for _, subdir := range []string{"trust", "results"} {
				if err := os.Mkdir(filepath.Join(dir, subdir), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			payload := cmp.Or(c.payload, `{"app_id":"app_1","app":"shop"}`)
			document := `{"id": "cmd_1", ` + c.document + `, "payload": ` + payload + `}`
			e := trustedSigner(t, filepath.Join(dir, "trust")).Sign(seal.TagCommand, "node_1", 7, []byte(document))
			if c.forged {
				e.Seq++
			}
			result := filepath.Join(dir, "results", "cmd_1")
			if status, reason, ok := strings.Cut(c.priorResult, " "); ok {
				writeJSON(t, result, api.Result{Status: api.Outcome(status), Reason: reason})
			}
			hook, err := filepath.Abs(curlAgentHook)
			if err != nil {
				t.Fatal(err)
			}
			if c.noHook {
				hook = ""
			}
			runWithAgentFunctions(t, `export CURL_AGENT_HOOK=$3 HOOK_LOG=$1/log
				state_dir=$1 tmp_dir=$1 address=$2
				curl_args=(--insecure) joined=true node_id=node_1
				handle_command "$4" 2>/dev/null
				handle_command "$4" 2>/dev/null
				true`, dir, server.Listener.Addr().String(), hook, writeJSON(t, filepath.Join(dir, "envelope"), e))
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			var got api.Result
			if data, err := os.ReadFile(result); err == nil && json.Unmarshal(data, &got) != nil {
				t.Errorf("stored result is not valid JSON: %q", data)
			}
			status := strings.TrimSpace(string(got.Status) + " " + got.Reason)
			n := strings.Count(string(log), "\n")
			if server.requestLog() != c.requests || status != c.status || n != c.hook {
				t.Errorf("got requests %q, status %q, %d hook runs; want %q, %q, %d",
					server.requestLog(), status, n, c.requests, c.status, c.hook)
			}
		})
	}
}
