package conformance

import (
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
)

// stubServer is a server that says yes to every call but one.
type stubServer struct {
	*httptest.Server
	reject string // last part of the call's path

	mu       sync.Mutex
	requests []string
}

func newStubServer(t *testing.T, reject string) *stubServer {
	t.Helper()
	r := &stubServer{reject: reject}
	r.Server = httptest.NewTLSServer(r)
	t.Cleanup(r.Close)
	return r
}

func (r *stubServer) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	endpoint := path.Base(req.URL.Path)
	r.mu.Lock()
	r.requests = append(r.requests, endpoint)
	r.mu.Unlock()
	if endpoint != r.reject {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, "{}")
		return
	}
	code := map[string]api.Code{"ack": api.CommandCanceled, "result": api.ResultConflict}[endpoint]
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(code.Status())
	fmt.Fprintf(w, `{"status": %d, "code": %q, "action": %q, "detail": "no"}`, code.Status(), code, code.Action())
}

func (r *stubServer) requestLog() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.requests, " ")
}

// A command runs if it verifies, the agent can do it and the server lets it,
// and then once, however often it comes and whatever is refused.
func TestCurlAgentRunsCommandAtMostOnce(t *testing.T) {
	t.Parallel()
	const stop = `"kind": "stop", "expires_at": "2026-11-30T09:27:56Z"`
	for name, c := range map[string]struct {
		document    string
		forged      bool
		noHook      bool
		priorResult string // what the last process has left of it
		reject      string
		requests    string // of obeying it twice
		status      string // at the end
		hook        int
	}{
		"good":            {document: stop, requests: "ack result result", status: "succeeded", hook: 1},
		"told in vain":    {document: stop, reject: "result", requests: "ack result result", status: "succeeded", hook: 1},
		"forged":          {document: stop, forged: true},
		"canceled":        {document: stop, reject: "ack", requests: "ack result", status: "rejected command_canceled"},
		"no hook":         {document: stop, noHook: true, requests: "result result", status: "rejected invalid"},
		"another kind":    {document: strings.Replace(stop, "stop", "sh", 1), requests: "result result", status: "rejected invalid"},
		"without an end":  {document: `"kind": "stop"`, requests: "result result", status: "rejected invalid"},
		"by a time":       {document: stop + `, "start_by": "2126-11-30T00:00:00.5Z"`, requests: "result result", status: "rejected invalid"},
		"died asking":     {document: stop, priorResult: "unknown asking", requests: "ack result result", status: "succeeded", hook: 1},
		"died while busy": {document: stop, priorResult: "unknown interrupted", requests: "result result", status: "unknown interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, server := t.TempDir(), newStubServer(t, c.reject)
			for _, subdir := range []string{"trust", "results"} {
				if err := os.Mkdir(filepath.Join(dir, subdir), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			document := `{"id": "cmd_1", ` + c.document + `, "payload": {"app_id":"app_1","app":"shop"}}`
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
			runSourced(t, `export CURL_AGENT_HOOK=$3 HOOK_LOG=$1/log
				state=$1 tmp=$1 address=$2
				as=(--insecure) joined=yes failures=0 node=node_1
				obey "$4" 2>/dev/null
				obey "$4" 2>/dev/null
				true`, dir, server.Listener.Addr().String(), hook, writeJSON(t, filepath.Join(dir, "envelope"), e))
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			var got api.Result
			if text, err := os.ReadFile(result); err == nil && json.Unmarshal(text, &got) != nil {
				t.Errorf("the result is %q", text)
			}
			status := strings.TrimSpace(string(got.Status) + " " + got.Reason)
			if n := strings.Count(string(log), "\n"); server.requestLog() != c.requests || status != c.status || n != c.hook {
				t.Errorf("calls %q, status %q, %d times run", server.requestLog(), status, n)
			}
		})
	}
}
