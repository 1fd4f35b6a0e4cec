package rest

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
)

// serveIdempotent serves a request that has an Idempotency-Key.
func (b *binding[Req, Res]) serveOnce(w http.ResponseWriter, q *http.Request, name string, req Req, body []byte) {
	if len(name) > 255 || !isStorable(name) {
		WriteError(w, q, api.Errorf(api.Invalid, "%s must be valid UTF-8 and at most 255 bytes", api.HeaderIdempotencyKey))
		return
	}
	// Use an HMAC keyed with the operator token, which the database does not
	// store. A plain hash would let an attacker brute-force a short secret in
	// the body.
	hash := hmac.New(sha256.New, []byte(q.Header.Get("Authorization")))
	fmt.Fprintf(hash, "%s %s\n%s", q.Method, q.URL.RequestURI(), body)
	named := idempotency.Request{
		Scope: b.router.caller(q) + " " + b.endpoint.Method + " " + b.endpoint.Path, Key: name, Hash: hex.EncodeToString(hash.Sum(nil)),
	}
	ctx, first, err := b.router.keeper.Begin(q.Context(), named)
	switch {
	case err != nil:
		WriteError(w, q, err)
	case first != nil:
		b.replay(w, q, *first)
	default:
		b.first(ctx, w, q, named, req)
	}
}

// executeAndStore calls the handler and stores its response for replay.
func (b *binding[Req, Res]) first(ctx context.Context, w http.ResponseWriter, q *http.Request, named idempotency.Request, req Req) {
	var kept *idempotency.Response
	ended := false
	end := func() {
		if ended {
			return
		}
		ended = true
		if err := b.router.keeper.End(ctx, named, kept); err != nil {
			slog.ErrorContext(ctx, "failed to store response; retries with this idempotency key will fail", "key", named.Key, "err", err)
		}
	}
	defer end() // a panic must not leave the key in use
	res, err := b.do(ctx, req)
	status := statusOf(cmp.Or(b.endpoint.Status, http.StatusOK), res)
	if err == nil {
		kept, err = keepable(status, res)
	}
	end() // before responding, because the client may retry immediately
	if err != nil {
		WriteError(w, q, err)
		return
	}
	WriteResponse(w, q, status, res)
}

// storableResponse encodes res with any secret removed.
func keepable(status int, res any) (*idempotency.Response, error) {
	if s, ok := res.(interface{ WithoutSecret() any }); ok {
		res = s.WithoutSecret()
	}
	text, err := json.Marshal(res)
	if err != nil {
		return nil, fmt.Errorf("encode response: %w", err)
	}
	return &idempotency.Response{Status: status, Body: string(text)}, nil
}

// replay sends a stored response. If the original contained a secret, it issues
// a new one.
func (b *binding[Req, Res]) replay(w http.ResponseWriter, q *http.Request, first idempotency.Response) {
	var res Res
	err := json.Unmarshal([]byte(first.Body), &res)
	if err == nil && b.again != nil {
		res, err = b.again(q.Context(), res)
	}
	if err != nil {
		WriteError(w, q, err)
		return
	}
	describe(w, q, first.Status, res)
	w.Header().Set(api.HeaderReplayed, "true")
	write(w, first.Status, "application/json", res)
}
