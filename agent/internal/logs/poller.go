package logs

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// LeasePoller fetches the node's log leases and passes them to a Service. A log lease
// is a time-limited request from the server to send an app's logs.
type LeasePoller struct {
	service  *Service
	client   *serverclient.Client
	runner   *loop.Runner
	interval time.Duration
	wakeup   loop.Signal

	throttle loop.Throttle // applies to fetches that find no change
	cursor   atomic.Int64  // cursor of the last fetch
}

// NewLeasePoller returns a LeasePoller that fetches at least once per interval.
func NewLeasePoller(
	service *Service, client *serverclient.Client, runner *loop.Runner, interval time.Duration,
) *LeasePoller {
	return &LeasePoller{service: service, client: client, runner: runner, interval: interval, wakeup: loop.NewSignal()}
}

// Run polls until ctx is done or the node is revoked, then stops all leases.
func (p *LeasePoller) Run(ctx context.Context) error {
	defer p.service.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return p.runner.Run(ctx, "logs", p.wakeup, p.step)
}

// ObserveCursor triggers a fetch if cursor, the server's version number for the list of
// leases, has changed since the last fetch. It is safe for concurrent use.
func (p *LeasePoller) ObserveCursor(cursor int64) {
	if cursor != p.cursor.Load() {
		p.wakeup.Notify()
	}
}

func (p *LeasePoller) step(ctx context.Context) (time.Duration, error) {
	res, err := serverclient.Call(ctx, p.client, api.ListLogLeases, api.LogLeasesRequest{}, 0)
	if errors.Is(err, api.NotFound) {
		return p.interval, nil // the server does not support logs
	}
	if err != nil {
		return 0, err
	}
	p.service.SetLeases(ctx, res.Leases)
	if p.cursor.Swap(res.Cursor) == res.Cursor {
		p.throttle.Wait(ctx)
	}
	if len(res.Leases) == 0 {
		return p.interval, nil
	}
	return api.LogLeaseTTL / 3, nil // extend the leases well before they expire
}
