package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// Pauses grow to half a minute and no further, and no two agents have the same.
func TestBackoff(t *testing.T) {
	for failures, most := range map[int]time.Duration{
		1: 2 * time.Second, 2: 4 * time.Second, 3: 8 * time.Second, 4: 16 * time.Second, 5: 30 * time.Second, 100: 30 * time.Second, 1 << 40: 30 * time.Second,
	} {
		least, longest, sum := time.Hour, time.Duration(0), time.Duration(0)
		const tries = 2000
		for range tries {
			pause := Backoff(failures)
			least, longest, sum = min(least, pause), max(longest, pause), sum+pause
		}
		if least < time.Second || longest >= most {
			t.Errorf("after %d failures: %v to %v, want 1s to below %v", failures, least, longest, most)
		}
		// Spread evenly: the mean is in the middle, and both ends are reached.
		middle, width := (most+time.Second)/2, most-time.Second
		if (sum/tries-middle).Abs() > width/20 || least > time.Second+width/50 || longest < most-width/50 {
			t.Errorf("after %d failures: %v to %v, mean %v: not spread evenly", failures, least, longest, sum/tries)
		}
	}
}

// What the error asks for comes first; jitter is on top of it.
func TestPause(t *testing.T) {
	unavailable := func(after time.Duration) error {
		e := api.Errorf(api.Unavailable, "later")
		e.RetryAfter = after
		return fmt.Errorf("beat: %w", e)
	}
	for name, c := range map[string]struct {
		err         error
		least, most time.Duration
	}{
		"network":               {context.DeadlineExceeded, time.Second, 2 * time.Second},
		"weather":               {&client.IntermediaryError{Status: 502}, time.Second, 2 * time.Second},
		"weather that says":     {&client.IntermediaryError{Status: 503, RetryAfter: 2 * time.Minute}, 2 * time.Minute, 2*time.Minute + 2*time.Second},
		"weather for a day":     {&client.IntermediaryError{Status: 503, RetryAfter: 24 * time.Hour}, 5 * time.Minute, 5*time.Minute + 2*time.Second},
		"unavailable":           {unavailable(0), time.Second, 2 * time.Second},
		"unavailable that says": {unavailable(time.Minute), time.Minute, time.Minute + 2*time.Second},
		"to be upgraded":        {api.Errorf(api.UpgradeRequired, "no"), 5 * time.Minute, 5 * time.Minute},
		"not known":             {errors.Join(api.Errorf(api.NodeUnknown, "no")), 5 * time.Minute, 5 * time.Minute},
	} {
		for range 200 {
			if pause := Pause(c.err, 1); pause < c.least || pause > c.most {
				t.Errorf("%s: %v, want %v to %v", name, pause, c.least, c.most)
			}
		}
	}
}

// In the first minute without an answer few connections are tried. Later none is held
// back: it may be the one that finds the server again.
func TestFirstMinuteOfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away := errors.New("connection refused")
		c := &conns{dial: func(context.Context, string, string) (net.Conn, error) { return nil, away }}
		for range 3 {
			for second := range 180 {
				before := c.tried
				_, err := c.Dial(t.Context(), "tcp", "server:443")
				c.ended(err)
				if dialled := c.tried > before; !errors.Is(err, away) || dialled != (second < often || second >= 60) {
					t.Errorf("after %d s: dialled is %v, %v", second, dialled, err)
				}
				time.Sleep(time.Second)
			}
			c.ended(nil)
		}
	})
}

// What a signed answer says of the time is right to a second, and between sending
// and receiving; what is known better stays.
func TestSignedAnswersBoundTheTime(t *testing.T) {
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	l := &Link{cfg: Config{Clock: func() time.Time { return now }}}
	sent := now.Add(-20 * time.Second) // it waited at the server
	for _, c := range []struct{ known, signed, want time.Duration }{
		{0, -time.Second, 0},
		{0, time.Hour, time.Hour},
		{time.Hour, time.Hour - 10*time.Second, time.Hour},
		{time.Hour, -time.Hour, -time.Hour + 21*time.Second},
		{300 * time.Millisecond, 0, 300 * time.Millisecond},
	} {
		l.offset = c.known
		if l.bound(now.Add(c.signed), sent); l.offset != c.want {
			t.Errorf("ahead by %v, and an answer signed at %v: now %v, want %v", c.known, c.signed, l.offset, c.want)
		}
	}
}
