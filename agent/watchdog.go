package agent

import (
	"context"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

const watchdogInterval = 5 * time.Second

// processWatchdog recovers apps that run as plain processes instead of containers.
// Each instance (replica) runs under its own supervisor process, and the watchdog
// restarts the instance if that supervisor has died. It does not depend on the server.
type processWatchdog struct {
	processes *process.Driver
	log       *slog.Logger
}

func (w processWatchdog) Run(ctx context.Context) error {
	var lastErr error
	for ctx.Err() == nil {
		started, err := w.processes.Recover()
		if len(started) > 0 {
			w.log.Warn("restarted instances that had lost their supervisor", "instances", started)
		}
		if err != nil && (lastErr == nil || lastErr.Error() != err.Error()) {
			w.log.Error("failed to restart instances; will retry", "err", err)
		}
		lastErr = err
		retry.Sleep(ctx, watchdogInterval)
	}
	return nil
}
