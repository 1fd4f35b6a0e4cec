package rest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// protocolHeader sets the header that clients use to distinguish the server's
// responses from an intermediary's.
func protocolHeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderProtocolMax, "1")
		next.ServeHTTP(w, r)
	})
}

type listRequest struct {
	api.PageRequest
	App string `path:"app" json:"-"`
}

type documentRequest struct {
	IfNoneMatch string `header:"If-None-Match" json:"-"`
}

type document struct {
	Version int `json:"version"`
}

func (document) ETag() string { return `"7"` }

type sendRequest struct {
	api.WriteOptions
	Kind string `json:"kind"`
}

type sendResponse struct {
	ID   string `json:"id"`
	done bool
}

func (s sendResponse) HTTPStatus() int {
	if s.done {
		return http.StatusOK
	}
	return http.StatusAccepted
}

var (
	list   = api.Endpoint[listRequest, api.Page[listRequest]]{Method: "GET", Path: "/apps/{app}/deployments"}
	get    = api.Endpoint[documentRequest, document]{Method: "GET", Path: "/document"}
	send   = api.Endpoint[sendRequest, sendResponse]{Method: "POST", Path: "/commands", Status: http.StatusCreated}
	remove = api.Endpoint[struct{}, struct{}]{Method: "DELETE", Path: "/apps"}
	refuse = api.Endpoint[struct{}, struct{}]{Method: "POST", Path: "/refuse"}
)

func startTestServer(t *testing.T, bind func(*Router)) *client.Client {
	r := NewRouter(true, protocolHeader)
	bind(r)
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	return client.New(s.URL, s.Client().Transport, nil)
}

func TestParametersRoundTrip(t *testing.T) {
	var got listRequest
	c := startTestServer(t, func(r *Router) {
		Bind(r, list, func(_ context.Context, req listRequest) (api.Page[listRequest], error) {
			got = req
			return api.Page[listRequest]{Next: "next-page"}, nil
		})
	})
	for _, app := range []string{"web", "100%", "a/b", "%25", "{app}", "a b?c=d"} {
		want := listRequest{PageRequest: api.PageRequest{Limit: 5, After: "x&y"}, App: app}
		page, err := client.Call(t.Context(), c, list, want)
		if err != nil || got != want || page.Next != "next-page" {
			t.Errorf("request = %+v, want %+v (response %+v, error %v)", got, want, page, err)
		}
	}
}

func TestStatusHeadersAndETag(t *testing.T) {
	c := startTestServer(t, func(r *Router) {
		Bind(r, get, func(context.Context, documentRequest) (document, error) { return document{7}, nil })
		Bind(r, remove, func(context.Context, struct{}) (struct{}, error) { return struct{}{}, nil })
		Bind(r, send, func(_ context.Context, req sendRequest) (sendResponse, error) {
			return sendResponse{ID: req.Kind + " " + req.IdempotencyKey, done: req.Wait == 30}, nil
		})
	})
	if d, err := client.Call(t.Context(), c, get, documentRequest{}); err != nil || d.Version != 7 {
		t.Errorf("GET /document = %+v, %v; want version 7", d, err)
	}
	if _, err := client.Call(t.Context(), c, get, documentRequest{`"7"`}); !errors.Is(err, client.ErrNotModified) {
		t.Errorf("want not modified, got %v", err)
	}
	if _, err := client.Call(t.Context(), c, remove, struct{}{}); err != nil {
		t.Error(err)
	}
	res, err := client.Call(t.Context(), c, send, sendRequest{api.WriteOptions{IdempotencyKey: "k1", Wait: 30}, "stop"})
	if err != nil || res.ID != "stop k1" {
		t.Errorf("POST /commands = %+v, %v; want the kind and key echoed", res, err)
	}
	if status := post(t, c, "/commands", `{"kind": "stop"}`, nil); status != http.StatusAccepted {
		t.Errorf("want 202 without Prefer, got %d", status)
	}
	if status := post(t, c, "/commands", `{}`, http.Header{"Prefer": {"wait=30"}}); status != http.StatusOK {
		t.Errorf("want 200 with Prefer, got %d", status)
	}
}

func TestErrorsHaveCodes(t *testing.T) {
	c := startTestServer(t, func(r *Router) {
		Bind(r, send, func(context.Context, sendRequest) (sendResponse, error) { return sendResponse{}, nil })
		Bind(r, list, func(context.Context, listRequest) (res api.Page[listRequest], err error) { return res, nil })
		Bind(r, refuse, func(context.Context, struct{}) (struct{}, error) {
			return struct{}{}, api.Errorf(api.NodeRevoked, "join again").WithCause(errors.New("a secret"))
		})
		r.Get("/page", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusForbidden) })
	})
	_, err := client.Call(t.Context(), c, refuse, struct{}{})
	if !errors.Is(err, api.NodeRevoked) || strings.Contains(err.Error(), "secret") {
		t.Errorf("want node_revoked and no cause, got %v", err)
	}
	for path, want := range map[string]error{"/nowhere": api.NotFound, "/commands": api.MethodNotAllowed} {
		_, err := client.Call(t.Context(), c, api.Endpoint[struct{}, struct{}]{Method: "GET", Path: path}, struct{}{})
		if !errors.Is(err, want) {
			t.Errorf("%s: want %v, got %v", path, want, err)
		}
	}
	_, err = client.Call(t.Context(), c, api.Endpoint[struct{}, struct{}]{Method: "GET", Path: "/page"}, struct{}{})
	if e, ok := errors.AsType[*client.IntermediaryError](err); !ok || e.Status != http.StatusForbidden {
		t.Errorf("plain-text 403: got %v, want an IntermediaryError", err)
	}
	for body, want := range map[string]int{
		`{"kind": "` + strings.Repeat("x", 2<<20) + `"}`: http.StatusRequestEntityTooLarge,
		`{"kind": "x"} y`: http.StatusBadRequest,
		`{"kind": 7}`:     http.StatusBadRequest,
		`{"kind": `:       http.StatusBadRequest,
		``:                http.StatusAccepted,
	} {
		if status := post(t, c, "/commands", body, nil); status != want {
			t.Errorf("%.20q: want %d, got %d", body, want, status)
		}
	}
}

func TestBindPanicsOnUnsupportedParameterType(t *testing.T) {
	type request struct {
		Ratio float64 `query:"ratio"`
	}
	defer func() {
		if recover() == nil {
			t.Error("Bind did not panic on a float64 parameter")
		}
	}()
	Bind(NewRouter(false), api.Endpoint[request, struct{}]{Method: "GET", Path: "/"}, nil)
}

func post(t *testing.T, c *client.Client, path, body string, header http.Header) int {
	r, err := http.NewRequestWithContext(t.Context(), "POST", c.Base+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if header != nil {
		r.Header = header
	}
	resp, err := c.HTTP.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode
}

// An agent that disconnects during a long poll is not a server error.
func TestClientDisconnectIsNotLogged(t *testing.T) {
	before := slog.Default()
	defer slog.SetDefault(before)
	var log strings.Builder
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
	WriteError(httptest.NewRecorder(), r, fmt.Errorf("wait: %w", context.Canceled))
	if log.Len() > 0 {
		t.Errorf("log = %q, want empty", log.String())
	}
	WriteError(httptest.NewRecorder(), r, errors.New("disk failure"))
	if !strings.Contains(log.String(), "disk failure") {
		t.Errorf("log = %q, want the error's cause", log.String())
	}
}
