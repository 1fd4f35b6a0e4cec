package link

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// untimely finds a server, or a proxy on the way, that only the clock speaks
// against: ours may be wrong.
func untimely(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// askTime learns the server's time where our clock is too wrong to judge its
// certificate. The answer proves itself by the pin and is not older than its
// nonce, whatever the connection is (PROTOCOL.md section 2.3).
func (l *Link) askTime(ctx context.Context) error {
	seen, err := l.Probe(ctx)
	if err != nil {
		return fmt.Errorf("ask for the time: %w", err)
	}
	if seen.ServerTime.IsZero() {
		return errors.New("ask for the time: the answer does not prove itself")
	}
	l.SyncClock(seen.ServerTime, seen.SentAt)
	return nil
}

// SyncClock takes the server's time from an authenticated answer to a request that
// was sent at sent, and returns how far our clock is behind it.
func (l *Link) SyncClock(server, sent time.Time) time.Duration {
	now := l.cfg.Clock()
	middle := sent.Add(now.Sub(sent) / 2)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offset, l.learned = server.Sub(middle), true
	return l.offset
}

// Skew is how many seconds the agent's own clock is ahead of the server's, nil
// before that is known.
func (l *Link) Skew() *int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.learned {
		return nil
	}
	return new(int64((-l.offset).Round(time.Second) / time.Second))
}

// Now is the server's time, as well as it is known here. It has no monotonic
// part: suspends and set clocks count.
func (l *Link) Now() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Clock().Add(l.offset).Round(0)
}
