package loop

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

// The signal that another loop has recovered must never lengthen a backoff. Otherwise
// it could delay the heartbeat, and nodes would come back online late after an outage.
func TestRecoveryNeverExtendsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jitter := retry.NewJitter(1)
		for range 20 {
			start, recovered := time.Now(), make(chan struct{})
			time.AfterFunc(29*time.Second, func() { close(recovered) })
			backOff(t.Context(), 30*time.Second, recovered, jitter)
			if got := time.Since(start); got < 29*time.Second || got > 30*time.Second {
				t.Errorf("backOff took %v, want 29s to 30s", got)
			}
		}
	})
}
