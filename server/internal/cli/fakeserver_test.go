package cli

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// serverTime is the fixed time that fakeServer reports.
var date = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

func before(d time.Duration) *time.Time {
	t := date.Add(-d)
	return &t
}

// fakeServer is an operator API server that returns canned responses and
// records requests.
type far struct {
	*httptest.Server
	mux  *http.ServeMux
	mu   sync.Mutex // an aborted request can overlap the next one
	sent []string   // "METHOD /path?query body"
	keys []string
	wait []string
}

func newFar(t *testing.T) *far {
	f := &far{mux: http.NewServeMux()}
	f.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", date.Format(http.TimeFormat))
		f.keep(r)
		if r.Header.Get("Authorization") != "Bearer bkn_op_x" {
			problem(w, api.Errorf(api.OperatorTokenInvalid, "unknown operator token"))
			return
		}
		f.mux.ServeHTTP(w, r)
	}))
	t.Cleanup(f.Close)
	return f
}

func (f *far) keep(r *http.Request) {
	var body bytes.Buffer
	body.ReadFrom(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent = append(f.sent, strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+body.String()))
	if key := r.Header.Get("Idempotency-Key"); key != "" {
		f.keys = append(f.keys, key)
	}
	if wait := r.Header.Get("Prefer"); wait != "" {
		f.wait = append(f.wait, wait)
	}
}

func problem(w http.ResponseWriter, e *api.Error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.Status)
	json.NewEncoder(w).Encode(e)
}

// stub makes endpoint e return the given responses in order, repeating the
// last. Each is a Res, an *api.Error or an HTTP handler function.
func answers[Req, Res any](f *far, e api.Endpoint[Req, Res], all ...any) {
	f.mux.HandleFunc(e.Method+" "+e.Path, func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		next := all[0]
		if len(all) > 1 {
			all = all[1:]
		}
		f.mu.Unlock()
		switch a := next.(type) {
		case *api.Error:
			problem(w, a)
		case func(http.ResponseWriter, *http.Request):
			a(w, r)
		case Res:
			status := max(e.Status, http.StatusOK)
			if s, ok := next.(interface{ HTTPStatus() int }); ok {
				status = s.HTTPStatus()
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			json.NewEncoder(w).Encode(a)
		}
	})
}

// run runs a command line against the server. In line, "~" stands for a space
// within an argument.
func (f *far) run(line string) (code int, stdout, stderr string) {
	words := strings.Fields(line)
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "~", " ")
	}
	return f.beckon("", words...)
}

func (f *far) beckon(stdin string, words ...string) (code int, stdout, stderr string) {
	app := NewApp()
	app.Reader = strings.NewReader(stdin)
	var out, note bytes.Buffer
	words = append([]string{"beckon", "--url", f.URL, "--token", "bkn_op_x"}, words...)
	code = cmdline.Run(app, words, &out, &note)
	return code, out.String(), note.String()
}

// checkOutput compares a command's exit code, stdout and stderr with the
// expected values.
func expect(t *testing.T, line string, code int, stdout, stderr string, wantCode int, wantOut, wantNote string) {
	t.Helper()
	if code != wantCode || stdout != wantOut || stderr != wantNote {
		t.Errorf("%s: exit %d, want %d\nstdout:\n%s\nwant:\n%s\nstderr:\n%s\nwant:\n%s", line, code, wantCode, stdout, wantOut, stderr, wantNote)
	}
}

func lines(all ...string) string { return strings.Join(all, "\n") + "\n" }
