package idempotency_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// createThing is a mutating endpoint that can be made to block or panic.
var createThing = api.Endpoint[thing, thing]{Method: http.MethodPost, Path: "/things", Status: http.StatusCreated}

type thing struct {
	api.WriteOptions `json:"-"`
	Name             string `json:"name"`
	Count            int    `json:"count"`
}

// testServer serves createThing over an in-memory network.
type testServer struct {
	t      *testing.T
	client *http.Client
	panics bool // panic after committing
}

func newTestServer(t *testing.T, f *servertest.Fleet) *testServer {
	s := &testServer{t: t}
	r := rest.NewRouter(true, recoverer)
	r = r.WithIdempotency(idempotency.New(f.Store), func(*http.Request) string { return "optok_1" })
	rest.Bind(r, createThing, func(ctx context.Context, req thing) (thing, error) {
		err := applyChange(ctx, f)
		count := countChanges(t, f)
		select {
		case <-ctx.Done(): // the client disconnected, but the change has committed
		case <-time.After(req.Wait.Duration()):
		}
		if s.panics {
			panic("broken")
		}
		return thing{Name: req.Name, Count: count}, err
	})
	n := memnet.New()
	srv := &http.Server{Handler: r}
	go srv.Serve(n)
	transport := &http.Transport{DialContext: n.Dial}
	s.client = &http.Client{Transport: transport}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		srv.Close()
	})
	return s
}

func recoverer(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if recover() != nil {
				http.Error(w, "it panicked", http.StatusInternalServerError)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

// post calls createThing, which blocks for wait before responding.
func (s *testServer) post(
	ctx context.Context, key, name string, wait api.Wait,
) (status int, body, replayed string, err error) {
	s.t.Helper()
	target, header := createThing.Encode(thing{WriteOptions: api.WriteOptions{IdempotencyKey: key, Wait: wait}})
	r, err := http.NewRequestWithContext(ctx, createThing.Method,
		"http://server"+target, strings.NewReader(`{"name": "`+name+`"}`))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header = header
	resp, err := s.client.Do(r)
	if err != nil {
		return 0, "", "", err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(data), resp.Header.Get(api.HeaderReplayed), err
}

// expect calls post and checks the response.
func (s *testServer) expect(desc, key, name string, status int, body, replayed string) {
	s.t.Helper()
	got, text, gotReplayed, err := s.post(s.t.Context(), key, name, 0)
	if err != nil || got != status || !strings.Contains(text, body) || gotReplayed != replayed {
		s.t.Errorf("%s: got %d %s, replayed %q, %v; want %d %s, replayed %q",
			desc, got, text, gotReplayed, err, status, body, replayed)
	}
}

func TestHTTPRetryDuringOriginalRequest(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		var wg sync.WaitGroup
		wg.Go(func() {
			status, body, replayed, err := s.post(t.Context(), "k", "a", 30)
			if err != nil || status != 201 || !strings.Contains(body, `"count":1`) || replayed != "" {
				t.Errorf("original request: got %d %s, replayed %q, %v; want 201, not replayed", status, body, replayed, err)
			}
		})
		time.Sleep(10 * time.Second)
		s.expect("retry in progress", "k", "a", 409, "idempotency_key_in_use", "")
		s.expect("another body", "k", "b", 409, "idempotency_key_in_use", "")
		s.expect("another key", "k2", "a", 201, `"count":2`, "")
		wg.Wait()
		s.expect("retry after completion", "k", "a", 201, `"count":1`, "true")
		s.expect("another body after completion", "k", "b", 422, "idempotency_key_reused", "")
		if n := countChanges(t, f); n != 2 {
			t.Errorf("got %d changes, want 2", n)
		}
	})
}

func TestHTTPRetryAfterDisconnect(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if status, body, _, err := s.post(ctx, "k", "a", 60); err == nil {
			t.Errorf("original request: got %d %s, want a timeout", status, body)
		}
		time.Sleep(time.Second)
		s.expect("retry", "k", "a", 201, `"count":1`, "true")
	})
}

func TestPanicReleasesKey(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		s.panics = true
		s.expect("original request", "k", "a", 500, "it panicked", "")
		s.panics = false
		f.Clock.Advance(time.Minute) // until then, the key may belong to another server
		s.expect("retry", "k", "a", 409, "took effect", "")
		if n := countChanges(t, f); n != 1 {
			t.Errorf("got %d changes, want 1", n)
		}
	})
}

func TestConcurrentHTTPRetries(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				for {
					status, body, _, err := s.post(t.Context(), "k", "a", 0)
					switch {
					case err != nil || status != 201 && status != 409:
						t.Errorf("got %d %s, %v; want 201 or 409", status, body, err)
						return
					case status == 201 && !strings.Contains(body, `"count":1`):
						t.Errorf("body = %s, want the original response", body)
						return
					case status == 201:
						return
					}
					time.Sleep(time.Second)
				}
			})
		}
		wg.Wait()
		if n := countChanges(t, f); n != 1 {
			t.Errorf("got %d changes, want 1", n)
		}
	})
}

// A retry can pass the key check just before the original commits on another server,
// and then fail because of the original's change.
func TestRetryThatOverlapsOriginalOnAnotherServer(t *testing.T) {
	a, b := servertest.Pair(t)
	serve := func(f *servertest.Fleet, handler func(context.Context, thing) (thing, error)) *httptest.ResponseRecorder {
		router := rest.NewRouter(true).WithIdempotency(f.Idempotency, func(*http.Request) string { return "optok_1" })
		rest.Bind(router, createThing, handler)
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/things", strings.NewReader(`{"name": "a"}`))
		r.Header.Set(api.HeaderIdempotencyKey, "k")
		router.ServeHTTP(w, r)
		return w
	}
	var original *httptest.ResponseRecorder
	retry := serve(b, func(context.Context, thing) (thing, error) {
		original = serve(a, func(ctx context.Context, res thing) (thing, error) {
			err := idempotency.Mutate(ctx, a.Store, &res, func(*store.Tx) error { return nil })
			return res, err
		})
		return thing{}, api.Errorf(api.NameTaken, "the thing exists")
	})
	if retry.Code != http.StatusCreated || retry.Body.String() != original.Body.String() {
		t.Errorf("retry = %d %s, want the original response %s", retry.Code, retry.Body, original.Body)
	}
}
