// Package auth says who is calling: a node by its certificate, an operator by
// a token.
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

// Verifier judges client certificates. TLS only asks for them: a handshake
// that fails cannot say why, and a live connection outlives its certificate.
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

// Caller is the agent that calls.
type Caller struct {
	Node             string
	AwaitingApproval bool      // an operator's approval
	Signed           bool      // the request is signed, or its join sealed: a proxy opens TLS on the way
	ExpiresAt        time.Time // the end of the certificate, which a stream must not outlive
	CA               seal.Pin  // of the certificate
	Key              string    // seal.KeyHash of the one that it calls with
	Protocol         int
	Version          string
	Session          api.AgentSession // the zero one when none was stated
	ActiveSession    string           // the process that holds the node, as Instance is written
	Address          string           // from which it calls, as seen from here; for people
}

// Identify judges the certificate that the connection has shown. grace is how long
// after its end it is still taken, which only renew allows; renew also takes
// one that begins later, since our clock was set back. Time comes last, so that an
// expired certificate is told from one of another cluster.
func (v *Verifier) Identify(ctx context.Context, state *tls.ConnectionState, grace time.Duration) (c Caller, err error) {
	if state == nil || len(state.PeerCertificates) == 0 {
		return c, api.Errorf(api.CertificateMissing, "this call needs the node's client certificate")
	}
	leaf := state.PeerCertificates[0]
	proven, err := prove(ctx, leaf, v.cas.CAs())
	if err != nil {
		return c, err
	}
	now := v.clock()
	if now.Before(leaf.NotBefore) && grace == 0 {
		return c, api.Errorf(api.ClockSkew, "the certificate is valid from %s, and here it is %s: the clock was set back; renew it", leaf.NotBefore, now.UTC())
	}
	if err := CheckExpiry(leaf.NotAfter, now, grace); err != nil {
		return c, err
	}
	return proven, nil
}

// proof is that a certificate is of one of some CAs.
type proof struct {
	leaf   *x509.Certificate
	cas    []*x509.Certificate
	caller Caller
}

type proofKey struct{}

// WithCertificateCache is for the context of a connection: what its certificate has proven holds
// until the CAs are others. To look at the signature for each request would be a
// third of what a heartbeat costs.
func WithCertificateCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, proofKey{}, new(atomic.Pointer[proof]))
}

func prove(ctx context.Context, leaf *x509.Certificate, cas []*x509.Certificate) (c Caller, err error) {
	kept, remembers := ctx.Value(proofKey{}).(*atomic.Pointer[proof])
	if remembers {
		if p := kept.Load(); p != nil && p.leaf == leaf && slices.Equal(p.cas, cas) {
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
	key, ours := leaf.PublicKey.(ed25519.PublicKey) // as all that the CA signs for nodes
	if err != nil || !ours {
		return c, api.Errorf(api.CertificateInvalid, "the client certificate is of no CA that this cluster has, or no longer has; a machine that was a node here joins again with a new token, and --rejoin").WithCause(err)
	}
	chain := chains[0]
	c = Caller{Node: leaf.Subject.CommonName, ExpiresAt: leaf.NotAfter, CA: seal.PinOf(chain[len(chain)-1]), Key: seal.KeyHash(key)}
	if remembers {
		kept.Store(&proof{leaf, slices.Clone(cas), c})
	}
	return c, nil
}

// CheckExpiry judges the end of a certificate, which is also that of its key.
func CheckExpiry(end, now time.Time, grace time.Duration) error {
	switch {
	case now.Before(end.Add(grace)):
		return nil
	case grace > 0:
		return api.Errorf(api.CertificateExpired, "the certificate expired at %s, too long ago to renew it; join again with a new token, and --rejoin", end)
	}
	return api.Errorf(api.CertificateExpired, "the certificate expired at %s; renew it", end)
}

type key struct{}

// WithCaller returns the context of a call by c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, key{}, c)
}

// CallerFrom returns who is calling; the zero Caller where nobody was identified.
func CallerFrom(ctx context.Context) Caller {
	c, _ := ctx.Value(key{}).(Caller)
	return c
}
