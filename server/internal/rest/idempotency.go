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
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
)

// serveIdempotent serves a request that has an Idempotency-Key.
func (b *binding[Req, Res]) serveIdempotent(w http.ResponseWriter, r *http.Request, key string, req Req, body []byte) {
	if len(key) > 255 || !isStorable(key) {
		WriteError(w, r, api.Errorf(api.Invalid, "%s must be valid UTF-8 and at most 255 bytes", api.HeaderIdempotencyKey))
		return
	}
	// Use an HMAC keyed with the operator token, which the database does not
	// store. A plain hash would let an attacker brute-force a short secret in
	// the body.
	hash := hmac.New(sha256.New, []byte(r.Header.Get("Authorization")))
	fmt.Fprintf(hash, "%s %s\n%s", r.Method, r.URL.RequestURI(), body)
	request := idempotency.Request{
		Scope: b.router.callerID(r) + " " + b.endpoint.Method + " " + b.endpoint.Path,
		Key:   key,
		Hash:  hex.EncodeToString(hash.Sum(nil)),
	}
	ctx, stored, err := b.router.idempotency.Begin(r.Context(), request)
	switch {
	case err != nil:
		WriteError(w, r, err)
	case stored != nil:
		b.replay(w, r, *stored)
	default:
		b.executeAndStore(ctx, w, r, request, req)
	}
}

// executeAndStore calls the handler and stores its response for replay.
func (b *binding[Req, Res]) executeAndStore(
	ctx context.Context, w http.ResponseWriter, r *http.Request, request idempotency.Request, req Req,
) {
	status := func(res any) int { return statusOf(cmp.Or(b.endpoint.Status, http.StatusOK), res) }
	encode := func(res any) (*idempotency.Response, error) {
		if _, ok := res.(Res); !ok {
			return nil, fmt.Errorf("%s does not respond with %T", b.endpoint.Path, res)
		}
		return storableResponse(status(res), res)
	}
	ctx = idempotency.WithEncoder(ctx, request, encode)
	var stored *idempotency.Response
	ended := false
	end := func() {
		if ended {
			return
		}
		ended = true
		if err := b.router.idempotency.End(ctx, request, stored); err != nil {
			slog.ErrorContext(ctx, "failed to store the final response for an idempotency key",
				"key", request.Key, "err", err)
		}
	}
	defer end() // a panic must not leave the key in use
	res, err := b.handler(ctx, req)
	if err == nil {
		stored, err = encode(res)
	}
	end() // before responding, because the client may retry immediately
	if err != nil {
		var original *idempotency.Response
		if original, err = b.router.idempotency.Recheck(ctx, request, err); original != nil {
			b.replay(w, r, *original)
			return
		}
	}
	admission.ReleaseSlot(ctx)
	if err != nil {
		WriteError(w, r, err)
		return
	}
	WriteResponse(w, r, status(res), res)
}

// storableResponse encodes res with any secret removed.
func storableResponse(status int, res any) (*idempotency.Response, error) {
	if s, ok := res.(interface{ WithoutSecret() any }); ok {
		res = s.WithoutSecret()
	}
	data, err := json.Marshal(res)
	if err != nil {
		return nil, fmt.Errorf("encode response: %w", err)
	}
	return &idempotency.Response{Status: status, Body: string(data)}, nil
}

// replay sends a stored response. Secrets are not stored, so if the original response
// contained one, replay issues a new secret.
func (b *binding[Req, Res]) replay(w http.ResponseWriter, r *http.Request, stored idempotency.Response) {
	var res Res
	err := json.Unmarshal([]byte(stored.Body), &res)
	if err == nil && b.reissue != nil {
		res, err = b.reissue(r.Context(), res)
	}
	admission.ReleaseSlot(r.Context())
	if err != nil {
		WriteError(w, r, err)
		return
	}
	setResponseHeaders(w, r, stored.Status, res)
	w.Header().Set(api.HeaderReplayed, "true")
	writeJSON(w, stored.Status, "application/json", res)
}
