package wait_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestUntil(t *testing.T) {
	errNotReady := errors.New("not ready")
	synctest.Test(t, func(t *testing.T) {
		start, polls := time.Now(), 0
		err := wait.Until(time.Minute, func() error {
			if polls++; time.Since(start) < 10*time.Second {
				return errNotReady
			}
			return nil
		})
		if elapsed := time.Since(start); err != nil || elapsed > 11*time.Second || polls > 40 {
			t.Errorf("Until() = %v after %v and %d polls, want nil within 11s and 40 polls", err, elapsed, polls)
		}
		start = time.Now()
		err = wait.Until(time.Minute, func() error { return errNotReady })
		if !errors.Is(err, errNotReady) || time.Since(start) != time.Minute {
			t.Errorf("Until() = %v after %v, want errNotReady after 1m", err, time.Since(start))
		}
	})
}
