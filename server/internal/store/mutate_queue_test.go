package store_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// While server a holds the lock that serializes Mutate calls, the calls that wait on
// server b must not use up b's connection pool and block its Update calls.
func TestWaitingMutationsLeaveConnectionsForUpdates(t *testing.T) {
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	a, b := storetest.Open(t, url, time.Now), storetest.Open(t, url, time.Now)
	noop := func(*store.Tx) error { return nil }
	var wg, started sync.WaitGroup
	defer wg.Wait()
	err := a.Mutate(store.WithPreCommitHook(t.Context(), noop), func(*store.Tx) error {
		for range 40 {
			started.Add(1)
			wg.Go(func() {
				started.Done()
				if err := b.Mutate(store.WithPreCommitHook(t.Context(), noop), noop); err != nil {
					t.Error(err)
				}
			})
		}
		started.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for range 10 { // the first update may run before the mutations are queued
			if err := b.Update(ctx, noop); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Errorf("Update() while mutations wait for another server = %v, want nil", err)
	}
}
