package idempotency_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// applyChange stands in for a request's change by recording an event.
func applyChange(ctx context.Context, f *servertest.Fleet) error {
	return f.Store.Mutate(ctx, func(tx *store.Tx) error { return event.Record(tx, api.Event{Kind: "effect"}) })
}

func countChanges(t *testing.T, f *servertest.Fleet) int {
	t.Helper()
	return f.Count(t, `FROM events WHERE kind = 'effect'`)
}

// runRequest runs a request from Begin to End. It returns the stored response
// if the request is a retry.
func runRequest(
	f *servertest.Fleet, svc *idempotency.Service, r idempotency.Request, resp *idempotency.Response,
) (stored *idempotency.Response, err error) {
	ctx, stored, err := svc.Begin(context.Background(), r)
	if err != nil || stored != nil {
		return stored, err
	}
	if err := applyChange(ctx, f); err != nil {
		return nil, errors.Join(err, svc.End(ctx, r, nil))
	}
	return nil, svc.End(ctx, r, resp)
}

func request(key, hash string) idempotency.Request {
	return idempotency.Request{Scope: "optok_1 POST /things", Key: key, Hash: hash}
}

// checkResult checks for the given error code or, if code is empty, for a
// stored response with the given body. An empty body expects no stored
// response.
func checkResult(t *testing.T, desc string, stored *idempotency.Response, err error, code api.Code, body string) {
	t.Helper()
	switch {
	case code != "" && !errors.Is(err, code):
		t.Errorf("%s: got %v, %v, want %s", desc, stored, err, code)
	case code == "" && (err != nil || (stored == nil) != (body == "") || stored != nil && stored.Body != body):
		t.Errorf("%s: got %v, %v, want %q", desc, stored, err, body)
	}
}

func TestRetryReturnsStoredResponse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc := idempotency.New(f.Store)
		stored, err := runRequest(f, svc, request("a", "h"), &idempotency.Response{Status: 201, Body: `{"n": 1}`})
		checkResult(t, "original request", stored, err, "", "")
		replayed, err := runRequest(f, svc, request("a", "h"), nil)
		checkResult(t, "retry", replayed, err, "", `{"n": 1}`)
		if replayed.Status != 201 {
			t.Errorf("replayed status = %d, want 201", replayed.Status)
		}
		other, err := runRequest(f, svc, request("a", "other"), nil)
		checkResult(t, "another body", other, err, api.IdempotencyKeyReused, "")
		otherScopeReq := request("a", "h")
		otherScopeReq.Scope = "optok_2 POST /things"
		otherOperator, err := runRequest(f, svc, otherScopeReq, &idempotency.Response{Status: 201, Body: `{"n": 2}`})
		checkResult(t, "another operator", otherOperator, err, "", "")
		if n := countChanges(t, f); n != 2 {
			t.Errorf("got %d changes, want 2", n)
		}
		restarted, err := runRequest(f, idempotency.New(f.Store), request("a", "h"), nil)
		checkResult(t, "after a server restart", restarted, err, "", `{"n": 1}`)
	})
}

func TestKeyInUse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc, other := idempotency.New(f.Store), idempotency.New(f.Store)
		ctx, _, err := svc.Begin(t.Context(), request("a", "h"))
		if err != nil {
			t.Fatal(err)
		}
		stored, err := runRequest(f, svc, request("a", "h"), nil)
		checkResult(t, "before the change commits", stored, err, api.IdempotencyKeyInUse, "")
		stored, err = runRequest(f, svc, request("a", "other"), nil)
		checkResult(t, "another body", stored, err, api.IdempotencyKeyInUse, "")
		// A second process on the same database begins the request but commits
		// later.
		otherCtx, _, err := other.Begin(t.Context(), request("a", "h"))
		if err != nil {
			t.Fatal(err)
		}
		if err := applyChange(ctx, f); err != nil {
			t.Fatal(err)
		}
		if err := applyChange(otherCtx, f); !errors.Is(err, api.IdempotencyKeyInUse) {
			t.Errorf("second process: Mutate() = %v, want IdempotencyKeyInUse", err)
		}
		if err := other.End(otherCtx, request("a", "h"), nil); err != nil {
			t.Error(err)
		}
		if n := countChanges(t, f); n != 1 {
			t.Errorf("got %d changes, want 1", n)
		}
		if err := svc.End(ctx, request("a", "h"), &idempotency.Response{Status: 200, Body: "{}"}); err != nil {
			t.Fatal(err)
		}
		stored, err = runRequest(f, other, request("a", "h"), nil)
		checkResult(t, "retry in the second process", stored, err, "", "{}")
	})
}

