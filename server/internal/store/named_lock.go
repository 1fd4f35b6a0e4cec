package store

import (
	"context"
	"errors"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
)

// LockMode is [LockExclusive] or [LockShared], optionally combined with flags.
type LockMode uint8

// Modes and flags of [Store.WithLock].
const (
	LockExclusive LockMode = 1 << iota
	LockShared
	// LockNoWait returns [ErrLockBusy] instead of waiting.
	LockNoWait
	// LockNoCancel means that canceling the caller's context interrupts the wait for
	// the lock, but not the function that holds it.
	LockNoCancel
)

// ErrLockBusy means that a lock that was requested with [LockNoWait] is held.
var ErrLockBusy = errors.New("the lock is held")

// WithLock runs fn while it holds the lock with the given name, which applies to
// all servers that use the database. It is for work outside of transactions, such
// as changes to storage. As with a [sync.RWMutex], locks are not reentrant, and a
// waiting exclusive lock blocks new shared ones. Do not call it in a transaction.
//
// PostgreSQL releases a server's locks when the database connection that holds them
// is lost. The context of fn is then canceled, typically within a second, and a failure
// of fn is reported as [api.Unavailable].
func (s *Store) WithLock(ctx context.Context, name string, mode LockMode, fn func(context.Context) error) error {
	unlock, err := s.localLocks.acquire(ctx, name, mode)
	if err != nil {
		return err
	}
	defer unlock()
	held := ctx
	if mode&LockNoCancel != 0 {
		held = context.WithoutCancel(ctx)
	}
	if s.remoteLocks == nil {
		return fn(held)
	}
	session, release, err := s.remoteLocks.acquire(ctx, name, mode)
	if err != nil {
		return err
	}
	defer release()
	held, cancel := context.WithCancel(held)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		session.watch(held)
		cancel()
	})
	if err = fn(held); err != nil && session.ctx.Err() != nil {
		return lockUnavailable(err)
	}
	return err
}

func lockUnavailable(cause error) error {
	return api.Errorf(api.Unavailable, "the server's database is unavailable; try again").WithCause(cause)
}

// localLocks holds the named locks of one process. The zero value is ready to use.
type localLocks struct {
	mu     sync.Mutex
	byName map[string]*localLock
}

type localLock struct {
	*semaphore.Weighted
	users int // holders and waiters
}

const exclusiveWeight = math.MaxInt32

func (l *localLocks) acquire(ctx context.Context, name string, mode LockMode) (unlock func(), err error) {
	weight := int64(exclusiveWeight)
	if mode&LockShared != 0 {
		weight = 1
	}
	lock := l.addUsers(name, 1)
	if !lock.TryAcquire(weight) {
		if err = ErrLockBusy; mode&LockNoWait == 0 {
			admission.ReleaseSlot(ctx)
			err = lock.Acquire(ctx, weight)
		}
	}
	if err != nil {
		l.addUsers(name, -1)
		return nil, err
	}
	return func() {
		lock.Release(weight)
		l.addUsers(name, -1)
	}, nil
}

// addUsers adds n, which may be negative, to the named lock's reference count and
// returns the lock. It creates the lock on first use and deletes it at a count of zero.
func (l *localLocks) addUsers(name string, n int) *localLock {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil {
		l.byName = map[string]*localLock{}
	}
	lock := l.byName[name]
	if lock == nil {
		lock = &localLock{Weighted: semaphore.NewWeighted(exclusiveWeight)}
		l.byName[name] = lock
	}
	if lock.users += n; lock.users == 0 {
		delete(l.byName, name)
	}
	return lock
}
