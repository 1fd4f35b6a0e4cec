// Package idempotency implements the Idempotency-Key header of the operator
// API. A request that is retried with the same key takes effect once, and each
// retry receives the original response. See docs/operator-api.md.
//
// The key and a response commit together with the request's change; see [Mutate].
// Any server can therefore respond to a retry, even if the original server crashed.
package idempotency

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// keyTTL is how long a key is retained.
const keyTTL = 24 * time.Hour

// pendingTTL is how long a key that has been stored without a response is assumed to
// belong to a request that another server is still handling. After that, the
// response is considered lost.
const pendingTTL = time.Minute

// Response is the stored HTTP status and JSON body of the original request.
type Response struct {
	Status int
	Body   string
}

// Request identifies an idempotent request.
type Request struct {
	Scope string // namespace of the key: operator token ID, method and route
	Key   string // value of the Idempotency-Key header
	Hash  string // hash of everything that must be identical in a retry
}

// Service stores idempotency keys and their responses. It is safe for
// concurrent use.
type Service struct {
	store *store.Store

	mu      sync.Mutex
	running map[Request]bool
}

// New returns a Service backed by st.
func New(st *store.Store) *Service {
	return &Service{store: st, running: map[Request]bool{}}
}

// Begin returns the stored response if r is a retry. Otherwise it returns a
// context in which [store.Store.Mutate] stores the key atomically with the
// request's change; the caller must then call [Service.End].
//
// It returns [api.IdempotencyKeyReused] if the key belongs to a different
// request, [api.IdempotencyKeyInUse] if the original request is still running,
// and [api.Conflict] if that request took effect but its response was never
// stored.
func (s *Service) Begin(ctx context.Context, r Request) (claimed context.Context, stored *Response, err error) {
	if !s.acquire(r) {
		return nil, nil, keyInUseError(r)
	}
	defer func() {
		if claimed == nil {
			s.release(r)
		}
	}()
	stored, err = s.lookup(ctx, r)
	if err != nil || stored != nil {
		return nil, stored, err
	}
	committed := new(bool)
	ctx = context.WithValue(ctx, committedKey{}, committed)
	return store.WithBeginHook(ctx, storeKeyHook(r, committed)), nil, nil
}

// Recheck looks up the key again for a request that failed with cause after
// [Service.Begin] returned ctx. If another server has stored the key in the
// meantime, its change probably caused the failure, so Recheck returns the result
// that Begin would return now. Otherwise it returns cause.
func (s *Service) Recheck(ctx context.Context, r Request, cause error) (stored *Response, err error) {
	if committed, _ := ctx.Value(committedKey{}).(*bool); *committed || !s.store.Bus().MultiServer() {
		return nil, cause
	}
	stored, err = s.lookup(ctx, r)
	if stored == nil && !errors.Is(err, api.IdempotencyKeyInUse) && !errors.Is(err, api.IdempotencyKeyReused) {
		err = cause
	}
	return stored, err
}

// committedKey is the context key of a *bool that is set once the request's own
// transaction has stored its key.
type committedKey struct{}

// End marks r as finished and stores resp, even if ctx has been canceled. resp
// is nil if the request failed.
func (s *Service) End(ctx context.Context, r Request, resp *Response) error {
	defer s.release(r)
	if early, ok := ctx.Value(earlyResponseKey{}).(*earlyResponse); resp == nil || ok && early.stored == *resp {
		return nil
	}
	return s.store.Update(store.WithoutHooks(context.WithoutCancel(ctx)), func(tx *store.Tx) error {
		return updateResponse(tx, r, *resp)
	})
}

func updateResponse(tx *store.Tx, r Request, resp Response) error {
	_, err := tx.Exec(`
		UPDATE idempotency_keys SET status = $3, response = $4 WHERE scope = $1 AND idempotency_key = $2`,
		r.Scope, r.Key, resp.Status, resp.Body)
	if err != nil {
		return fmt.Errorf("store response: %w", err)
	}
	return nil
}

type earlyResponseKey struct{}

// earlyResponse tracks the response that [StoreResponse] stores in a request's
// transaction, before the handler returns.
type earlyResponse struct {
	request Request
	encode  func(res any) (*Response, error)
	stored  Response // zero until it is committed
}

