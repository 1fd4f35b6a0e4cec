package serverclient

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
func (c *Client) fetchServerTime(ctx context.Context) error {
	probe, err := c.Probe(ctx)
	if err != nil {
		return fmt.Errorf("fetch server time: %w", err)
	}
	if probe.ServerTime.IsZero() {
		return errors.New("fetch server time: response could not be authenticated")
	}
	c.SyncClock(probe.ServerTime, probe.SentAt)
	return nil
}

// SyncClock updates the clock offset from the server time in an authenticated
// response. sent is the local time at which the request was sent. It returns
// how far the local clock is behind the server's.
func (c *Client) SyncClock(server, sent time.Time) time.Duration {
	now := c.cfg.Clock()
	middle := sent.Add(now.Sub(sent) / 2)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offset, c.offsetKnown = server.Sub(middle), true
	return c.offset
}

// SkewSeconds returns the number of seconds that the local clock is ahead of the
// server's, or nil if that is not yet known.
func (c *Client) SkewSeconds() *int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.offsetKnown {
		return nil
	}
	return new(int64((-c.offset).Round(time.Second) / time.Second))
}

// Now returns the best estimate of the server's time. The result has no
// monotonic reading, so it reflects suspends and clock adjustments.
func (c *Client) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.Clock().Add(c.offset).Round(0)
}
