package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

const (
	// maxOutage is how long a request is retried. It covers a restart of the database
	// or a load balancer's failover.
	maxOutage     = 90 * time.Second
	maxRetryDelay = 2 * time.Second
)

type noRetryKey struct{}

// withoutRetries returns a context in which [invocation.retry] makes one
// attempt. It is for callers that have their own retry loop or for which the
// response is optional.
func withoutRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, noRetryKey{}, true)
}

// isRepeatable reports whether sending req twice has the effect of sending it once.
func isRepeatable[Req, Res any](e api.Endpoint[Req, Res], req Req) bool {
	_, header := e.Encode(req)
	return e.Method == http.MethodGet || e.Describe().ReadOnly || header.Get(api.HeaderIdempotencyKey) != ""
}

// retry calls send, which must be safe to repeat, until it succeeds or fails for a
// reason other than an outage. It returns the last error after maxOutage, or after the
// command's --timeout if that was given and is shorter.
func (inv *invocation) retry(ctx context.Context, send func() error) error {
	err := send()
	if ctx.Value(noRetryKey{}) != nil || ctx.Err() != nil || !isOutage(err, inv.clock.hasResponse()) {
		return err
	}
	inv.infof("%v; retrying", err)
	limit := maxOutage
	if timeout := inv.Duration("timeout"); timeout > 0 && inv.IsSet("timeout") {
		limit = min(limit, timeout)
	}
	expired := time.After(limit)
	for delay := initialRetryDelay; isOutage(err, true); delay = min(2*delay, maxRetryDelay) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-expired:
			return err
		case <-time.After(delay):
		}
		err = send()
	}
	return err
}

// isOutage reports whether err means that a server or its database has failed and
// should recover. A failure to connect counts only if addressWorks is true, because
// a mistyped URL is the more likely cause if the server has never responded.
func isOutage(err error, addressWorks bool) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code == api.Unavailable || e.Code == api.IdempotencyKeyInUse
	}
	if e, ok := errors.AsType[*client.IntermediaryError](err); ok {
		return e.Status >= http.StatusBadGateway && e.Status <= http.StatusGatewayTimeout
	}
	dropped := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	return dropped || addressWorks && err != nil && isTransient(err)
}
