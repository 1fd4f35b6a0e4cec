package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// mustAcquire acquires a slot, which must be available at once.
func mustAcquire(t *testing.T, l *Limiter, client string) context.Context {
	t.Helper()
	start := time.Now()
	ctx, err := l.Acquire(t.Context(), client)
	if err != nil || time.Since(start) != 0 {
		t.Fatalf("Acquire(%s) = %v after %v, want a slot at once", client, err, time.Since(start))
	}
	return ctx
}

// saturate acquires every slot, each for a different client.
func saturate(t *testing.T, l *Limiter) (held []context.Context) {
	for i := range Slots {
		held = append(held, mustAcquire(t, l, fmt.Sprint("holder-", i)))
	}
	return held
}

func wantIdle(t *testing.T, l *Limiter) {
	t.Helper()
	if l.inUse != 0 || len(l.running)+len(l.queues)+l.turns.Len()+l.stats.Queued != 0 {
		t.Errorf("limiter is not idle: %d slots in use, running %v, queues %v", l.inUse, l.running, l.queues)
	}
}

func TestSaturatedLimiterSheds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		held := saturate(t, &l)
		delays := map[time.Duration]bool{}
		for range 50 {
			start := time.Now()
			_, err := l.Acquire(t.Context(), "late")
			if !errors.Is(err, api.Overloaded) || time.Since(start) != MaxWait {
				t.Fatalf("Acquire() = %v after %v, want overloaded after %v", err, time.Since(start), MaxWait)
			}
			delay := api.AsError(err).RetryAfter
			if delay < minRetryAfter || delay > maxRetryAfter {
				t.Errorf("RetryAfter = %v, want %v to %v", delay, minRetryAfter, maxRetryAfter)
			}
			delays[delay] = true
		}
		if len(delays) < 2 {
			t.Errorf("RetryAfter values = %v, want jitter", delays)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := l.Acquire(ctx, "impatient"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire() with a deadline = %v, want the context's error", err)
		}
		if got, want := l.Stats(), (Stats{Shed: 50, LastShed: "late"}); got != want {
			t.Errorf("Stats() = %+v, want %+v", got, want)
		}
		for _, ctx := range held {
			ReleaseSlot(context.WithoutCancel(ctx))
			ReleaseSlot(ctx) // no effect
		}
		wantIdle(t, &l)
	})
}

func TestFloodDoesNotDelayOtherClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		const excess = 10
		for range ClientSlots + MaxQueued + excess {
			go func() {
				if ctx, err := l.Acquire(t.Context(), "flood"); err == nil {
					time.Sleep(10 * time.Millisecond)
					ReleaseSlot(ctx)
				}
			}()
		}
		synctest.Wait()
		if got, want := l.Stats(), (Stats{MaxQueued, excess, "flood"}); got != want {
			t.Errorf("Stats() = %+v, want %+v", got, want)
		}
		ReleaseSlot(mustAcquire(t, &l, "other"))
		time.Sleep(MaxWait)
		if got := l.Stats().Shed; got != excess {
			t.Errorf("shed %d requests, want only the %d that did not fit in the queue", got, excess)
		}
		wantIdle(t, &l)
	})
}

