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
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// serverFaults are simulated server bugs, each with the rule that must detect
// it.
var serverFaults = []struct {
	name, section, rule string
	middleware          func(http.Handler) http.Handler
}{
	{
		"missing request ID", "Headers", "every response includes",
		rewriteResponse(func(_ *http.Request, resp *httptest.ResponseRecorder) {
			resp.Header().Del(api.HeaderRequestID)
		}),
	},
	{
		"HTML errors", "Errors", "errors are problem details",
		rewriteResponse(func(_ *http.Request, resp *httptest.ResponseRecorder) {
			if resp.Code >= 400 {
				resp.Header().Set("Content-Type", "text/html")
			}
		}),
	},
	{"reusable join token", "Join", "a join can be retried", allowTokenReuse},
	{
		"modified signed data", "Envelopes", "a command is signed",
		rewriteResponse(func(r *http.Request, resp *httptest.ResponseRecorder) {
			if r.URL.Path == api.FetchCommands.Path {
				resp.Body = bytes.NewBufferString(strings.ReplaceAll(resp.Body.String(), `\"kind\":`, `\"kind\": `))
			}
		}),
	},
	{
		"accepts every ack", "Acknowledgement", "acking a canceled",
		rewriteResponse(func(r *http.Request, resp *httptest.ResponseRecorder) {
			if strings.HasSuffix(r.URL.Path, "/ack") && resp.Code == http.StatusGone {
				setSuccess(resp, `{"state": "acked"}`)
			}
		}),
	},
	{
		"accepts every result", "Result", "the first result is final",
		rewriteResponse(func(r *http.Request, resp *httptest.ResponseRecorder) {
			if strings.HasSuffix(r.URL.Path, "/result") && resp.Code == http.StatusConflict {
				setSuccess(resp, `{"state": "succeeded"}`)
			}
		}),
	},
}

// rewriteResponse returns middleware that modifies the server's responses.
func rewriteResponse(modify func(*http.Request, *httptest.ResponseRecorder)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			resp := httptest.NewRecorder()
			next.ServeHTTP(resp, r)
			modify(r, resp)
			for name, values := range resp.Header() {
				w.Header()[name] = values
			}
			w.Header().Del("Content-Length")
			w.WriteHeader(resp.Code)
			w.Write(resp.Body.Bytes())
		})
	}
}

func setSuccess(resp *httptest.ResponseRecorder, body string) {
	resp.Code, resp.Body = http.StatusOK, bytes.NewBufferString(body)
	resp.Header().Set("Content-Type", "application/json")
}

// allowTokenReuse responds to a used join token with the last successful join
// response.
func allowTokenReuse(next http.Handler) http.Handler {
	var mu sync.Mutex
	var lastSuccess string
	return rewriteResponse(func(r *http.Request, resp *httptest.ResponseRecorder) {
		if r.URL.Path != api.Join.Path {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if resp.Code == http.StatusCreated {
			lastSuccess = resp.Body.String()
		} else if strings.Contains(resp.Body.String(), "token_used") {
			setSuccess(resp, lastSuccess)
		}
	})(next)
}

// Each fault must fail exactly one rule, with a one-line "expected ..., got
// ..." message.
func TestRulesDetectServerFaults(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for _, fault := range serverFaults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			var failed []Result
			err := Server(t.Context(), startServer(t, fault.middleware), Options{
				Profile:  Core,
				Sections: []string{fault.section},
				Timeout:  ruleTimeout,
				Report: func(r Result) {
					if r.Outcome != OK {
						failed = append(failed, r)
					}
				},
			})
			if err != nil {
				t.Error(err)
			}
			if len(failed) != 1 || !strings.HasPrefix(failed[0].Rule, fault.rule) ||
				!strings.Contains(failed[0].Detail, "expected ") || !strings.Contains(failed[0].Detail, ", got ") {
				t.Errorf("want only rule %q to fail, got %+v", fault.rule, failed)
			}
			if slices.ContainsFunc(failed, func(r Result) bool { return strings.Contains(r.Detail, "\n") }) {
				t.Errorf("failure detail spans multiple lines: %+v", failed)
			}
		})
	}
}
