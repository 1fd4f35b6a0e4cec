package enroll

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// rotationJitter is the maximum random delay before renewing after a CA rotation.
const rotationJitter = 30 * time.Second

// Renewer renews the node's certificate and adopts new CAs. See PROTOCOL.md,
// "Certificate renewal" and "CA rotation".
//
// It has no timer, because a long timer does not advance while the machine is
// suspended. The heartbeat loop calls it instead. Only ObserveCursor may be
// called from other goroutines.
type Renewer struct {
	node   *state.Node
	client *serverclient.Client
	runner *loop.Runner
	jitter *retry.Jitter
	log    *slog.Logger

	failures int // consecutive failed renewals
	retryAt  time.Time

	mu       sync.Mutex
	cursor   int64     // latest version of the server's CAs and keys
	rotateAt time.Time // when to switch to that version; zero if up to date
}

// NewRenewer returns a Renewer that installs new certificates in node and client.
func NewRenewer(
	node *state.Node, client *serverclient.Client, runner *loop.Runner, jitter *retry.Jitter, log *slog.Logger,
) *Renewer {
	return &Renewer{node: node, client: client, runner: runner, jitter: jitter, log: log}
}

// ObserveCursor schedules an early renewal if the trust generation (the version
// number of the server's CAs and keys, given by cursor) has changed. It does so
// once per change, so that the agent does not keep fetching a list of CAs and keys
// that it has rejected.
func (r *Renewer) ObserveCursor(cursor int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cursor == r.cursor {
		return
	}
	justStarted := r.cursor == 0
	r.cursor = cursor
	switch {
	case r.node.Identity().HasCurrentTrust(cursor):
	case justStarted:
		r.rotateAt = time.Now()
	default:
		r.rotateAt = time.Now().Add(r.jitter.UpTo(rotationJitter))
	}
}

// RenewIfDue renews the certificate if half its lifetime has passed or the CA was
// rotated. A failure is logged and retried, with backoff, by a later call.
func (r *Renewer) RenewIfDue(ctx context.Context) {
	if !r.due() || time.Now().Before(r.retryAt) {
		return
	}
	err := r.Renew(ctx)
	if err == nil || ctx.Err() != nil {
		r.failures = 0
		return
	}
	r.failures++
	delay := r.jitter.Backoff(err, r.failures)
	r.retryAt = time.Now().Add(delay)
	if r.failures == 1 || r.failures%10 == 0 {
		r.log.Warn("certificate renewal failed; retrying",
			"failures", r.failures, "retry_in", delay.Round(time.Second).String(),
			"valid_until", r.node.Identity().ValidUntil(), "err", err)
	}
}

func (r *Renewer) due() bool {
	if !r.client.Now().Before(r.node.Identity().RenewAt(api.CertificateBackdate)) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.rotateAt.IsZero() && !time.Now().Before(r.rotateAt)
}

// Renew obtains a certificate for a new key from the newest trusted CA. The CAs,
// key and certificate are saved together atomically.
func (r *Renewer) Renew(ctx context.Context) error {
	id, err := r.fetchTrust(ctx)
	if err != nil {
		return err
	}
	key, err := state.NewKey()
	if err != nil {
		return err
	}
	csr, err := key.CSR()
	if err != nil {
		return err
	}
	req := api.RenewRequest{CSR: csr, EncryptionKey: key.EncryptionKey(), CASHA256: string(id.Pins()[0])}
	res, err := serverclient.Call(ctx, r.client, api.Renew, req, 0)
	if err != nil {
		return err
	}
	if id, err = id.WithCertificate(key, res.Certificate); err != nil {
		return err
	}
	if err := r.node.ReplaceIdentity(id); err != nil {
		return err
	}
	r.mu.Lock()
	r.rotateAt = time.Time{}
	r.mu.Unlock()
	r.client.SetCertificate(new(id.TLS()), id.Pins()...)
	r.runner.RetrySoon() // other loops may have failed because of the old certificate
	r.log.Info("certificate renewed", "valid_until", id.ValidUntil(), "trust_generation", id.TrustGeneration)
	return nil
}

// fetchTrust returns the identity updated with the server's trust document (its
// signed list of CAs and keys), or unchanged if the document is outdated or
// fails verification.
func (r *Renewer) fetchTrust(ctx context.Context) (*state.Identity, error) {
	id := r.node.Identity()
	envelope, err := serverclient.Call(ctx, r.client, api.GetTrust, api.TrustRequest{}, 0)
	if err != nil {
		return nil, err
	}
	next, err := id.WithTrust(envelope)
	if err != nil {
		r.log.Error("trust document rejected; keeping the current CAs", "err", err)
		return id, nil
	}
	return next, nil
}
