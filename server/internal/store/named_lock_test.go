package store_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// holdLock takes a lock until release is called or the test ends.
func holdLock(t *testing.T, st *store.Store, name string, mode store.LockMode) (release func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	held, done := make(chan struct{}), make(chan error, 1)
	go func() {
		done <- st.WithLock(ctx, name, mode, func(ctx context.Context) error {
			close(held)
			<-ctx.Done()
			return nil
		})
	}()
	release = sync.OnceFunc(func() { cancel(); <-done })
	select {
	case <-held:
		t.Cleanup(release)
	case err := <-done:
		t.Fatalf("WithLock(%s) = %v", name, err)
	}
	return release
}

func lockIsFree(t *testing.T, st *store.Store, name string, mode store.LockMode) bool {
	t.Helper()
	err := st.WithLock(t.Context(), name, mode|store.LockNoWait, func(context.Context) error { return nil })
	if err != nil && !errors.Is(err, store.ErrLockBusy) {
		t.Fatal(err)
	}
	return err == nil
}

func testNamedLocks(t *testing.T, a, b *store.Store) {
	wantAvailable := func(when string, shared, exclusive bool) {
		t.Helper()
		gotShared, gotExclusive := lockIsFree(t, b, "x", store.LockShared), lockIsFree(t, b, "x", store.LockExclusive)
		if gotShared != shared || gotExclusive != exclusive {
			t.Errorf("%s: shared, exclusive lock available = %t, %t; want %t, %t",
				when, gotShared, gotExclusive, shared, exclusive)
		}
	}
	holdLock(t, a, "another", store.LockExclusive)
	release := holdLock(t, a, "x", store.LockExclusive)
	wantAvailable("exclusive holder", false, false)
	release()
	first, second := holdLock(t, a, "x", store.LockShared), holdLock(t, a, "x", store.LockShared)
	first()
	wantAvailable("shared holder", true, false)

	// A waiting exclusive lock blocks shared ones, until it gives up.
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	startExclusiveWaiter := func(ctx context.Context) {
		go func() { done <- b.WithLock(ctx, "x", store.LockExclusive, func(context.Context) error { return nil }) }()
		for lockIsFree(t, a, "x", store.LockShared) {
			time.Sleep(time.Millisecond)
		}
	}
	startExclusiveWaiter(ctx)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("WithLock() = %v, want it canceled", err)
	}
	startExclusiveWaiter(t.Context())
	second()
	if err := <-done; err != nil {
		t.Errorf("WithLock() after the release = %v", err)
	}
	wantAvailable("no holder", true, true)
}

func TestNamedLocksInOneServer(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		st := storetest.Open(t, url, time.Now)
		testNamedLocks(t, st, st)
	})
}

func TestNamedLocksAcrossServers(t *testing.T) {
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	testNamedLocks(t, storetest.Open(t, url, time.Now), storetest.Open(t, url, time.Now))
}

func TestLostNamedLockCancelsItsHolder(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	st := storetest.Open(t, storetest.MigratedPostgres(t), time.Now)
	err := st.WithLock(t.Context(), "x", store.LockExclusive|store.LockNoCancel, func(ctx context.Context) error {
		err := st.View(t.Context(), func(tx *store.Tx) error {
			return tx.QueryRow(`
				SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'
				AND (classid::bigint << 32 | objid::bigint) = hashtextextended(current_schema() || '/x', 0)
				AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`,
			).Scan(new(bool))
		})
		if err != nil {
			t.Fatal(err)
		}
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, api.Unavailable) {
		t.Errorf("WithLock() = %v, want %s", err, api.Unavailable)
	}
	if !lockIsFree(t, st, "x", store.LockExclusive) {
		t.Error("the lock cannot be taken again")
	}
}
