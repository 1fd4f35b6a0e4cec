package contract

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// errorRecorder records errors instead of failing the test.
type errorRecorder struct {
	testing.TB
	mu   sync.Mutex
	errs []string
}

func (rec *errorRecorder) Errorf(format string, args ...any) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.errs = append(rec.errs, fmt.Sprintf(format, args...))
}

const (
	jsonType    = "application/json"
	problemType = "application/problem+json"
	created     = `{"id": "jtk_1", "node_id": "node_1", "node": "web-1", "kind": "machine", "state": "unused",
		"created_at": "2026-11-30T09:00:00Z", "expires_at": "2026-11-30T10:00:00Z",
		"token": "bkn_join_x", "ca_sha256": "00", "url": "https://s", "command": "c", "auto_approve": false}`
	notFound = `{"type": "/problems/not_found", "title": "Not Found", "status": 404,
		"detail": "no", "code": "not_found"}`
	revoked = `{"type": "/problems/node_revoked", "title": "Forbidden", "status": 403,
		"detail": "no", "code": "node_revoked"}`
)

// exchange is a request and the response that the test server sends for it.
type exchange struct {
	route       string // "POST /path"
	body        string
	status      int
	contentType string
	respBody    string
	omitHeader  string // response header to leave out
	wantErr     string // substring of the expected violation; empty if valid
}

func TestViolationsAreReported(t *testing.T) {
	contract := New(t)
	for name, x := range map[string]exchange{
		"valid":                    {"POST /api/v1/join-tokens", `{"name": "web-1"}`, 201, jsonType, created, "", ""},
		"documented error":         {"GET /api/v1/nodes/x", "", 404, problemType, notFound, "", ""},
		"invalid request rejected": {"POST /api/v1/join-tokens", `{"name": 7}`, 404, problemType, notFound, "", ""},
		"invalid request accepted": {"POST /api/v1/join-tokens", `{"name": 7}`, 201, jsonType, created, "", "request"},
		"unknown request field": {
			"POST /api/v1/join-tokens", `{"nam": "web-1"}`, 201, jsonType, created, "", "request",
		},
		"value out of range": {
			"POST /api/v1/join-tokens", `{"expires_in_s": -1}`, 201, jsonType, created, "", "request",
		},
		"invalid query parameter": {"GET /agent/v1/cursors?wait=600", "", 200, jsonType, `{}`, "", "request"},
		"no such route":           {"GET /api/v1/machines", "", 200, jsonType, `{}`, "", "find route"},
		"no such method":          {"PUT /api/v1/nodes", `{}`, 200, jsonType, `{}`, "", "find route"},
		"no such status":          {"GET /api/v1/nodes/x", "", 204, "", "", "", "no such status"},
		"undocumented error code": {
			"GET /api/v1/nodes/x", "", 404, problemType,
			strings.Replace(notFound, "not_found", "no_node_matches", 2), "", "body",
		},
		"code and status mismatch": {
			"POST /agent/v1/heartbeat", `{}`, 403, problemType,
			strings.Replace(revoked, `"node_revoked"`, `"node_unknown"`, 1), "", "body",
		},
		"unknown response field": {
			"POST /api/v1/join-tokens", `{}`, 201, jsonType,
			strings.Replace(created, `"id"`, `"more": 1, "id"`, 1), "", "more",
		},
		"unknown field in list": {
			"GET /api/v1/events", "", 200, jsonType,
			`{"items": [{"id": "1", "at": "2026-11-30T09:00:00Z", "kind":"node_online", "more": 1}]}`, "", "more",
		},
		"unknown field in error": {
			"GET /api/v1/nodes/x", "", 404, problemType,
			strings.Replace(notFound, `"type"`, `"more": 1, "type"`, 1), "", "more",
		},
		"missing field": {
			"POST /api/v1/join-tokens", `{}`, 201, jsonType,
			strings.Replace(created, `"url": "https://s", `, "", 1), "", "url",
		},
		"null list": {"GET /api/v1/events", "", 200, jsonType, `{"items": null}`, "", "items"},
		"invalid enum value": {
			"POST /api/v1/join-tokens", `{}`, 201, jsonType,
			strings.Replace(created, `"unused"`, `"fresh"`, 1), "", "state",
		},
		"invalid timestamp": {
			"POST /api/v1/join-tokens", `{}`, 201, jsonType,
			strings.Replace(created, "2026-11-30T09:00:00Z", "today", 1), "", "created_at",
		},
		"wrong content type": {"GET /api/v1/nodes/x", "", 404, jsonType, notFound, "", "json"},
		"no content type":    {"GET /api/v1/events", "", 200, "", `{"items": []}`, "", "Content-Type"},
		"no request id": {
			"GET /api/v1/events", "", 200, jsonType, `{"items": []}`, "X-Request-Id", "X-Request-Id",
		},
		"no ETag":          {"GET /agent/v1/cursors", "", 200, jsonType, `{}`, "Etag", "ETag"},
		"not modified":     {"GET /agent/v1/cursors", "", 304, "", "", "", ""},
		"undocumented 304": {"GET /agent/v1/commands", "", 304, "", "", "", "no such status"},
		"empty state": {
			"POST /agent/v1/commands/c/result", `{"status": "failed"}`, 200, jsonType, `{"state": ""}`, "", "",
		},
		"invalid state": {
			"POST /agent/v1/commands/c/result", `{"status": "failed"}`, 200, jsonType, `{"state": "done"}`, "", "state",
		},
		"undocumented stream": {
			"GET /agent/v1/commands", "", 200, "text/event-stream", "data: {}\n\n", "", "event stream",
		},
		"valid stream": {"GET /agent/v1/stream", "", 200, "text/event-stream", "data: {}\n\n", "", ""},
		"stream without request id": {
			"GET /agent/v1/stream", "", 200, "text/event-stream", "data: {}\n\n", "X-Request-Id", "X-Request-Id",
		},
	} {
		t.Run(name, func(t *testing.T) {
			rec := &errorRecorder{TB: t}
			if got := x.roundTrip(t, contract.For(rec), x.request(t)); got != x.respBody {
				t.Errorf("response body = %q, want %q", got, x.respBody)
			}
			errs := strings.Join(rec.errs, "\n")
			if x.wantErr == "" && errs != "" {
				t.Errorf("unexpected violation: %s", errs)
			}
			if x.wantErr != "" && (len(rec.errs) != 1 || !strings.Contains(errs, x.wantErr)) {
				t.Errorf("want one violation containing %q, got %q", x.wantErr, errs)
			}
		})
	}
}

