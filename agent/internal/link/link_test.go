package link

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Dials are limited only during the first minute of an outage. Suppressing a
// later one could delay recovery.
func TestDialLimitDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errRefused := errors.New("connection refused")
		c := &connTracker{dial: func(context.Context, string, string) (net.Conn, error) { return nil, errRefused }}
		for range 3 {
			for second := range 180 {
				before := c.dials
				_, err := c.Dial(t.Context(), "tcp", "server:443")
				c.recordResult(err)
				dialed := c.dials > before
				if !errors.Is(err, errRefused) || dialed != (second < maxOutageDials || second >= 60) {
					t.Errorf("after %d s: dialed = %v, err = %v", second, dialed, err)
				}
				time.Sleep(time.Second)
			}
			c.recordResult(nil)
		}
	})
}

// A signed response has a timestamp with one-second resolution, taken between
// sending and receiving. An offset consistent with that range is retained.
func TestClampOffset(t *testing.T) {
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	l := &Link{cfg: Config{Clock: func() time.Time { return now }}}
	sent := now.Add(-20 * time.Second) // a long poll
	for _, c := range []struct{ known, signed, want time.Duration }{
		{0, -time.Second, 0},
		{0, time.Hour, time.Hour},
		{time.Hour, time.Hour - 10*time.Second, time.Hour},
		{time.Hour, -time.Hour, -time.Hour + 21*time.Second},
		{300 * time.Millisecond, 0, 300 * time.Millisecond},
	} {
		l.offset = c.known
		l.clampOffset(now.Add(c.signed), sent)
		if l.offset != c.want {
			t.Errorf("offset %v, response signed at %v: new offset = %v, want %v", c.known, c.signed, l.offset, c.want)
		}
	}
}
