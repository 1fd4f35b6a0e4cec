package auth_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// A replay is rejected for as long as the signature is valid.
func TestReplayCacheRejectsReplays(t *testing.T) {
	start := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	cache := auth.NewReplayCache(start)
	err := cache.Add("node_1", seal.SignedRequest{Nonce: "a", Created: start.Add(-time.Second)}, start)
	if !errors.Is(err, api.StaleSignature) {
		t.Errorf("Add(signed before startup) = %v, want StaleSignature", err)
	}
	for at := time.Duration(0); at < 2*time.Minute; at += 7 * time.Second { // vary the position within a generation
		for _, later := range []time.Duration{0, time.Second, api.SignatureTTL, 2 * api.SignatureTTL} {
			cache, now := auth.NewReplayCache(start), start.Add(at)
			r := seal.SignedRequest{Nonce: "a", Created: now.Add(api.SignatureTTL)} // maximum clock skew
			first := cache.Add("node_1", seal.SignedRequest{Nonce: "b", Created: start}, start)
			if err := errors.Join(first, cache.Add("node_1", r, now), cache.Add("node_2", r, now)); err != nil {
				t.Errorf("at %v: Add() = %v, want nil", at, err)
			}
			if err := cache.Add("node_1", r, now.Add(later)); !errors.Is(err, api.Replayed) {
				t.Errorf("at %v: Add() again %v later = %v, want Replayed", at, later, err)
			}
		}
	}
}

// A node can neither exhaust the server's memory nor block other nodes.
func TestReplayCacheLimitsEachNode(t *testing.T) {
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	cache := auth.NewReplayCache(now)
	add := func(node string, i int) error {
		return cache.Add(node, seal.SignedRequest{Nonce: fmt.Sprint(i), Created: now}, now)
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
