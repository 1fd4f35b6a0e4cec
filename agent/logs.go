package agent

import (
	"context"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

// listLeases learns which logs are wanted. While some are, it asks again well
// before the leases end.
func (a *Agent) listLeases(ctx context.Context) (time.Duration, error) {
	res, err := link.Call(ctx, a.link, api.ListLogLeases, api.LogLeasesRequest{}, 0)
	if errors.Is(err, api.NotFound) {
		return a.cfg.Intervals.Refetch, nil // a server that is older than logs
	}
	if err != nil {
		return 0, err
	}
	a.logs.SetLeases(ctx, res.Leases)
	a.mu.Lock()
	same := a.noticed.listed == res.Cursor
	a.noticed.listed = res.Cursor
	a.mu.Unlock()
	if same {
		onceASecond(ctx, &a.sameAt)
	}
	if len(res.Leases) == 0 {
		return a.cfg.Intervals.Refetch, nil
	}
	return api.LogLeaseTTL / 3, nil
}

func (a *Agent) postLog(ctx context.Context, p api.PostLogRequest) error {
	_, err := link.Call(ctx, a.link, api.PostLog, p, 0)
	return err
}
