package link

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// isCertTimeError reports whether the certificate of the server or a proxy was
// rejected as expired or not yet valid, which may mean that the local clock is
// wrong.
func isCertTimeError(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// fetchServerTime gets the server's time when the local clock is too far off
// to validate its certificate. The connection need not be trusted: the CA pin
// authenticates the response and a nonce proves that it is fresh. See
// PROTOCOL.md, "Trust document".
func (l *Link) fetchServerTime(ctx context.Context) error {
	probe, err := l.Probe(ctx)
	if err != nil {
		return fmt.Errorf("fetch server time: %w", err)
	}
	if probe.ServerTime.IsZero() {
		return errors.New("fetch server time: response could not be authenticated")
	}
	l.SyncClock(probe.ServerTime, probe.SentAt)
	return nil
}

// SyncClock updates the clock offset from the server time in an authenticated
// response. sent is the local time at which the request was sent. It returns
// how far the local clock is behind the server's.
func (l *Link) SyncClock(server, sent time.Time) time.Duration {
	now := l.cfg.Clock()
	middle := sent.Add(now.Sub(sent) / 2)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offset, l.offsetKnown = server.Sub(middle), true
	return l.offset
}

// SkewSeconds returns the number of seconds that the local clock is ahead of the
// server's, or nil if that is not yet known.
func (l *Link) SkewSeconds() *int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.offsetKnown {
		return nil
	}
	return new(int64((-l.offset).Round(time.Second) / time.Second))
}

// Now returns the best estimate of the server's time. The result has no
// monotonic reading, so it reflects suspends and clock adjustments.
func (l *Link) Now() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Clock().Add(l.offset).Round(0)
}
