package nudge_test

import (
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/nudge"
)

// tryReceive does a non-blocking receive on w's channel.
func tryReceive(w *nudge.Waiter) (woken, open bool) {
	select {
	case _, open := <-w.C():
		return true, open
	default:
		return false, true
	}
}

func TestNudge(t *testing.T) {
	h := nudge.NewHub(0)
	a, both, b := h.Wait("a"), h.Wait("a", "b"), h.Wait("b")
	for range 3 {
		h.Nudge("a")
	}
	h.Nudge("unwatched")
	for name, c := range map[string]struct {
		w    *nudge.Waiter
		want bool
	}{"a": {a, true}, "both": {both, true}, "b": {b, false}} {
		if woken, open := tryReceive(c.w); woken != c.want || !open {
			t.Errorf("%s: woken = %v, open = %v; want %v, true", name, woken, open, c.want)
		}
		if woken, _ := tryReceive(c.w); woken {
			t.Errorf("%s: nudges were not coalesced", name)
		}
	}
	both.Done()
	h.Nudge("b")
	if woken, _ := tryReceive(both); woken {
		t.Error("waiter was woken after Done")
	}
	if woken, _ := tryReceive(b); !woken {
		t.Error("Done unsubscribed a different waiter")
	}
}

func TestNudgeBeforeWaitIsDropped(t *testing.T) {
	h := nudge.NewHub(0)
	h.Nudge("a")
	if woken, _ := tryReceive(h.Wait("a")); woken {
		t.Error("waiter received a nudge sent before Wait")
	}
}

func TestCloseClosesAllWaiters(t *testing.T) {
	h := nudge.NewHub(0)
	a, both := h.Wait("a"), h.Wait("a", "b")
	h.Close()
	h.Nudge("a") // must not send on a closed channel
	late := h.Wait("a")
	for name, w := range map[string]*nudge.Waiter{"a": a, "both": both, "late": late} {
		for range 2 {
			if woken, open := tryReceive(w); !woken || open {
				t.Errorf("%s: woken = %v, open = %v; want true, false", name, woken, open)
			}
		}
		w.Done()
	}
}

func TestHubConcurrentUse(t *testing.T) {
	h := nudge.NewHub(0)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 200 {
				w := h.Wait("a", "b")
				h.Nudge("b")
				<-w.C()
				w.Done()
			}
		})
	}
	wg.Wait()
	for range 8 {
		w := h.Wait("a")
		wg.Go(func() {
			for range w.C() {
			}
			w.Done()
		})
	}
	h.Nudge("a")
	h.Close()
	wg.Wait()
}
