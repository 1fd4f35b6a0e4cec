package journal

import (
	"testing"
	"time"
)

// The monotonic clock stops during suspend, so ages must use the wall clock.
func TestNowHasNoMonotonicReading(t *testing.T) {
	now := (&Journal{clock: time.Now}).now()
	if now != now.Round(0) { //nolint:staticcheck // Equal ignores a monotonic reading on one side
		t.Errorf("now() = %v, want no monotonic reading", now)
	}
}