func (x exchange) request(t *testing.T) *http.Request {
	method, path, _ := strings.Cut(x.route, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, path, strings.NewReader(x.body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", jsonType)
	return r
}

// roundTrip sends r through c to a test server and returns the response body.
func (x exchange) roundTrip(t *testing.T, c *Contract, r *http.Request) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || x.body != "" && len(body) == 0 {
			t.Errorf("server read request body %q (error: %v), want it intact", body, err)
		}
		w.Header()["Content-Type"] = nil
		for name, value := range map[string]string{
			"Content-Type":   x.contentType,
			"X-Protocol-Min": "1",
			"X-Protocol-Max": "1",
			"X-Request-Id":   "9e107d9d-372b-4826-8168-5c6f0c1e0a2b",
			"Etag":           `"1"`,
		} {
			if value != "" && name != x.omitHeader {
				w.Header().Set(name, value)
			}
		}
		w.WriteHeader(x.status)
		io.WriteString(w, x.respBody)
	}))
	defer s.Close()
	r.URL.Scheme, r.URL.Host = "http", s.Listener.Addr().String()
	res, err := (&http.Client{Transport: c.Wrap(http.DefaultTransport)}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(got)
}

func TestCompressedRequestBodyIsNotValidated(t *testing.T) {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	io.WriteString(w, `{"nam": 1}`)
	w.Close()
	x := exchange{"POST /api/v1/join-tokens", compressed.String(), 201, jsonType, created, "", ""}
	r := x.request(t)
	r.Header.Set("Content-Encoding", "gzip")
	rec := &errorRecorder{TB: t}
	x.roundTrip(t, New(rec), r)
	if len(rec.errs) != 0 {
		t.Error(rec.errs)
	}
}

func TestStreamIsNotBuffered(t *testing.T) {
	done := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		close(done)
	}))
	defer s.Close()
	rec := &errorRecorder{TB: t}
	res, err := (&http.Client{Transport: New(rec).Wrap(http.DefaultTransport)}).Get(s.URL + "/agent/v1/stream")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	<-done
	if len(rec.errs) != 1 || !strings.Contains(rec.errs[0], "X-Protocol-M") {
		t.Errorf("violations = %q, want one about the missing protocol headers", rec.errs)
	}
}

// A truncated response is a network failure, which must reach the caller.
func TestTruncatedResponseIsNotAViolation(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, `{"items":`)
	}))
	defer s.Close()
	rec := &errorRecorder{TB: t}
	res, err := (&http.Client{Transport: New(rec).Wrap(http.DefaultTransport)}).Get(s.URL + "/api/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); err == nil || string(got) != `{"items":` || len(rec.errs) != 0 {
		t.Errorf("body = %q, error = %v, violations = %q; want a partial body and only a read error",
			got, err, rec.errs)
	}
}
