package event

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestRewindRespectsSince(t *testing.T) {
	since := time.Unix(1000, 0)
	for elapsed, want := range map[time.Duration]time.Time{
		time.Second:     since,
		5 * time.Second: since.Add(3 * time.Second),
	} {
		l := lookback{window: 2 * time.Second}
		l.isDuplicate(api.Event{ID: "evt_1", At: since.Add(elapsed)})
		req := api.ListEventsRequest{Since: since}
		l.rewind(&req)
		if !req.Since.Equal(want) {
			t.Errorf("event after %v: Since = %v, want %v", elapsed, req.Since, want)
		}
	}
}
