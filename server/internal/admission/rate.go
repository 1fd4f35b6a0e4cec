package admission

import (
	"context"
	"maps"
	"time"

	"golang.org/x/time/rate"
)

const (
	// ClientRate is how many requests one client may start per second.
	ClientRate = 500
	// ClientBurst is how many requests a client may start at once after being idle.
	ClientBurst = 500

	// busyRate is how many concurrency slots a client may acquire per second before it
	// counts as busy, which makes its requests yield the CPU to other clients. It is
	// also the burst size.
	busyRate = 50

	pruneInterval = time.Minute
)

// Throttle waits until client may start another request. This rate limit also applies
// to requests that take no concurrency slot, such as transfers and rejected requests.
//
// It returns [api.Overloaded] if the request is shed, or the error of ctx. It waits for
// [MaxWait] before shedding a request, because an immediate error would let the client
// send requests even faster.
func (l *Limiter) Throttle(ctx context.Context, client string) error {
	l.mu.Lock()
	delay, ok := l.rates.reserve(client, time.Now())
	if delay == 0 {
		l.mu.Unlock()
		return nil
	}
	l.stats.Queued++
	l.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(delay):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Queued--
	if ok || ctx.Err() != nil {
		return ctx.Err()
	}
	return l.shedLocked(client)
}

// rateLimits holds the token buckets of the clients that were recently active.
type rateLimits struct {
	clients  map[string]buckets
	prunedAt time.Time
}

type buckets struct{ requests, slots *rate.Limiter }

func (r *rateLimits) get(client string, now time.Time) buckets {
	if r.clients == nil {
		r.clients = map[string]buckets{}
	}
	if now.Sub(r.prunedAt) >= pruneInterval {
		r.prunedAt = now
		maps.DeleteFunc(r.clients, func(_ string, b buckets) bool { return b.requests.TokensAt(now) >= ClientBurst })
	}
	b, ok := r.clients[client]
	if !ok {
		b = buckets{rate.NewLimiter(ClientRate, ClientBurst), rate.NewLimiter(busyRate, busyRate)}
		r.clients[client] = b
	}
	return b
}

// reserve counts a request and returns the time until it may start. If that would
// exceed MaxWait, it returns MaxWait and false without counting the request.
func (r *rateLimits) reserve(client string, now time.Time) (delay time.Duration, ok bool) {
	reservation := r.get(client, now).requests.ReserveN(now, 1)
	if delay = reservation.DelayFrom(now); delay > MaxWait {
		reservation.CancelAt(now)
		return MaxWait, false
	}
	return delay, true
}

// busy counts an attempt to get a slot and reports whether it exceeds busyRate.
func (r *rateLimits) busy(client string, now time.Time) bool {
	return !r.get(client, now).slots.AllowN(now, 1)
}