// A client that exceeds busyRate must wait in the queue even if its requests finish
// without blocking, so that other goroutines get CPU time.
func TestFloodThatNeverBlocksDoesNotDelayOtherGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var served atomic.Int64
		const requests = 4 * busyRate
		for range requests {
			go func() {
				if ctx, err := l.Acquire(t.Context(), "flood"); err == nil {
					served.Add(1)
					ReleaseSlot(ctx)
				}
			}()
		}
		for served.Load()+int64(l.Stats().Queued) < requests-ClientSlots {
			runtime.Gosched()
		}
		if got := served.Load(); got > requests/2 {
			t.Errorf("%d of %d requests ran without waiting in the queue, want at most half", got, requests)
		}
		synctest.Wait()
		wantIdle(t, &l)
	})
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		const excess = 1000
		start, accepted := time.Now(), new(atomic.Int64)
		for range ClientBurst + ClientRate*int(MaxWait.Seconds()) + excess {
			go func() {
				if err := l.Throttle(t.Context(), "flood"); err == nil {
					accepted.Add(1)
				} else if !errors.Is(err, api.Overloaded) || time.Since(start) != MaxWait {
					t.Errorf("Throttle() = %v after %v, want overloaded after %v", err, time.Since(start), MaxWait)
				}
			}()
		}
		synctest.Wait()
		if err := l.Throttle(t.Context(), "other"); err != nil || time.Since(start) != 0 {
			t.Errorf("Throttle(other) = %v after %v, want no delay", err, time.Since(start))
		}
		synctest.Sleep(time.Second)
		if got := accepted.Load(); got != ClientBurst+ClientRate {
			t.Errorf("accepted %d requests in the first second, want %d", got, ClientBurst+ClientRate)
		}
		synctest.Sleep(MaxWait)
		if got, want := l.Stats(), (Stats{0, excess, "flood"}); got != want {
			t.Errorf("Stats() = %+v, want %+v", got, want)
		}
		time.Sleep(pruneInterval)
		if err := l.Throttle(t.Context(), "new"); err != nil || len(l.rates.clients) != 1 {
			t.Errorf("Throttle(new) = %v with %d buckets, want idle ones pruned", err, len(l.rates.clients))
		}
	})
}

func TestPauseReleasesSlotUntilResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		ctx := mustAcquire(t, &l, "a")
		resume := Pause(ctx)
		others := saturate(t, &l)
		time.AfterFunc(2*MaxWait, func() { ReleaseSlot(others[0]) })
		start := time.Now()
		if resume(); time.Since(start) != 2*MaxWait || l.running["a"] != 1 {
			t.Errorf("resume() took %v and holds %d slots, want %v and 1", time.Since(start), l.running["a"], 2*MaxWait)
		}
		for _, other := range others {
			ReleaseSlot(other)
		}
		// A request that ends while it is paused does not get its slot back.
		resume = Pause(ctx)
		ReleaseSlot(ctx)
		resume()
		wantIdle(t, &l)
	})
}

func TestClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		held := saturate(t, &l)
		served := make(chan string)
		for _, client := range []string{"a", "a", "a", "b", "b", "c"} {
			go func() {
				ctx, err := l.Acquire(t.Context(), client)
				if err != nil {
					served <- err.Error()
					return
				}
				served <- client
				ReleaseSlot(ctx)
			}()
			synctest.Wait()
		}
		ReleaseSlot(held[0])
		want := []string{"a", "b", "c", "a", "b", "a"}
		var got []string
		for range want {
			got = append(got, <-served)
		}
		if !slices.Equal(got, want) {
			t.Errorf("order = %v, want %v", got, want)
		}
	})
}

func TestMonitorLogsWhenSheddingStartsAndStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limiters Limiters
		var out strings.Builder
		m := NewMonitor(&limiters, slog.New(slog.NewTextHandler(&out, nil)))
		check := func(want string) {
			t.Helper()
			out.Reset()
			if err := m.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, got, _ := strings.Cut(strings.TrimSpace(out.String()), "msg="); got != want {
				t.Errorf("logged %q, want %q", got, want)
			}
		}
		shed := func() {
			if _, err := limiters.Agent.Acquire(t.Context(), "web"); err == nil {
				t.Fatal("Acquire() succeeded, want an error")
			}
		}
		saturate(t, &limiters.Agent)
		for range 2 {
			check("")
			shed()
			check(`"overloaded; shedding requests" class=agent last_client=web`)
			shed()
			check("")
			time.Sleep(quietPeriod - time.Second)
			check("")
			time.Sleep(time.Second)
			check(`"stopped shedding requests" class=agent shed=2`)
		}
	})
}

func BenchmarkAcquire(b *testing.B) {
	var l Limiter
	b.ReportAllocs()
	for b.Loop() {
		ctx, err := l.Acquire(b.Context(), "node")
		if err != nil {
			b.Fatal(err)
		}
		ReleaseSlot(ctx)
	}
}
