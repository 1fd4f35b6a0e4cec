// Package admission limits how many requests the server works on at once, and how
// many each client may start per second. Requests beyond a limit wait briefly, in
// a queue that serves clients in turn, and are then shed. See PROTOCOL.md,
// "Overload".
package admission

import (
	"container/list"
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// Slots is how many requests may run at once. It is enough to fill one
	// group commit of the database. More would only delay the writes of the other
	// classes of requests (see [Limiters]).
	Slots = 64
	// ClientSlots is how many requests of one client may run at once. It is below
	// the size of the database's read pool, so that one client cannot occupy it.
	ClientSlots = 4
	// MaxQueued is how many requests of one client may wait for a slot.
	MaxQueued = 256
	// MaxWait is how long a request may wait for a slot.
	MaxWait = 5 * time.Second

	// The range of Retry-After. Even after adding MaxWait and the agent's own jitter, a
	// shed heartbeat is retried well within the offline threshold.
	minRetryAfter = 2 * time.Second
	maxRetryAfter = 8 * time.Second
)

// Limiter admits one class of requests. The zero value is ready to use, and it
// is safe for concurrent use.
type Limiter struct {
	mu      sync.Mutex
	inUse   int
	running map[string]int    // slots in use, by client
	queues  map[string]*queue // by client; a queue is deleted when it becomes empty
	turns   list.List         // of *queue, in the order in which they are served
	stats   Stats
	rates   rateLimits
}

// queue holds the waiting requests of one client, oldest first. Closing a channel
// gives its request a slot.
type queue struct {
	client  string
	waiters []chan struct{}
	turn    *list.Element
}

// Stats describes the load on a [Limiter].
type Stats struct {
	Queued   int    // requests that are waiting now
	Shed     int64  // requests shed so far
	LastShed string // client of the most recently shed request
}

// Stats returns the current statistics.
func (l *Limiter) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats
}

// Acquire waits for a slot and returns a context that holds it. The caller must
// pass that context to [ReleaseSlot]. client identifies who sent the request.
//
// It returns [api.Overloaded] if the request is shed, or the error of ctx.
func (l *Limiter) Acquire(ctx context.Context, client string) (context.Context, error) {
	if err := l.acquire(ctx, client, true); err != nil {
		return nil, err
	}
	return &slot{Context: ctx, limiter: l, client: client}, nil
}

func (l *Limiter) acquire(ctx context.Context, client string, mayShed bool) error {
	l.mu.Lock()
	if l.rates.busy(client, time.Now()) {
		// A request that never blocks would free its slot before the next request asks for
		// it. The client's backlog would then build up in the Go scheduler, where it delays
		// other clients. Yielding while the slot is held moves the backlog to the client's
		// queue.
		defer runtime.Gosched()
	}
	// This does not jump the queue: a request waits only while it cannot run.
	if l.canRunLocked(client) {
		l.startLocked(client)
		l.mu.Unlock()
		return nil
	}
	if q := l.queues[client]; mayShed && q != nil && len(q.waiters) >= MaxQueued {
		defer l.mu.Unlock()
		return l.shedLocked(client)
	}
	admitted := l.enqueueLocked(client)
	l.mu.Unlock()
	var timeout <-chan time.Time
	if mayShed {
		timeout = time.After(MaxWait)
	}
	return l.wait(ctx, client, admitted, timeout)
}

func (l *Limiter) canRunLocked(client string) bool {
	return l.inUse < Slots && l.running[client] < ClientSlots
}

func (l *Limiter) startLocked(client string) {
	if l.running == nil {
		l.running, l.queues = map[string]int{}, map[string]*queue{}
	}
	l.inUse++
	l.running[client]++
}

func (l *Limiter) enqueueLocked(client string) (admitted chan struct{}) {
	q := l.queues[client]
	if q == nil {
		q = &queue{client: client}
		q.turn, l.queues[client] = l.turns.PushBack(q), q
	}
	admitted = make(chan struct{})
	q.waiters = append(q.waiters, admitted)
	l.stats.Queued++
	return admitted
}

func (l *Limiter) dequeueLocked(q *queue, i int) {
	l.stats.Queued--
	if q.waiters = slices.Delete(q.waiters, i, i+1); len(q.waiters) == 0 {
		l.turns.Remove(q.turn)
		delete(l.queues, q.client)
	}
}

// wait returns nil once the request has a slot. If ctx is done or the timeout fires
// first, it removes the request from the queue and returns an error.
func (l *Limiter) wait(
	ctx context.Context, client string, admitted chan struct{}, timeout <-chan time.Time,
) error {
	select {
	case <-admitted:
		return nil
	case <-ctx.Done():
	case <-timeout:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-admitted: // admitted before the lock was acquired
		return nil
	default:
	}
	q := l.queues[client]
	l.dequeueLocked(q, slices.Index(q.waiters, admitted))
	if err := ctx.Err(); err != nil {
		return err
	}
	return l.shedLocked(client)
}

func (l *Limiter) shedLocked(client string) error {
	l.stats.Shed++
	l.stats.LastShed = client
	err := api.Errorf(api.Overloaded, "the server is overloaded and did not process the request; try again")
	err.RetryAfter = (minRetryAfter + rand.N(maxRetryAfter-minRetryAfter)).Round(time.Second)
	return err
}

// release frees a slot and admits the requests that can now run.
func (l *Limiter) release(client string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inUse--
	if l.running[client]--; l.running[client] == 0 {
		delete(l.running, client)
	}
	// Only clients with ClientSlots running requests are skipped, so the loop is short.
	for turn := l.turns.Front(); turn != nil && l.inUse < Slots; {
		q := turn.Value.(*queue)
		if !l.canRunLocked(q.client) {
			turn = turn.Next()
			continue
		}
		l.startLocked(q.client)
		close(q.waiters[0])
		l.turns.MoveToBack(turn)
		l.dequeueLocked(q, 0)
		turn = l.turns.Front()
	}
}

// slot is a context that holds one slot of a limiter.
type slot struct {
	context.Context
	limiter *Limiter
	client  string
	state   atomic.Int32
}

// The states of a slot.
const (
	held = iota
	paused
	released
)

type slotKey struct{}

func (s *slot) Value(key any) any {
	if key == (slotKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// ReleaseSlot frees the concurrency slot that ctx holds, if it still holds one. A
// handler must call it, or [Pause], before it waits for anything but the database.
// The rest of the request then runs without a slot.
func ReleaseSlot(ctx context.Context) {
	if s, ok := ctx.Value(slotKey{}).(*slot); ok && s.state.Swap(released) == held {
		s.limiter.release(s.client)
	}
}

// Pause is like [ReleaseSlot] for a handler that has more work to do after it has
// waited. resume blocks until ctx holds a slot again or is done. It never sheds the
// request, which may already have had an effect.
func Pause(ctx context.Context) (resume func()) {
	s, ok := ctx.Value(slotKey{}).(*slot)
	if !ok || !s.state.CompareAndSwap(held, paused) {
		return func() {}
	}
	s.limiter.release(s.client)
	return func() {
		if s.limiter.acquire(ctx, s.client, false) == nil && !s.state.CompareAndSwap(paused, held) {
			s.limiter.release(s.client) // the request has ended in the meantime
		}
	}
}
