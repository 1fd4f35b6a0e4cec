package bus_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

const resync = "<resync>"

// server is a store that records what it receives on topic "test".
type server struct {
	*store.Store
	mu       sync.Mutex
	received []string
}

func newServers(t *testing.T) (a, b *server) {
	url := storetest.Postgres(t)
	open := func() *server {
		s := &server{Store: storetest.Open(t, url, time.Now)}
		record := func(payload string) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.received = append(s.received, payload)
		}
		s.Bus().Subscribe("test", bus.Handler{Receive: record, Resync: func() { record(resync) }})
		storetest.RunBus(t, s.Store)
		s.expect(t, resync)
		return s
	}
	return open(), open()
}

// expect checks what the server has received since the last call.
func (s *server) expect(t *testing.T, want ...string) {
	t.Helper()
	must(t, s.Bus().Sync(t.Context()))
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.received, want) {
		t.Errorf("received %.40q, want %.40q", s.received, want)
	}
	s.received = nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBus(t *testing.T) {
	a, b := newServers(t)
	ctx := t.Context()

	t.Run("delivers any payload in order to the other server", func(t *testing.T) {
		payloads := []string{"a", "a", "", "\x00\xff", strings.Repeat("x", 100_000), "z"}
		for _, payload := range payloads {
			a.Bus().Publish("test", payload)
		}
		a.Bus().Publish("other", "ignored")
		a.expect(t)
		b.expect(t, payloads...)
	})

	t.Run("delivers only what a transaction commits", func(t *testing.T) {
		for _, result := range []error{errors.New("rolled back"), nil} {
			err := a.Update(ctx, func(tx *store.Tx) error {
				tx.Publish("test", "written")
				return result
			})
			if !errors.Is(err, result) {
				t.Fatalf("Update() = %v, want %v", err, result)
			}
		}
		b.expect(t, "written")
	})

	t.Run("reports dropped messages", func(t *testing.T) {
		a.Bus().Publish("test", strings.Repeat("x", 17<<20))
		a.expect(t)
		b.expect(t, resync)
	})

	queries := 0
	expectCached := func(t *testing.T, want int) {
		t.Helper()
		must(t, b.View(ctx, func(tx *store.Tx) error {
			got, err := store.Cached(tx, "key", func() (int, error) { queries++; return queries, nil })
			if got != want {
				t.Errorf("Cached() = %d, want %d", got, want)
			}
			return err
		}))
	}
	invalidate := func(tx *store.Tx) error {
		tx.InvalidateCache()
		return nil
	}

	t.Run("invalidates the other server's cache at once", func(t *testing.T) {
		for range 20 {
			must(t, a.Update(ctx, invalidate))
			expectCached(t, queries+1)
		}
	})

	t.Run("bypasses the cache and resynchronizes after a lost connection", func(t *testing.T) {
		must(t, a.Update(ctx, invalidate))
		b.expect(t)
		expectCached(t, queries+1)
		expectCached(t, queries)
		must(t, a.Update(ctx, func(tx *store.Tx) error {
			_, err := tx.Exec(`SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity
				WHERE application_name = $1`, "beckon-bus-"+b.Bus().ServerID())
			return errors.Join(err, invalidate(tx))
		}))
		expectCached(t, queries+1)
		for b.Bus().Sync(ctx) != nil {
			time.Sleep(10 * time.Millisecond)
		}
		b.expect(t, resync)
		expectCached(t, queries+1)
		expectCached(t, queries)
	})
}
