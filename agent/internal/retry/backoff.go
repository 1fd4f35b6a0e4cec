// Package retry classifies request errors and computes randomized delays.
package retry

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

const (
	minBackoff = time.Second

	// MaxBackoff caps the exponential backoff.
	MaxBackoff = 30 * time.Second

	// ReconnectSpread is the period over which agents spread their requests after
	// an event that affects the whole fleet, such as a server restart.
	ReconnectSpread = 5 * time.Second
)

// Jitter generates the random delays that keep a fleet of agents from acting in
// lockstep. It is safe for concurrent use.
type Jitter struct {
	seed uint64

	mu  sync.Mutex
	rng *rand.Rand
}

// NewJitter returns a generator with the given seed, or a random one if it is 0.
func NewJitter(seed uint64) *Jitter {
	if seed == 0 {
		seed = rand.Uint64()
	}
	return &Jitter{seed: seed, rng: rand.New(rand.NewPCG(seed, 0))}
}

// Fork returns an independent generator derived from j's seed and name. With one
// fork per loop, the delays do not depend on how goroutines are scheduled.
func (j *Jitter) Fork(name string) *Jitter {
	h := fnv.New64a()
	fmt.Fprintf(h, "%d/%s", j.seed, name)
	return NewJitter(h.Sum64())
}

// UpTo returns a uniformly distributed duration in [0, limit).
func (j *Jitter) UpTo(limit time.Duration) time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	return time.Duration(j.rng.Int64N(int64(limit)))
}

// Backoff returns the delay after a number of consecutive failures, the last of
// which was err. The delay is uniform between one second and a limit that
// doubles from two seconds to [MaxBackoff].
//
// A Retry-After header takes precedence, up to [api.SlowRetryInterval]. If the
// server returned an error whose action is [api.ActionRetrySlowly], such as
// [api.UpgradeRequired], the delay is exactly that interval.
func (j *Jitter) Backoff(err error, failures int) time.Duration {
	var retryAfter time.Duration
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		if apiErr.NextAction() == api.ActionRetrySlowly {
			return api.SlowRetryInterval
		}
		retryAfter = apiErr.RetryAfter
	}
	if proxyErr, ok := errors.AsType[*client.IntermediaryError](err); ok {
		retryAfter = proxyErr.RetryAfter
	}
	if retryAfter > 0 {
		return min(retryAfter, api.SlowRetryInterval) + j.UpTo(2*minBackoff)
	}
	limit := min(minBackoff<<min(failures, 8), MaxBackoff)
	return minBackoff + j.UpTo(limit-minBackoff)
}

// Sleep waits until d has elapsed or ctx is done.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
