package cli

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// serverTime is the fixed time that fakeServer reports.
var serverTime = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

func ago(d time.Duration) *time.Time {
	t := serverTime.Add(-d)
	return &t
}

// fakeServer is an operator API server that returns canned responses and
// records requests.
type fakeServer struct {
	*httptest.Server
	mux             *http.ServeMux
	mu              sync.Mutex // an aborted request can overlap the next one
	requests        []string   // "METHOD /path?query body"
	idempotencyKeys []string
	preferHeaders   []string
}

func newFakeServer(t *testing.T) *fakeServer {
	f := &fakeServer{mux: http.NewServeMux()}
	f.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", serverTime.Format(http.TimeFormat))
		f.record(r)
		if r.Header.Get("Authorization") != "Bearer bkn_op_x" {
			writeProblem(w, api.Errorf(api.OperatorTokenInvalid, "unknown operator token"))
			return
		}
		f.mux.ServeHTTP(w, r)
	}))
	t.Cleanup(f.Close)
	return f
}

func (f *fakeServer) record(r *http.Request) {
	var body bytes.Buffer
	body.ReadFrom(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests = append(f.requests, strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+body.String()))
	if key := r.Header.Get("Idempotency-Key"); key != "" {
		f.idempotencyKeys = append(f.idempotencyKeys, key)
	}
	if wait := r.Header.Get("Prefer"); wait != "" {
		f.preferHeaders = append(f.preferHeaders, wait)
	}
}

func writeProblem(w http.ResponseWriter, e *api.Error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.Status)
	json.NewEncoder(w).Encode(e)
}

// stub makes endpoint e return the given responses in order, repeating the
// last. Each is a Res, an *api.Error or an HTTP handler function.
func stub[Req, Res any](f *fakeServer, e api.Endpoint[Req, Res], responses ...any) {
	f.mux.HandleFunc(e.Method+" "+e.Path, func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		next := responses[0]
		if len(responses) > 1 {
			responses = responses[1:]
		}
		f.mu.Unlock()
		switch resp := next.(type) {
		case *api.Error:
			writeProblem(w, resp)
		case func(http.ResponseWriter, *http.Request):
			resp(w, r)
		case Res:
			status := max(e.Status, http.StatusOK)
			if s, ok := next.(interface{ HTTPStatus() int }); ok {
				status = s.HTTPStatus()
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			json.NewEncoder(w).Encode(resp)
		}
	})
}

// run runs a command line against the server. In line, "~" stands for a space
// within an argument.
func (f *fakeServer) run(line string) (code int, stdout, stderr string) {
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "~", " ")
	}
	return f.runArgs("", args...)
}

func (f *fakeServer) runArgs(stdin string, args ...string) (code int, stdout, stderr string) {
	app := NewApp()
	app.Reader = strings.NewReader(stdin)
	var out, errOut bytes.Buffer
	args = append([]string{"beckon", "--url", f.URL, "--token", "bkn_op_x"}, args...)
	code = cmdline.Run(app, args, &out, &errOut)
	return code, out.String(), errOut.String()
}

// checkOutput compares a command's exit code, stdout and stderr with the
// expected values.
func checkOutput(t *testing.T, name string, code int, stdout, stderr string, wantCode int, wantOut, wantErrOut string) {
	t.Helper()
	if code != wantCode || stdout != wantOut || stderr != wantErrOut {
		t.Errorf("%s: exit %d, want %d\nstdout:\n%s\nwant:\n%s\nstderr:\n%s\nwant:\n%s",
			name, code, wantCode, stdout, wantOut, stderr, wantErrOut)
	}
}

func lines(all ...string) string { return strings.Join(all, "\n") + "\n" }

// lastRequest returns the most recent entry of f.requests.
func (f *fakeServer) lastRequest() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[len(f.requests)-1]
}

// lastMutation is like lastRequest, but skips GET requests.
func (f *fakeServer) lastMutation() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, request := range slices.Backward(f.requests) {
		if !strings.HasPrefix(request, "GET ") {
			return request
		}
	}
	return ""
}

// checkContains reports each wanted substring that text lacks.
func checkContains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in:\n%s", want, text)
		}
	}
}