// WithEncoder returns a context in which [StoreResponse] stores the response to r,
// using encode to convert the handler's result. Pass it to [Service.End] too.
func WithEncoder(ctx context.Context, r Request, encode func(res any) (*Response, error)) context.Context {
	return context.WithValue(ctx, earlyResponseKey{}, &earlyResponse{request: r, encode: encode})
}

// Mutate is [store.Store.Mutate] for a handler whose result is *res once fn has
// returned. It calls [StoreResponse] at the end of the transaction.
func Mutate[Res any](ctx context.Context, st *store.Store, res *Res, fn func(*store.Tx) error) error {
	return st.Mutate(ctx, func(tx *store.Tx) error {
		if err := fn(tx); err != nil {
			return err
		}
		return StoreResponse(tx, *res)
	})
}

// HasKey reports whether tx belongs to a request with an idempotency key. Use it to
// avoid building a response that [StoreResponse] would discard.
func HasKey(tx *store.Tx) bool { return tx.CallerContext().Value(earlyResponseKey{}) != nil }

// StoreResponse stores a handler's result in its [store.Store.Mutate] transaction, so
// that a crash cannot lose it. It does nothing if the request has no idempotency key.
//
// A handler that waits after its transaction stores the result that it would return
// if the wait timed out immediately. Retries receive that result until [Service.End]
// replaces it with the final result.
func StoreResponse(tx *store.Tx, res any) error {
	early, ok := tx.CallerContext().Value(earlyResponseKey{}).(*earlyResponse)
	if !ok {
		return nil
	}
	resp, err := early.encode(res)
	if err != nil {
		return err
	}
	tx.AfterCommit(func() { early.stored = *resp })
	return updateResponse(tx, early.request, *resp)
}

func (s *Service) acquire(r Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := Request{Scope: r.Scope, Key: r.Key}
	if s.running[key] {
		return false
	}
	s.running[key] = true
	return true
}

func (s *Service) release(r Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, Request{Scope: r.Scope, Key: r.Key})
}

func (s *Service) lookup(ctx context.Context, r Request) (stored *Response, err error) {
	var hash string
	var resp Response
	var createdAt int64
	err = s.store.QueryRow(ctx, `
		SELECT request_hash, status, response, created_at FROM idempotency_keys
		WHERE scope = $1 AND idempotency_key = $2`,
		r.Scope, r.Key).Scan(&hash, &resp.Status, &resp.Body, &createdAt)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("look up idempotency key: %w", err)
	case hash != r.Hash:
		return nil, api.Errorf(api.IdempotencyKeyReused,
			"Idempotency-Key %q was used for a different request; use a new key", r.Key)
	case resp.Status == 0 && s.store.Bus().MultiServer() && s.store.Now().Sub(time.UnixMilli(createdAt)) < pendingTTL:
		return nil, keyInUseError(r)
	case resp.Status == 0:
		return nil, api.Errorf(api.Conflict, "the original request with Idempotency-Key %q took effect, "+
			"but its response was lost; check the current state of the resource", r.Key)
	}
	return &resp, nil
}

// storeKeyHook returns the hook that stores the key.
func storeKeyHook(r Request, committed *bool) func(*store.Tx) error {
	return func(tx *store.Tx) error {
		inserted, err := tx.ExecAffected(`
			INSERT INTO idempotency_keys (scope, idempotency_key, request_hash, created_at)
			VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
			r.Scope, r.Key, r.Hash, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("store idempotency key: %w", err)
		}
		if !inserted { // another process claimed it first
			return keyInUseError(r)
		}
		tx.AfterCommit(func() { *committed = true })
		return nil
	}
}

func keyInUseError(r Request) error {
	return api.Errorf(api.IdempotencyKeyInUse, "a request with Idempotency-Key %q is still in progress; try again", r.Key)
}

// Sweep deletes keys older than 24 hours.
func (s *Service) Sweep(ctx context.Context) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE FROM idempotency_keys WHERE created_at < $1`, tx.Now.Add(-keyTTL).UnixMilli())
		return err
	})
}
