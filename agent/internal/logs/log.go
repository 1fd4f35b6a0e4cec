// Package logs brings what the node's apps write to whoever reads it, for as long
// as somebody does (PROTOCOL.md section 8.1). It waits for no command, and no
// command waits for it.
package logs

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Config is what a Service needs to know.
type Config struct {
	// Instances are those of an app that are here, the oldest first.
	Instances func(ctx context.Context, app string) ([]api.DeploymentReport, error)
	Sources   map[api.Runtime]Source
	// Post sends lines to the server, once.
	Post    func(context.Context, api.PostLogRequest) error
	Backoff func(err error, failures int) time.Duration
	Clock   func() time.Time // that of the lines
	Server  func() time.Time // the server's
	Log     *slog.Logger
}

// Source has what the instances of a runtime wrote. put's error ends a call.
type Source interface {
	// Read gives put what an instance wrote after a moment: all of it, or the
	// last most lines where most is not below 0.
	Read(ctx context.Context, id string, after time.Time, most int, put func(api.LogLine) error) error
	// Follow goes on with what it writes, until ctx ends or nothing more can
	// come for now.
	Follow(ctx context.Context, id string, after time.Time, put func(api.LogLine) error) error
}

// Service serves the leases of the node.
type Service struct {
	cfg Config

	wg   sync.WaitGroup
	mu   sync.Mutex
	held map[string]*lease // by id; also those that are served to their end, while they are listed
}

// New makes a Service that serves nobody yet.
func New(cfg Config) *Service { return &Service{cfg: cfg, held: map[string]*lease{}} }

// lease is one that is being served.
type lease struct {
	api.LogLease
	*Service
	began time.Time // by the clock of the lines
	stop  context.CancelFunc
	until *time.Timer // ends it when it is not listed any more, and nobody can say so

	mu sync.Mutex // held while posting, so that posts arrive in their order
	n  int64
}

// SetLeases serves the leases that are listed, and stops serving all others. What it
// begins ends with ctx.
func (s *Service) SetLeases(ctx context.Context, listed []api.LogLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, now := s.held, s.cfg.Clock()
	s.held = map[string]*lease{}
	for _, one := range listed {
		left := one.ExpiresAt.Sub(s.cfg.Server())
		l := old[one.ID]
		if l == nil || !l.until.Reset(left) {
			l = s.begin(ctx, one, now, left)
		}
		s.held[one.ID] = l
	}
	for id, l := range old {
		if s.held[id] != l {
			l.until.Stop()
			l.stop()
		}
	}
}

func (s *Service) begin(ctx context.Context, one api.LogLease, now time.Time, left time.Duration) *lease {
	ctx, stop := context.WithCancel(ctx)
	l := &lease{LogLease: one, Service: s, began: now, stop: stop, until: time.AfterFunc(left, stop), n: one.Seq}
	s.wg.Go(func() {
		defer stop()
		err := l.serve(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, api.NotFound) {
			s.cfg.Log.Warn("log not sent", "lease", l.ID, "app", l.AppID, "err", err)
		}
	})
	return l
}

// Wait returns when nothing is served any more, which the end of Keep's ctx
// brings about.
func (s *Service) Wait() { s.wg.Wait() }

func (l *lease) serve(ctx context.Context) error {
	if l.Follow {
		return l.follow(ctx)
	}
	found, err := l.instances(ctx)
	if err == nil && len(found) == 0 {
		err = errors.New("there is no instance of it on this node")
	}
	for _, one := range found {
		after := l.from(one.DeploymentID)
		_, failure := l.pump(ctx, one.DeploymentID, after, func(put func(api.LogLine) error) error {
			return l.source(one).Read(ctx, one.Instance.ID, after, l.most(), put)
		})
		err = errors.Join(err, failure)
	}
	end := api.PostLogRequest{End: true}
	if err != nil {
		end.Note = api.Truncate(err.Error(), api.MaxMessage)
	}
	return l.post(ctx, end)
}

// patience is how long a runtime may take to say which instances there are.
const patience = 10 * time.Second

func (l *lease) instances(ctx context.Context) ([]api.DeploymentReport, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return l.cfg.Instances(ctx, l.AppID)
}

func (l *lease) source(of api.DeploymentReport) Source { return l.cfg.Sources[of.Instance.Runtime] }

// most is the tail, as sources have it.
func (l *lease) most() int {
	if l.Tail == nil {
		return -1
	}
	return *l.Tail
}

// from is behind which moment the lines of a deployment are wanted, by the clock
// that they have. Whatever the server's clock shows, it is not to come yet: else
// what is written until then would be missing.
func (l *lease) from(deployment string) time.Time {
	if last, ok := l.After[deployment]; ok {
		return last
	}
	if l.Since == nil {
		return time.Time{}
	}
	since := l.Since.Add(l.cfg.Clock().Sub(l.cfg.Server()))
	if since.After(l.began) {
		since = l.began
	}
	return since.Add(-time.Nanosecond) // that moment included
}
