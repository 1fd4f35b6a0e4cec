package auth_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// A replay is rejected for as long as the signature is valid.
func TestReplayCacheRejectsReplays(t *testing.T) {
	st := storetest.Open(t, servertest.SQLite(t), time.Now)
	start := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	cache := auth.NewReplayCache(st, start)
	err := cache.Add(t.Context(), "node_1", seal.SignedRequest{Nonce: "a", Created: start.Add(-time.Second)}, start)
	if !errors.Is(err, api.StaleSignature) {
		t.Errorf("Add(signed before startup) = %v, want StaleSignature", err)
	}
	// Vary the time since the cache's last rotation.
	for at := time.Duration(0); at < 2*time.Minute; at += 7 * time.Second {
		for _, later := range []time.Duration{0, time.Second, api.SignatureTTL, 2 * api.SignatureTTL} {
			cache, now := auth.NewReplayCache(st, start), start.Add(at)
			r := seal.SignedRequest{Nonce: "a", Created: now.Add(api.SignatureTTL)} // maximum clock skew
			first := cache.Add(t.Context(), "node_1", seal.SignedRequest{Nonce: "b", Created: start}, start)
			err := errors.Join(first, cache.Add(t.Context(), "node_1", r, now), cache.Add(t.Context(), "node_2", r, now))
			if err != nil {
				t.Errorf("at %v: Add() = %v, want nil", at, err)
			}
			if err := cache.Add(t.Context(), "node_1", r, now.Add(later)); !errors.Is(err, api.Replayed) {
				t.Errorf("at %v: Add() again %v later = %v, want Replayed", at, later, err)
			}
		}
	}
}

// A node can neither exhaust the server's memory nor block other nodes.
func TestReplayCacheLimitsEachNode(t *testing.T) {
	st := storetest.Open(t, servertest.SQLite(t), time.Now)
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	cache := auth.NewReplayCache(st, now)
	add := func(node string, i int) error {
		return cache.Add(t.Context(), node, seal.SignedRequest{Nonce: fmt.Sprint(i), Created: now}, now)
	}
	accepted := 0
	for ; accepted < 100000 && add("node_1", accepted) == nil; accepted++ {
	}
	if err := add("node_1", accepted); accepted < 1000 || !errors.Is(err, api.Unavailable) {
		t.Errorf("Add() after %d requests = %v, want Unavailable after at least 1000", accepted, err)
	}
	if err := add("node_2", 1); err != nil {
		t.Errorf("Add() for another node = %v, want nil", err)
	}
	now = now.Add(2 * api.SignatureTTL)
	if err := add("node_1", accepted); err != nil {
		t.Errorf("Add() a minute later = %v, want nil", err)
	}
}

func TestReplayCacheIsShared(t *testing.T) {
	a, b := servertest.Pair(t)
	signedAt := a.Clock.Now()
	add := func(f *servertest.Fleet, node, nonce string) error {
		return f.ReplayCache.Add(t.Context(), node, seal.SignedRequest{Nonce: nonce, Created: signedAt}, signedAt)
	}

	// Each request reaches both servers at once.
	var accepted [1000]atomic.Int32
	var wg sync.WaitGroup
	commits := a.Store.Stats().Updates
	for i := range accepted {
		for _, f := range []*servertest.Fleet{a, b} {
			wg.Go(func() {
				if err := add(f, "node_1", fmt.Sprint(i)); err == nil {
					accepted[i].Add(1)
				} else {
					servertest.WantCode(t, "concurrent replay", err, api.Replayed)
				}
			})
		}
	}
	wg.Wait()
	for i := range accepted {
		if n := accepted[i].Load(); n != 1 {
			t.Fatalf("request %d was accepted %d times, want 1", i, n)
		}
	}
	if commits = a.Store.Stats().Updates - commits; commits > len(accepted)/4 {
		t.Errorf("%d concurrent requests took %d commits, want them batched", len(accepted), commits)
	}

	prune := func(after time.Duration) int {
		a.Clock.Advance(after)
		if err := b.ReplayCache.Prune(t.Context()); err != nil {
			t.Fatal(err)
		}
		return a.Count(t, `FROM request_nonces`)
	}
	prune(api.SignatureTTL)
	restarted := a.Restarted()
	servertest.WantCode(t, "replay after a restart", add(restarted, "node_1", "0"), api.Replayed)
	if err := errors.Join(add(restarted, "node_1", "new"), add(restarted, "node_2", "0")); err != nil {
		t.Errorf("Add(signed before the restart) = %v, want nil", err)
	}
	if n := prune(4 * time.Minute); n != 0 {
		t.Errorf("got %d nonces after they expired, want 0", n)
	}
	servertest.WantCode(t, "replay that stalled until it was pruned",
		add(a.Restarted(), "node_1", "0"), api.StaleSignature)

	if err := b.Store.Close(); err != nil {
		t.Fatal(err)
	}
	servertest.WantCode(t, "without the database", add(b, "node_1", "last"), api.Unavailable)
}
