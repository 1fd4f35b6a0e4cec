package server

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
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

// Where a proxy opens TLS no certificate gets through. There a node signs its
// requests, seals its join, and believes only answers that are signed (PROTOCOL.md
// section 3).

// signature is what became of a request's signature.
type signature struct {
	caller auth.Caller
	err    error
}

type signatureKey struct{}

// signed judges requests that are signed, for who to tell, and signs the answers
// to them. A request whose own signature does not verify is anybody's, and so its
// answer is not signed: else somebody on the way could change a copy, and pass
// what is said of that for the answer.
func (s *Server) signed(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header.Values(api.HeaderSignature)) == 0 {
			next.ServeHTTP(w, r)
			return
		}
		caller, verified, err := s.verify(r)
		r = r.WithContext(context.WithValue(r.Context(), signatureKey{}, signature{caller, err}))
		if !verified {
			next.ServeHTTP(w, r)
			return
		}
		s.answerSigned(w, r, next)
	})
}

// verify says whose signature a request has, and whether it is that one's at all:
// it may be too old, or have come before.
func (s *Server) verify(r *http.Request) (caller auth.Caller, verified bool, err error) {
	now := s.cfg.Clock()
	request, err := seal.VerifyRequest(r, now, func(hash string) (key ed25519.PublicKey, err error) {
		caller, key, err = s.svc.Nodes.LookupSigningKey(r.Context(), hash)
		return key, err
	})
	if err == nil {
		return caller, true, s.svc.ReplayCache.Add(caller.Node, request, now)
	}
	return caller, errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew), err
}

// who is the caller: by the signature of the request where it has one, else by the
// certificate of the connection. Either is good for grace after its end.
func (s *Server) who(r *http.Request, grace time.Duration) (auth.Caller, error) {
	by, signed := r.Context().Value(signatureKey{}).(signature)
	switch {
	case !signed:
		return s.svc.Verifier.Identify(r.Context(), r.TLS, grace)
	case by.err != nil:
		return auth.Caller{}, by.err
	}
	if !slices.ContainsFunc(s.authority.CAs(), func(ca *x509.Certificate) bool { return seal.PinOf(ca) == by.caller.CA }) {
		return auth.Caller{}, api.Errorf(api.CertificateInvalid, "the certificate of the key that signed is of no CA that this cluster still has; "+
			"join again with a new token, and --rejoin")
	}
	return by.caller, auth.CheckExpiry(by.caller.ExpiresAt, s.cfg.Clock(), grace)
}

// sealed opens the join of a machine that is behind a proxy which opens TLS, and
// signs what is answered from then on: all that follows from what was sealed.
func (s *Server) sealed(next http.Handler) http.Handler {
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
		if json.Unmarshal(body, &join) != nil || len(join.Sealed) == 0 {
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
		r.Header.Del("Content-Encoding") // it is of what came, and covered by nothing
		s.answerSigned(w, r, next)
	})
}

// answerSigned has next answer, and signs that.
func (s *Server) answerSigned(w http.ResponseWriter, r *http.Request, next http.Handler) {
	a := &heldAnswer{ResponseWriter: w}
	next.ServeHTTP(a, r)
	if a.through || a.status == 0 {
		return
	}
	if err := s.authority.Signer().SignResponse(w.Header(), r, a.status, a.body.Bytes(), s.cfg.Clock()); err != nil {
		s.cfg.Log.ErrorContext(r.Context(), "answer not signed", "path", r.URL.Path, "err", err)
	}
	w.WriteHeader(a.status)
	w.Write(a.body.Bytes()) // a caller that has gone needs no answer
}

// heldAnswer holds an answer back until it is whole. Event streams and files go
// out as they come: an event is a hint, and a file's digest came with a command.
type heldAnswer struct {
	http.ResponseWriter
	status  int
	body    bytes.Buffer
	through bool
}

func (a *heldAnswer) WriteHeader(status int) {
	if a.status != 0 {
		return
	}
	a.status = status
	kind, _, _ := mime.ParseMediaType(a.Header().Get("Content-Type")) // none is none of the two
	if a.through = status < 300 && (kind == "text/event-stream" || kind == "application/octet-stream"); a.through {
		a.ResponseWriter.WriteHeader(status)
	}
}

func (a *heldAnswer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if a.through {
		return a.ResponseWriter.Write(p)
	}
	return a.body.Write(p)
}

// FlushError keeps a flush from sending what is held back.
func (a *heldAnswer) FlushError() error {
	if !a.through {
		return nil
	}
	return http.NewResponseController(a.ResponseWriter).Flush()
}

// Unwrap is for deadlines.
func (a *heldAnswer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
