package server

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/alert"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/history"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxInitialJobDelay bounds the wait before a job's first run, so that history
// is pruned even on a server that restarts often.
const maxInitialJobDelay = 30 * time.Second

// A job is periodic background work. It is idempotent, so a failed run is logged
// and retried at the next interval.
type job struct {
	name     string
	interval time.Duration
	run      func(context.Context) error
}

// runServerJobs does the background work that every server runs, until ctx is done.
// Work that reads or changes a server's own memory or files belongs here.
func (s *Server) runServerJobs(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.svc.Hub.Run(ctx) })
	wg.Go(func() { s.svc.Logs.Run(ctx) })
	wg.Go(func() { s.svc.Transfers.Run(ctx) })
	wg.Go(func() { s.svc.Presence.Run(ctx) })
	s.runJobs(ctx, []job{
		{"share node status", s.cfg.Intervals.Flush, s.svc.Presence.FlushStatus},
		{"flush heartbeats", s.cfg.Intervals.Flush, s.svc.Presence.FlushHeartbeats},
		{"update the heartbeat interval", s.cfg.Intervals.Sweep, s.svc.Presence.UpdateInterval},
		{"compare servers", 15 * time.Second, s.svc.Membership.LogWarnings},
		{"log overload", s.cfg.Intervals.Sweep, admission.NewMonitor(s.svc.Limiters, s.cfg.Log).Check},
		// A log lease is a time-limited request for an agent to send logs.
		{"sweep log leases", s.cfg.Intervals.Sweep, s.svc.Logs.Sweep},
		{"checkpoint audit log", time.Second, s.svc.Audit.Checkpoint},
		{"flush audit rejection counts", audit.TickInterval, s.svc.Audit.Tick},
		{"flush operator token usage", time.Minute, s.svc.Operators.Flush},
		{"reload the TLS certificate", s.cfg.Intervals.Sweep, s.reloadCertificate},
		{"reload the fleet keys", s.cfg.Intervals.Sweep, s.authority.Refresh},
		{"flush metrics history", history.FlushInterval, s.svc.History.Flush},
		{"flush traffic history", history.TrafficFlushInterval, s.svc.Traffic.Flush},
		{"prune traffic history", time.Hour, s.svc.Traffic.Prune},
		{"renew bundled agent releases", release.RenewInterval, s.svc.Releases.RenewBundled},
	})
}

// runLeaderJobs does the background work of the leader until ctx is done. It is
// called each time this server becomes the leader. The work must remain correct
// if the previous leader has not stopped yet.
func (s *Server) runLeaderJobs(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	s.svc.Alerts.ResetTimers()
	wg.Go(func() { s.svc.Controller.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.BuildQueue.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Pipeline.Run(ctx) })
	wg.Go(func() { s.svc.Databases.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Backups.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Notifier.Run(ctx) })
	s.runJobs(ctx, []job{
		{"mark nodes offline", s.cfg.Intervals.Sweep, s.svc.Presence.Sweep},
		{"expire duplicate agents", s.cfg.Intervals.Sweep, s.svc.Heartbeats.Sweep},
		{"delete unused pending nodes", s.cfg.Intervals.Sweep, s.svc.Enroll.Sweep},
		{"expire commands", s.cfg.Intervals.Sweep, s.svc.Commands.Expire},
		{"advance batches", s.cfg.Intervals.Sweep, s.svc.Commands.Advance},
		{"sweep agent upgrades", s.cfg.Intervals.Sweep, s.svc.Upgrades.Sweep},
		{"refresh gateway routes", ingress.GatewaySweepInterval, s.svc.Ingress.SweepGateways},
		{"prune inventory snapshots", s.cfg.Intervals.Sweep, s.svc.Inventories.Prune},
		{"evaluate alerts", alert.Interval, s.svc.Alerts.Evaluate},
		{"prune console sessions", time.Hour, s.svc.Operators.PruneSessions},
		{"prune metrics history", time.Hour, s.svc.History.Prune},
		{"prune idempotency keys", time.Hour, s.svc.Idempotency.Sweep},
		{"prune agent releases", time.Hour, s.svc.Releases.Sweep},
		{"prune request nonces", time.Minute, s.svc.ReplayCache.Prune},
		{"prune unused files", time.Hour, s.svc.Files.Sweep},
		{"collect registry garbage", time.Hour, s.svc.Registry.Sweep},
		{"prune secret reads and deliveries", time.Hour, s.svc.Secrets.Sweep},
		{"prune database logs", time.Hour, s.svc.Databases.PruneLogs},
		{"prune builds", time.Hour, s.svc.Builds.Prune},
		{"prune SSH grants", time.Hour, s.svc.Access.Sweep},
		{"purge removed nodes", time.Hour, s.svc.Enroll.Purge},
		{"warn about a paused fleet", time.Hour, s.warnIfPaused},
		{"prune history", time.Hour, s.pruneHistory},
	})
}

// runJobs runs each job at its interval until ctx is done.
func (s *Server) runJobs(ctx context.Context, jobs []job) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, job := range jobs {
		wg.Go(func() {
			tick := time.NewTicker(min(job.interval, maxInitialJobDelay))
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				tick.Reset(job.interval)
				if err := job.run(ctx); err != nil && ctx.Err() == nil {
					s.cfg.Log.Error("background job failed; will retry", "job", job.name, "err", err)
				}
			}
		})
	}
}

// warnIfPaused reminds the operator to resume the fleet after a restore.
func (s *Server) warnIfPaused(ctx context.Context) error {
	paused, err := fleetpause.Active(ctx, s.store)
	if paused {
		s.cfg.Log.Warn("automatic changes are paused after a restore; " +
			"review `beckon fleet diff`, then run `beckon fleet resume`")
	}
	return err
}

// pruneHistory applies the retention limits. Commands are pruned first because
// deployments refer to them.
func (s *Server) pruneHistory(ctx context.Context) error {
	retention := store.Retention{Age: time.Duration(s.cfg.RetentionDays) * 24 * time.Hour, Rows: s.cfg.RetentionRows}
	return errors.Join(
		s.svc.Commands.Prune(ctx, retention),
		s.svc.Apps.Prune(ctx, retention),
		s.svc.Operations.Prune(ctx, retention),
		s.svc.Upgrades.Prune(ctx, retention),
		s.svc.Alerts.Prune(ctx, retention),
		s.svc.Events.Prune(ctx, retention),
	)
}
