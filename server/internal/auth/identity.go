// Package auth authenticates nodes by client certificate and operators by
// bearer token, and rejects replays of signed requests.
package auth

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Verifier verifies client certificates on each request. The TLS layer requests
// them but does not verify them, because a failed handshake cannot tell the client
// what is wrong, and because a connection can outlive its certificate.
type Verifier struct {
	cas   CASource
	clock func() time.Time
}

// CASource provides the CAs whose certificates are currently trusted.
type CASource interface {
	CAs() []*x509.Certificate
}

// NewVerifier returns a Verifier that accepts certificates issued by cas.
func NewVerifier(cas CASource, clock func() time.Time) *Verifier {
	return &Verifier{cas: cas, clock: clock}
}

// Caller describes the agent that sent a request.
type Caller struct {
	Node             string           // node ID
	Kind             api.NodeKind     // machine or Kubernetes cluster
	AwaitingApproval bool             // no operator has approved the node yet
	Signed           bool             // the request used a request signature instead of mutual TLS
	ExpiresAt        time.Time        // certificate expiry; streams must close by then
	CA               seal.Pin         // issuer of the certificate
	Key              string           // seal.KeyHash of the identity key
	Protocol         int              // protocol version
	Version          string           // agent version
	Session          api.AgentSession // zero if the request had no session header
	ActiveSession    string           // the node's active agent session, in text form
	Address          string           // client IP address; not for authorization
}

// Identify verifies the connection's client certificate and returns its node.
//
// A positive grace, used only for renewal, accepts a certificate for that long
// after it expires. It also accepts one that is not yet valid, in case the
// server's clock moved backward.
//
// Identify returns [api.CertificateMissing], [api.CertificateInvalid],
// [api.ClockSkew] or [api.CertificateExpired]. It checks the validity period
// last, so that another fleet's certificate is never reported as expired.
func (v *Verifier) Identify(
	ctx context.Context, state *tls.ConnectionState, grace time.Duration,
) (c Caller, err error) {
	if state == nil || len(state.PeerCertificates) == 0 {
		return c, api.Errorf(api.CertificateMissing, "this request requires the node's client certificate")
	}
	leaf := state.PeerCertificates[0]
	caller, err := verifyChain(ctx, leaf, v.cas.CAs())
	if err != nil {
		return c, err
	}
	now := v.clock()
	if now.Before(leaf.NotBefore) && grace == 0 {
		return c, api.Errorf(api.ClockSkew,
			"the certificate is not valid until %s and the server time is %s: the clock moved backward; renew it",
			leaf.NotBefore, now.UTC())
	}
	if err := CheckExpiry(leaf.NotAfter, now, grace); err != nil {
		return c, err
	}
	return caller, nil
}

// verifiedCert records that leaf was verified against cas.
type verifiedCert struct {
	leaf   *x509.Certificate
	cas    []*x509.Certificate
	caller Caller
}

type certCacheKey struct{}

// WithCertificateCache returns a connection context that caches the result of
// verifying the client certificate until the trusted CAs change. Verifying it
// on every request would account for a third of a heartbeat's cost.
func WithCertificateCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, certCacheKey{}, new(atomic.Pointer[verifiedCert]))
}

func verifyChain(ctx context.Context, leaf *x509.Certificate, cas []*x509.Certificate) (c Caller, err error) {
	cache, hasCache := ctx.Value(certCacheKey{}).(*atomic.Pointer[verifiedCert])
	if hasCache {
		if p := cache.Load(); p != nil && p.leaf == leaf && slices.Equal(p.cas, cas) {
			return p.caller, nil
		}
	}
	roots := x509.NewCertPool()
	for _, ca := range cas {
		roots.AddCert(ca)
	}
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots:       roots,
		CurrentTime: leaf.NotBefore,
		KeyUsages:   []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	key, isEd25519 := leaf.PublicKey.(ed25519.PublicKey) // all node keys are Ed25519
	if err != nil || !isEd25519 {
		return c, api.Errorf(api.CertificateInvalid,
			"the client certificate was not issued by a current CA of this fleet; "+
				"join again with a new token and, on a machine, --rejoin").WithCause(err)
	}
	chain := chains[0]
	c = Caller{
		Node:      leaf.Subject.CommonName,
		ExpiresAt: leaf.NotAfter,
		CA:        seal.PinOf(chain[len(chain)-1]),
		Key:       seal.KeyHash(key),
	}
	if hasCache {
		cache.Store(&verifiedCert{leaf, slices.Clone(cas), c})
	}
	return c, nil
}

// CheckExpiry returns [api.CertificateExpired] unless now is before expiresAt plus
// grace. This also applies to nodes that sign their requests instead of using
// mutual TLS: the signing key expires with the certificate.
func CheckExpiry(expiresAt, now time.Time, grace time.Duration) error {
	switch {
	case now.Before(expiresAt.Add(grace)):
		return nil
	case grace > 0:
		return api.Errorf(api.CertificateExpired,
			"the certificate expired at %s, too long ago to renew it; "+
				"join again with a new token and, on a machine, --rejoin", expiresAt)
	}
	return api.Errorf(api.CertificateExpired, "the certificate expired at %s; renew it", expiresAt)
}

type callerKey struct{}

// WithCaller returns a copy of ctx that carries c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerFrom returns the agent stored in ctx, or the zero Caller.
func CallerFrom(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
