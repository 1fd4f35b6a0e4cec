// Package logs streams app logs to the server on demand. The server requests
// logs with a lease, which expires unless the server extends it. Streaming runs
// independently of commands. See PROTOCOL.md, "Logs".
package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Config holds the dependencies of a Service.
type Config struct {
	Apps    Apps
	Sources map[api.Runtime]Source
	Server  Server
	Retry   RetryPolicy
	Clock   func() time.Time // local clock, which timestamps log lines
	Log     *slog.Logger
}

// Apps lists the instances on this node.
type Apps interface {
	// Instances returns the instances of the named app.
	Instances(ctx context.Context, app string) ([]workload.Instance, error)
	// Masker returns the masker for the app's secrets, which may be nil.
	Masker(app string) *redact.Masker
}

// Server receives log lines.
type Server interface {
	// PostLog sends one request without retrying.
	PostLog(context.Context, api.PostLogRequest) error
	// Now returns the server's time.
	Now() time.Time
}

// RetryPolicy computes the delay before a failed request is retried.
type RetryPolicy interface {
	Backoff(err error, failures int) time.Duration
}

// Source reads the logs of one runtime's instances. Both methods stop if emit
// returns an error.
type Source interface {
	// Read emits the lines written after the given time. If tail is not
	// negative, it emits only the last tail lines.
	Read(ctx context.Context, id string, after time.Time, tail int, emit func(api.LogLine) error) error
	// Follow emits lines as they are written, until ctx is done or the log
	// ends.
	Follow(ctx context.Context, id string, after time.Time, emit func(api.LogLine) error) error
}

// Service serves the node's log leases.
type Service struct {
	cfg Config

	wg     sync.WaitGroup
	mu     sync.Mutex
	leases map[string]*lease // by ID; completed leases remain while the server lists them
}

// New returns a Service with no leases.
func New(cfg Config) *Service { return &Service{cfg: cfg, leases: map[string]*lease{}} }

// lease is a log lease being served.
type lease struct {
	api.LogLease
	*Service
	startedAt time.Time // local time
	stop      context.CancelFunc
	expiry    *time.Timer // stops the lease unless the server extends it

	batchLimit atomic.Int64 // bytes; lowered after an HTTP 413

	mu  sync.Mutex // held while posting, to keep requests in order
	seq int64
}

// SetLeases starts or extends the listed leases and stops all others. Leases
// also stop when ctx is done.
func (s *Service) SetLeases(ctx context.Context, listed []api.LogLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, now := s.leases, s.cfg.Clock()
	s.leases = map[string]*lease{}
	for _, spec := range listed {
		ttl := spec.ExpiresAt.Sub(s.cfg.Server.Now())
		l := old[spec.ID]
		if l == nil || !l.expiry.Reset(ttl) {
			l = s.start(ctx, spec, now, ttl)
		}
		s.leases[spec.ID] = l
	}
	for id, l := range old {
		if s.leases[id] != l {
			l.expiry.Stop()
			l.stop()
		}
	}
}

func (s *Service) start(ctx context.Context, spec api.LogLease, now time.Time, ttl time.Duration) *lease {
	ctx, stop := context.WithCancel(ctx)
	l := &lease{
		LogLease: spec, Service: s, startedAt: now, stop: stop,
		expiry: time.AfterFunc(ttl, stop), seq: spec.Seq,
	}
	l.batchLimit.Store(maxBatchBytes)
	s.wg.Go(func() {
		defer stop()
		err := l.serve(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, api.NotFound) {
			s.cfg.Log.Warn("failed to send logs", "lease", l.ID, "app", l.App, "err", err)
		}
	})
	return l
}

// Wait blocks until all leases have stopped. Cancel the context passed to
// SetLeases first.
func (s *Service) Wait() { s.wg.Wait() }

func (l *lease) serve(ctx context.Context) error {
	if l.Follow {
		return l.follow(ctx)
	}
	instances, err := l.instances(ctx)
	if err == nil && len(instances) == 0 {
		err = errors.New("the app has no instances on this node")
		if len(l.Services) > 0 {
			err = fmt.Errorf("the app has no instances of %s on this node", strings.Join(l.Services, " or "))
		}
	}
	for _, inst := range instances {
		after := l.startTime(inst.ID)
		_, readErr := l.forwardLines(ctx, inst, after, func(emit func(api.LogLine) error) error {
			return l.source(inst).Read(ctx, inst.ID, after, l.tailLines(inst.ID), emit)
		})
		err = errors.Join(err, readErr)
	}
	end := api.PostLogRequest{End: true}
	if err != nil {
		end.Note = l.errorNote(err)
	}
	return l.post(ctx, end)
}

// listTimeout bounds the time a runtime may take to list instances.
const listTimeout = 10 * time.Second

// instances returns the instances of the lease's services, ordered by service,
// replica and age.
func (l *lease) instances(ctx context.Context) ([]workload.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	all, err := l.cfg.Apps.Instances(ctx, l.App)
	all = slices.DeleteFunc(slices.Clone(all), func(inst workload.Instance) bool {
		return len(l.Services) > 0 && !slices.Contains(l.Services, inst.Service)
	})
	slices.SortFunc(all, func(a, b workload.Instance) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), a.Replica-b.Replica, a.StartedAt.Compare(b.StartedAt))
	})
	return all, err
}

// errorNote formats an error as a message for the user who is viewing the logs.
func (l *lease) errorNote(err error) string {
	return api.Truncate(l.cfg.Apps.Masker(l.App).Mask(err.Error()), api.MaxMessage)
}

func (l *lease) source(inst workload.Instance) Source { return l.cfg.Sources[inst.Runtime] }

// tailLines returns the tail argument for Source.Read. A client that resumes an
// interrupted log stream gets every line that it missed.
func (l *lease) tailLines(instance string) int {
	if _, resumes := l.After[instance]; resumes || l.Tail == nil {
		return -1
	}
	return *l.Tail
}

// startTime returns the local time after which the instance's lines are
// wanted. The result is capped at the start of the lease, so that clock skew
// cannot cause new lines to be skipped.
func (l *lease) startTime(instance string) time.Time {
	if last, ok := l.After[instance]; ok {
		return last
	}
	if l.Since == nil {
		return time.Time{}
	}
	since := l.Since.Add(l.cfg.Clock().Sub(l.cfg.Server.Now()))
	if since.After(l.startedAt) {
		since = l.startedAt
	}
	return since.Add(-time.Nanosecond) // make the bound inclusive
}
