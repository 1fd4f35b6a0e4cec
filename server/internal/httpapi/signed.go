package httpapi

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// This file implements signed mode. Client certificates cannot pass through a
// proxy that intercepts TLS, so a node behind one signs its requests, encrypts
// its join request, and trusts only signed responses. See PROTOCOL.md,
// "Signed mode".

// signatureResult is the outcome of verifying a request's signature.
type signatureResult struct {
	caller auth.Caller
	err    error
}

type signatureResultContextKey struct{}

// signedMode verifies a signed request, stores the result for authenticateNode,
// and signs the response.
//
// It signs only if the request's signature is authentic. Otherwise an
// intermediary could send a modified copy of a request and present the signed
// error as the response to the original.
func (s *Server) signedMode(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header.Values(api.HeaderSignature)) == 0 {
			next.ServeHTTP(w, r)
			return
		}
		s.verifyAndServe(w, r, next)
	})
}

func (s *Server) verifyAndServe(w http.ResponseWriter, r *http.Request, next http.Handler) {
	caller, authentic, err := s.verifySignature(r)
	r = r.WithContext(context.WithValue(r.Context(), signatureResultContextKey{}, signatureResult{caller, err}))
	if !authentic {
		next.ServeHTTP(w, r)
		return
	}
	s.serveSigned(w, r, next)
}

// verifySignature identifies the node that signed r. A signature that is
// expired or replayed is authentic but still returns an error.
func (s *Server) verifySignature(r *http.Request) (caller auth.Caller, authentic bool, err error) {
	now := s.cfg.Clock()
	request, err := seal.VerifyRequest(r, now, func(hash string) (key ed25519.PublicKey, err error) {
		caller, key, err = s.svc.Nodes.LookupSigningKey(r.Context(), hash)
		return key, err
	})
	if err == nil {
		return caller, true, s.svc.ReplayCache.Add(r.Context(), caller.Node, request, now)
	}
	return caller, errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew), err
}

// authenticateNode identifies the caller by the request's signature or, if it
// has none, by the client certificate. In both cases the node's certificate is
// accepted for up to grace after it expires.
func (s *Server) authenticateNode(r *http.Request, grace time.Duration) (auth.Caller, error) {
	sig, signed := r.Context().Value(signatureResultContextKey{}).(signatureResult)
	switch {
	case !signed:
		return s.svc.Verifier.Identify(r.Context(), r.TLS, grace)
	case sig.err != nil:
		return auth.Caller{}, sig.err
	}
	isIssuer := func(ca *x509.Certificate) bool { return seal.PinOf(ca) == sig.caller.CA }
	if !slices.ContainsFunc(s.authority.CAs(), isIssuer) {
		return auth.Caller{}, api.Errorf(api.CertificateInvalid, "the node certificate was issued by a retired CA; "+
			"join again with a new token and, on a machine, --rejoin")
	}
	return sig.caller, auth.CheckExpiry(sig.caller.ExpiresAt, s.cfg.Clock(), grace)
}

// decryptJoin decodes an encrypted join request and signs the response to it. Plain
// join requests pass through unchanged.
func (s *Server) decryptJoin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header.Values(api.HeaderDigest)) == 0 {
			next.ServeHTTP(w, r)
			return
		}
		err := seal.VerifyBody(r)
		var body []byte
		if err == nil {
			body, err = io.ReadAll(r.Body)
		}
		if err != nil {
			rest.WriteError(w, r, err)
			return
		}
		var join api.JoinRequest
		if rest.DecodeAgentJSON(body, &join) != nil || len(join.Sealed) == 0 {
			r.Body = io.NopCloser(bytes.NewReader(body))
			next.ServeHTTP(w, r)
			return
		}
		if body, err = s.authority.OpenJoin(join.SealingKeyID, join.Sealed); err != nil {
			rest.WriteError(w, r, err)
			return
		}
		caller := auth.CallerFrom(r.Context())
		caller.Signed = true
		r = r.WithContext(auth.WithCaller(r.Context(), caller))
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.Header.Del("Content-Encoding") // unauthenticated, and describes only the outer body
		s.serveSigned(w, r, next)
	})
}

// serveSigned calls next and signs its response.
func (s *Server) serveSigned(w http.ResponseWriter, r *http.Request, next http.Handler) {
	b := &bufferedResponse{ResponseWriter: w}
	next.ServeHTTP(b, r)
	if b.passthrough || b.status == 0 {
		return
	}
	if err := s.authority.Signer().SignResponse(w.Header(), r, b.status, b.body.Bytes(), s.cfg.Clock()); err != nil {
		s.cfg.Log.ErrorContext(r.Context(), "failed to sign response", "path", r.URL.Path, "err", err)
	}
	w.WriteHeader(b.status)
	w.Write(b.body.Bytes()) // fails only if the client disconnected
}

// bufferedResponse buffers a response so that it can be signed. Event streams
// and files pass through unsigned: events are only hints, and the agent checks
// a file against the digest in a signed command.
type bufferedResponse struct {
	http.ResponseWriter
	status      int
	body        bytes.Buffer
	passthrough bool
}

func (b *bufferedResponse) WriteHeader(status int) {
	if b.status != 0 {
		return
	}
	b.status = status
	mediaType, _, _ := mime.ParseMediaType(b.Header().Get("Content-Type")) // a missing or invalid type is buffered
	streamed := mediaType == "text/event-stream" || mediaType == "application/octet-stream"
	b.passthrough = status < 300 && streamed
	if b.passthrough {
		b.ResponseWriter.WriteHeader(status)
	}
}

func (b *bufferedResponse) Write(p []byte) (int, error) {
	b.WriteHeader(http.StatusOK)
	if b.passthrough {
		return b.ResponseWriter.Write(p)
	}
	return b.body.Write(p)
}

// FlushError flushes only if the response is not being buffered.
func (b *bufferedResponse) FlushError() error {
	if !b.passthrough {
		return nil
	}
	return http.NewResponseController(b.ResponseWriter).Flush()
}

// Unwrap lets [http.ResponseController] set deadlines.
func (b *bufferedResponse) Unwrap() http.ResponseWriter { return b.ResponseWriter }
