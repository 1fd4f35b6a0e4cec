package logs

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
)

// look is the time between two looks at which instances there are.
const look = 2 * time.Second

// trail is how far a lease is with the log of one instance.
type trail struct {
	after   time.Time
	started time.Time // the life of the instance that was read last
	ended   chan struct{}
	err     error  // with which that ended
	said    string // the last note about it
}

// follow sends what the instances of an app write, also of those that come
// while it is at it, and of one that is started again.
func (l *lease) follow(ctx context.Context) error {
	trails, said := map[string]*trail{}, ""
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		found, err := l.instances(ctx)
		l.note(ctx, &said, err)
		for _, one := range found {
			t := trails[one.DeploymentID]
			if t == nil {
				t = &trail{after: l.from(one.DeploymentID)}
				trails[one.DeploymentID] = t
			}
			if !t.due(one) {
				continue
			}
			t.ended = make(chan struct{})
			wg.Go(func() {
				defer close(t.ended)
				t.after, t.err = l.pump(ctx, one.DeploymentID, t.after, func(put func(api.LogLine) error) error {
					return l.source(one).Follow(ctx, one.Instance.ID, t.after, put)
				})
				l.note(ctx, &t.said, t.err)
			})
		}
		rest(ctx, look)
	}
	return ctx.Err()
}

// due reports whether the log of an instance is to be opened, for the first time
// or again: one that runs may write more, and one that was started since has
// written something.
func (t *trail) due(now api.DeploymentReport) bool {
	var started time.Time
	if now.Instance.StartedAt != nil {
		started = *now.Instance.StartedAt
	}
	if t.ended != nil {
		select {
		case <-t.ended:
		default:
			return false
		}
		if errors.Is(t.err, docker.LogsUnavailable) || now.State != api.DeploymentRunning && started.Equal(t.started) {
			return false
		}
	}
	t.started = started
	return true
}

// note says why there are no lines, once for as long as that is the reason.
func (l *lease) note(ctx context.Context, said *string, err error) {
	text := ""
	if err != nil {
		text = api.Truncate(err.Error(), api.MaxMessage)
	}
	news := text != "" && text != *said
	*said = text
	if news && ctx.Err() == nil {
		_ = l.post(ctx, api.PostLogRequest{Note: text}) // if the lease has ended, ctx has too
	}
}
