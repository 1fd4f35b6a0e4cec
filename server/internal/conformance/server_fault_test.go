package conformance

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// serverFaults are servers that break a rule, and the rule that must say so.
var serverFaults = []struct {
	name, section, rule string
	before              func(http.Handler) http.Handler
}{
	{"it does not name requests", "1.4", "every answer says", said(func(_ *http.Request, a *httptest.ResponseRecorder) {
		a.Header().Del(api.HeaderRequestID)
	})},
	{"it refuses in HTML", "1.6", "a refusal is a problem", said(func(_ *http.Request, a *httptest.ResponseRecorder) {
		if a.Code >= 400 {
			a.Header().Set("Content-Type", "text/html")
		}
	})},
	{"it gives a token twice", "2.4", "a join that is repeated", joinsAnybody},
	{"it rewrites what is signed", "3", "a command is signed", said(func(r *http.Request, a *httptest.ResponseRecorder) {
		if r.URL.Path == api.FetchCommands.Path {
			a.Body = bytes.NewBufferString(strings.ReplaceAll(a.Body.String(), `\"kind\":`, `\"kind\": `))
		}
	})},
	{"it says yes to every ack", "6.5", "a command that was canceled", said(func(r *http.Request, a *httptest.ResponseRecorder) {
		if strings.HasSuffix(r.URL.Path, "/ack") && a.Code == http.StatusGone {
			yes(a, `{"state": "acked"}`)
		}
	})},
	{"it takes every result", "6.6", "the first result stays", said(func(r *http.Request, a *httptest.ResponseRecorder) {
		if strings.HasSuffix(r.URL.Path, "/result") && a.Code == http.StatusConflict {
			yes(a, `{"state": "succeeded"}`)
		}
	})},
}

// said changes what a server has said.
func said(change func(*http.Request, *httptest.ResponseRecorder)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a := httptest.NewRecorder()
			next.ServeHTTP(a, r)
			change(r, a)
			for name, values := range a.Header() {
				w.Header()[name] = values
			}
			w.Header().Del("Content-Length")
			w.WriteHeader(a.Code)
			w.Write(a.Body.Bytes()) // who has gone needs none
		})
	}
}

func yes(a *httptest.ResponseRecorder, body string) {
	a.Code, a.Body = http.StatusOK, bytes.NewBufferString(body)
	a.Header().Set("Content-Type", "application/json")
}

// joinsAnybody gives whoever comes with a used token what its first user got.
func joinsAnybody(next http.Handler) http.Handler {
	var mu sync.Mutex
	var first string
	return said(func(r *http.Request, a *httptest.ResponseRecorder) {
		if r.URL.Path != api.Join.Path {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if a.Code == http.StatusCreated {
			first = a.Body.String()
		} else if strings.Contains(a.Body.String(), "token_used") {
			yes(a, first)
		}
	})(next)
}

// A broken rule is told by its own name, with what was expected and what came; the
// others of its section hold.
func TestServerFaults(t *testing.T) {
	t.Parallel()
	for _, fault := range serverFaults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			var failed []Result
			err := Server(t.Context(), target(t, fault.before), Options{
				Profile: Core, Sections: []string{fault.section}, Timeout: patience, Report: func(f Result) {
					if f.Outcome != OK {
						failed = append(failed, f)
					}
				},
			})
			if err != nil {
				t.Error(err)
			}
			if len(failed) != 1 || !strings.HasPrefix(failed[0].Rule, fault.rule) || !strings.Contains(failed[0].Detail, "expected ") || !strings.Contains(failed[0].Detail, ", got ") {
				t.Errorf("want the rule %q broken, got %+v", fault.rule, failed)
			}
			if slices.ContainsFunc(failed, func(f Result) bool { return strings.Contains(f.Detail, "\n") }) {
				t.Errorf("more than a line: %+v", failed)
			}
		})
	}
}
