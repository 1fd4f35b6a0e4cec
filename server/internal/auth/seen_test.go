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

// A signature is good once for as long as it is good at all, however much of that
// has passed.
func TestSignaturesAreGoodOnce(t *testing.T) {
	start := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	s := auth.NewReplayCache(start)
	if err := s.Add("node_1", seal.SignedRequest{Nonce: "a", Created: start.Add(-time.Second)}, start); !errors.Is(err, api.StaleSignature) {
		t.Errorf("what an earlier process may have taken: %v", err)
	}
	for at := time.Duration(0); at < 2*time.Minute; at += 7 * time.Second { // whatever else was taken before
		for _, later := range []time.Duration{0, time.Second, api.SignatureTTL, 2 * api.SignatureTTL} {
			s, now := auth.NewReplayCache(start), start.Add(at)
			r := seal.SignedRequest{Nonce: "a", Created: now.Add(api.SignatureTTL)} // as far ahead as it may be
			first := s.Add("node_1", seal.SignedRequest{Nonce: "b", Created: start}, start)
			if err := errors.Join(first, s.Add("node_1", r, now), s.Add("node_2", r, now)); err != nil {
				t.Errorf("after %v: %v", at, err)
			}
			if err := s.Add("node_1", r, now.Add(later)); !errors.Is(err, api.Replayed) {
				t.Errorf("after %v, and %v later, it is taken again: %v", at, later, err)
			}
		}
	}
}

// No node can fill the server's memory, and none keeps another from asking.
func TestNoNodeIsRememberedForEver(t *testing.T) {
	now := time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)
	s := auth.NewReplayCache(now)
	ask := func(node string, i int) error {
		return s.Add(node, seal.SignedRequest{Nonce: fmt.Sprint(i), Created: now}, now)
	}
	taken := 0
	for ; taken < 100000 && ask("node_1", taken) == nil; taken++ {
	}
	if err := ask("node_1", taken); taken < 1000 || !errors.Is(err, api.Unavailable) {
		t.Errorf("after %d requests within a moment: %v", taken, err)
	}
	if err := ask("node_2", 1); err != nil {
		t.Errorf("another node: %v", err)
	}
	now = now.Add(2 * api.SignatureTTL)
	if err := ask("node_1", taken); err != nil {
		t.Errorf("a minute later: %v", err)
	}
}