// The key commits or rolls back together with the request's change.
func TestKeyCommitsWithChange(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc := idempotency.New(f.Store)
		ctx, _, err := svc.Begin(t.Context(), request("a", "h"))
		if err != nil {
			t.Fatal(err)
		}
		errRollback := errors.New("rolled back")
		err = f.Store.Mutate(ctx, func(tx *store.Tx) error {
			return errors.Join(event.Record(tx, api.Event{Kind: "effect"}), errRollback)
		})
		if n := f.Count(t, `FROM idempotency_keys`); n != 0 || countChanges(t, f) != 0 || !errors.Is(err, errRollback) {
			t.Errorf("after rollback: got %d keys, %d changes, %v; want none", n, countChanges(t, f), err)
		}
		for range 2 { // one request may write more than once
			if err := applyChange(ctx, f); err != nil {
				t.Error(err)
			}
		}
		if err := svc.End(ctx, request("a", "h"), &idempotency.Response{Status: 200, Body: "{}"}); err != nil {
			t.Error(err)
		}
		if n := f.Count(t, `FROM idempotency_keys`); n != 1 || countChanges(t, f) != 2 {
			t.Errorf("got %d keys and %d changes, want 1 and 2", n, countChanges(t, f))
		}
	})
}

// If the server crashes after the commit but before storing the response, a
// retry must report that instead of repeating the change.
func TestRetryAfterLostResponse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc := idempotency.New(f.Store)
		ctx, _, err := svc.Begin(t.Context(), request("a", "h"))
		if err != nil {
			t.Fatal(err)
		}
		if err := applyChange(ctx, f); err != nil {
			t.Fatal(err)
		}
		if f.Store.Bus().MultiServer() { // the original server may still be running
			stored, err := runRequest(f, idempotency.New(f.Store), request("a", "h"), nil)
			checkResult(t, "early retry", stored, err, api.IdempotencyKeyInUse, "")
			f.Clock.Advance(time.Minute)
		}
		stored, err := runRequest(f, idempotency.New(f.Store), request("a", "h"), nil)
		checkResult(t, "retry", stored, err, api.Conflict, "")
		if n := countChanges(t, f); n != 1 || !strings.Contains(err.Error(), "took effect") {
			t.Errorf("got %d changes and error %v, want 1 and an error that it took effect", n, err)
		}
	})
}

func TestEndStoresResponseAfterCancel(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc := idempotency.New(f.Store)
		caller, cancel := context.WithCancel(t.Context())
		ctx, _, err := svc.Begin(caller, request("a", "h"))
		if err != nil {
			t.Fatal(err)
		}
		if err := applyChange(ctx, f); err != nil {
			t.Fatal(err)
		}
		cancel()
		if err := svc.End(ctx, request("a", "h"), &idempotency.Response{Status: 202, Body: `{"n": 1}`}); err != nil {
			t.Fatal(err)
		}
		stored, err := runRequest(f, svc, request("a", "h"), nil)
		checkResult(t, "retry", stored, err, "", `{"n": 1}`)
	})
}

func TestKeysExpire(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		svc := idempotency.New(f.Store)
		retry := func(desc, body string) {
			t.Helper()
			if err := svc.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
			stored, err := runRequest(f, svc, request("a", "h"), &idempotency.Response{Status: 201, Body: `{"n": 1}`})
			checkResult(t, desc, stored, err, "", body)
		}
		retry("original request", "")
		f.Clock.Advance(24 * time.Hour)
		retry("a day later", `{"n": 1}`)
		f.Clock.Advance(time.Millisecond)
		retry("after expiry", "")
		if n := countChanges(t, f); n != 2 {
			t.Errorf("got %d changes, want 2", n)
		}
	})
}

func TestConcurrentRetriesApplyOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		servers := []*idempotency.Service{idempotency.New(f.Store), idempotency.New(f.Store)}
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				for { // retry like a client
					_, err := runRequest(f, servers[i%2], request("a", "h"), &idempotency.Response{Status: 201, Body: "{}"})
					if err == nil {
						return
					}
					if !errors.Is(err, api.IdempotencyKeyInUse) && !errors.Is(err, api.Conflict) {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		if n := countChanges(t, f); n != 1 {
			t.Errorf("got %d changes, want 1", n)
		}
	})
}

// A response that is stored in the same transaction as the change survives a crash
// before End. End writes again only if the handler's final response is different.
func TestStoreResponse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		encode := func(res any) (*idempotency.Response, error) {
			return &idempotency.Response{Status: 201, Body: res.(string)}, nil
		}
		for finalBody, wantUpdates := range map[string]int{"early": 0, "different": 1} {
			svc, r := idempotency.New(f.Store), request(finalBody, "h")
			ctx, _, err := svc.Begin(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			ctx = idempotency.WithEncoder(ctx, r, encode)
			err = f.Store.Mutate(ctx, func(tx *store.Tx) error { return idempotency.StoreResponse(tx, "early") })
			if err != nil {
				t.Fatal(err)
			}
			stored, err := runRequest(f, idempotency.New(f.Store), r, nil)
			checkResult(t, "retry after a crash", stored, err, "", "early")

			before := f.Store.Stats().Updates
			err = svc.End(ctx, r, &idempotency.Response{Status: 201, Body: finalBody})
			if n := f.Store.Stats().Updates - before; err != nil || n != wantUpdates {
				t.Errorf("End(%q) = %v with %d commits, want %d", finalBody, err, n, wantUpdates)
			}
			stored, err = runRequest(f, svc, r, nil)
			checkResult(t, "retry after End", stored, err, "", finalBody)
		}
	})
}
