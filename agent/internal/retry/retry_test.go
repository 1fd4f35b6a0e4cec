package retry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

func TestBackoffIsUniformAndCapped(t *testing.T) {
	jitter := NewJitter(1)
	for failures, limit := range map[int]time.Duration{
		1: 2 * time.Second, 2: 4 * time.Second, 3: 8 * time.Second, 4: 16 * time.Second,
		5: 30 * time.Second, 100: 30 * time.Second, 1 << 40: 30 * time.Second,
	} {
		const samples = 2000
		j := jitter.Fork(fmt.Sprint(failures))
		lo, hi, sum := time.Hour, time.Duration(0), time.Duration(0)
		for range samples {
			d := j.Backoff(io.EOF, failures)
			lo, hi, sum = min(lo, d), max(hi, d), sum+d
		}
		if lo < time.Second || hi >= limit {
			t.Errorf("%d failures: delays span [%v, %v], want within [1s, %v)", failures, lo, hi, limit)
		}
		mean, middle, width := sum/samples, (limit+time.Second)/2, limit-time.Second
		if (mean-middle).Abs() > width/20 || lo > time.Second+width/50 || hi < limit-width/50 {
			t.Errorf("%d failures: delays span [%v, %v] with mean %v, want uniform", failures, lo, hi, mean)
		}
	}
}

func TestBackoffHonorsError(t *testing.T) {
	unavailable := func(after time.Duration) error {
		err := api.Errorf(api.Unavailable, "try later")
		err.RetryAfter = after
		return fmt.Errorf("heartbeat: %w", err)
	}
	proxy := func(code int, after time.Duration) error {
		return &client.IntermediaryError{Status: code, RetryAfter: after}
	}
	for name, tt := range map[string]struct {
		err          error
		base, spread time.Duration
	}{
		"network error":      {context.DeadlineExceeded, time.Second, time.Second},
		"proxy error":        {proxy(502, 0), time.Second, time.Second},
		"proxy Retry-After":  {proxy(503, 2*time.Minute), 2 * time.Minute, 2 * time.Second},
		"capped Retry-After": {proxy(503, 24*time.Hour), 5 * time.Minute, 2 * time.Second},
		"server unavailable": {unavailable(0), time.Second, time.Second},
		"server Retry-After": {unavailable(time.Minute), time.Minute, 2 * time.Second},
		"upgrade required":   {api.Errorf(api.UpgradeRequired, "test"), 5 * time.Minute, 0},
		"unknown node":       {errors.Join(api.Errorf(api.NodeUnknown, "test")), 5 * time.Minute, 0},
	} {
		j := NewJitter(1)
		for range 200 {
			if got := j.Backoff(tt.err, 1); got < tt.base || got > tt.base+tt.spread {
				t.Errorf("%s: Backoff() = %v, want %v to %v", name, got, tt.base, tt.base+tt.spread)
			}
		}
	}
}

func TestJitterDependsOnSeedAndName(t *testing.T) {
	draw := func(seed uint64, name string) time.Duration {
		return NewJitter(seed).Fork(name).UpTo(time.Hour)
	}
	first := draw(1, "a")
	if got := draw(1, "a"); got != first {
		t.Errorf("same seed and name: got %v, want %v", got, first)
	}
	if draw(2, "a") == first || draw(1, "b") == first {
		t.Error("a different seed or name produced the same delay")
	}
	if a, b := draw(0, "a"), draw(0, "a"); a == b {
		t.Error("seed 0 produced the same delay twice")
	}
}

func TestSendBatchHalvesOn413(t *testing.T) {
	items := []int{1, 2, 3, 4, 5, 6, 7}
	for limit, want := range map[int][]int{0: nil, 1: items, 3: items, 7: items} {
		var got []int
		err := SendBatch(items, func(batch []int) error {
			if len(batch) > limit {
				return &client.IntermediaryError{Status: http.StatusRequestEntityTooLarge}
			}
			got = append(got, batch...)
			return nil
		})
		if !slices.Equal(got, want) || (err != nil) != (limit == 0) {
			t.Errorf("limit %d: sent %v, err = %v; want %v", limit, got, err, want)
		}
	}
}
