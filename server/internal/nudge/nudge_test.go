package nudge_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
)

// tryReceive does a non-blocking receive on sub's channel.
func tryReceive(sub *nudge.Subscription) (notified, open bool) {
	select {
	case _, open := <-sub.C():
		return true, open
	default:
		return false, true
	}
}

func TestNudge(t *testing.T) {
	h := nudge.NewHub(bus.NewLocal(), 0)
	a, both, b := h.Subscribe("a"), h.Subscribe("a", "b"), h.Subscribe("b")
	for range 3 {
		h.Nudge("a")
	}
	h.Nudge("unwatched")
	for name, c := range map[string]struct {
		sub  *nudge.Subscription
		want bool
	}{"a": {a, true}, "both": {both, true}, "b": {b, false}} {
		if notified, open := tryReceive(c.sub); notified != c.want || !open {
			t.Errorf("%s: notified = %v, open = %v; want %v, true", name, notified, open, c.want)
		}
		if notified, _ := tryReceive(c.sub); notified {
			t.Errorf("%s: nudges were not coalesced", name)
		}
	}
	both.Unsubscribe()
	h.Nudge("b")
	if notified, _ := tryReceive(both); notified {
		t.Error("subscriber was notified after Unsubscribe")
	}
	if notified, _ := tryReceive(b); !notified {
		t.Error("Unsubscribe removed a different subscriber")
	}
}

func TestNudgeBeforeSubscribeIsDropped(t *testing.T) {
	h := nudge.NewHub(bus.NewLocal(), 0)
	h.Nudge("a")
	if notified, _ := tryReceive(h.Subscribe("a")); notified {
		t.Error("subscriber received a nudge sent before Subscribe")
	}
}

func TestCloseClosesAllSubscriptions(t *testing.T) {
	h := nudge.NewHub(bus.NewLocal(), 0)
	a, both := h.Subscribe("a"), h.Subscribe("a", "b")
	h.Close()
	h.Nudge("a") // must not send on a closed channel
	late := h.Subscribe("a")
	for name, sub := range map[string]*nudge.Subscription{"a": a, "both": both, "late": late} {
		for range 2 {
			if notified, open := tryReceive(sub); !notified || open {
				t.Errorf("%s: notified = %v, open = %v; want true, false", name, notified, open)
			}
		}
		sub.Unsubscribe()
	}
}

func TestHubConcurrentUse(t *testing.T) {
	h := nudge.NewHub(bus.NewLocal(), 0)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 200 {
				sub := h.Subscribe("a", "b")
				h.Nudge("b")
				<-sub.C()
				sub.Unsubscribe()
			}
		})
	}
	wg.Wait()
	for range 8 {
		sub := h.Subscribe("a")
		wg.Go(func() {
			for range sub.C() {
			}
			sub.Unsubscribe()
		})
	}
	h.Nudge("a")
	h.Close()
	wg.Wait()
}

func TestRunOnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, start := nudge.NewHub(bus.NewLocal(), 0), time.Now()
		var calls []time.Duration
		var wg sync.WaitGroup
		wg.Go(func() {
			h.RunOnChange(t.Context(), time.Minute, []string{"a"}, func() { calls = append(calls, time.Since(start)) })
		})
		time.Sleep(time.Second)
		h.Nudge("a")
		time.Sleep(90 * time.Second)
		h.Close()
		wg.Wait()
		if got, want := fmt.Sprint(calls), "[100ms 1.1s 1m1.2s]"; got != want {
			t.Errorf("RunOnChange() called fn at %s, want %s", got, want)
		}
	})
}
