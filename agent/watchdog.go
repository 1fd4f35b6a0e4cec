package agent

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

const watchdogInterval = 5 * time.Second

// processWatchdog restarts process instances that have lost their supervisor. It
// does not depend on the server.
type processWatchdog struct {
	apps *app.Service
}

func (w processWatchdog) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		w.apps.RecoverProcesses()
		retry.Sleep(ctx, watchdogInterval)
	}
	return nil
}
