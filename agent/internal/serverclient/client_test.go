package serverclient

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Dials are limited only during the first minute of an outage. Suppressing a
// later dial could delay recovery.
func TestDialLimitDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errRefused := errors.New("connection refused")
		c := &connTracker{dial: func(context.Context, string, string) (net.Conn, error) { return nil, errRefused }}
		for range 3 {
			for second := range 180 {
				before := c.dials
				_, err := c.Dial(context.WithValue(t.Context(), heartbeatKey{}, true), "tcp", "server:443")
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

func TestSomeDialsAreReservedForHeartbeatsDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		c := New(Config{
			Server: "https://server", Clock: time.Now,
			Dial: func(context.Context, string, string) (net.Conn, error) {
				dials.Add(1)
				return nil, errors.New("connection refused")
			},
		}, nil)
		defer c.Close()
		for range 20 {
			_, _ = Call(t.Context(), c, api.PostDatabaseReport, api.DatabaseReport{}, 0)
		}
		others := dials.Load()
		for range 20 {
			_, _ = Call(t.Context(), c, api.Heartbeat, api.HeartbeatRequest{}, 0)
		}
		if heartbeats := dials.Load() - others; others != 6 || heartbeats != 4 {
			t.Errorf("dials = %d for other requests and %d for heartbeats, want 6 and 4", others, heartbeats)
		}
	})
}

// The server timestamps a signed response, to the second, while the request is
// in flight. This bounds the offset between the server's and the agent's clocks.
// The estimated offset changes only if it is outside those bounds.
func TestClampOffset(t *testing.T) {
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	c := &Client{cfg: Config{Clock: func() time.Time { return now }}}
	sent := now.Add(-20 * time.Second) // a long poll
	for _, tt := range []struct{ before, server, want time.Duration }{
		{0, -time.Second, 0},
		{0, time.Hour, time.Hour},
		{time.Hour, time.Hour - 10*time.Second, time.Hour},
		{time.Hour, -time.Hour, -time.Hour + 21*time.Second},
		{300 * time.Millisecond, 0, 300 * time.Millisecond},
	} {
		c.offset = tt.before
		c.clampOffset(now.Add(tt.server), sent)
		if c.offset != tt.want {
			t.Errorf("offset %v, response signed at %v: new offset = %v, want %v",
				tt.before, tt.server, c.offset, tt.want)
		}
	}
}
