package heartbeat_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestLongPollsAndWaitsReleaseAdmissionSlots(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		current, err := f.Heartbeats.Cursors(a.Context(t.Context()), api.CursorsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for name, wait := range map[string]func(context.Context) error{
			"long poll": func(ctx context.Context) error {
				_, err := f.Heartbeats.Cursors(ctx, api.CursorsRequest{IfNoneMatch: current.ETag(), WaitS: 20})
				return err
			},
			"wait for a result": func(ctx context.Context) error {
				return f.Hub.WaitWhile(ctx, 20*time.Second, []string{"topic"}, func() (bool, error) { return true, nil })
			},
		} {
			var limiter admission.Limiter
			var wg sync.WaitGroup
			for range admission.Slots + 1 {
				wg.Go(func() {
					ctx, err := limiter.Acquire(a.Context(t.Context()), a.ID)
					if err == nil {
						err = wait(ctx)
					}
					if err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
		}
	})
}
