// Package report sends node events and changes in instance state to the server.
// See PROTOCOL.md, "Reports".
package report

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	// progressInterval is the minimum time between reports of deploy progress.
	progressInterval = time.Second
	// maxRejections is the number of rejected requests after which send stops
	// splitting a report.
	maxRejections = 50
)

// Config holds the dependencies of a Reporter.
type Config struct {
	Interval   time.Duration // between observations
	Apps       *app.Manager
	Dispatcher *dispatch.Dispatcher
	Journal    *journal.Journal
	Events     *Events
	Status     *status.Tracker
	Heartbeat  *status.HeartbeatTrigger
	Client     *serverclient.Client
	Runner     *loop.Runner
	Log        *slog.Logger
}

// Reporter observes the node's runtimes and instances and reports how they differ
// from the server's view.
type Reporter struct {
	cfg    Config
	wakeup loop.Signal
	view   serverView
}

// NewReporter returns a Reporter that drains cfg.Events.
func NewReporter(cfg Config) *Reporter {
	return &Reporter{cfg: cfg, wakeup: cfg.Events.wakeup}
}

// Run reports until ctx is done or the node is revoked.
func (r *Reporter) Run(ctx context.Context) error {
	return r.cfg.Runner.Run(ctx, "report", r.wakeup, r.step)
}

// Resync records the deployments that the server considered active at serverTime
// and reports every instance again. The server may have been replaced or restored
// from a backup.
func (r *Reporter) Resync(active []string, serverTime time.Time) {
	r.view.reset(active, serverTime)
	r.wakeup.Notify()
}

func (r *Reporter) step(ctx context.Context) (time.Duration, error) {
	versions, health := r.cfg.Apps.Runtimes()
	r.updateRuntimes(status.Runtimes{Versions: versions, Health: health})

	asOf := r.view.timestamp()
	observed := r.cfg.Apps.Observe()
	// Check for running commands first: a command that finishes before the call to
	// viewIsCurrent then shows up there as an unsent result. A command reports the
	// changes it made in its own result.
	delay := r.cfg.Interval
	if !r.cfg.Dispatcher.Idle() {
		observed.Complete, delay = false, min(delay, progressInterval)
	}
	var report api.Report
	if r.viewIsCurrent() {
		report = r.view.diff(asOf, observed)
	}
	report.Events = r.cfg.Events.take()
	if truncate(&report) {
		r.wakeup.Notify()
	}
	if itemCount(report) == 0 {
		return delay, nil
	}
	fault.CrashPoint("report built")
	return delay, r.send(ctx, report)
}

// viewIsCurrent reports whether r.view, the agent's copy of the server's records, can be
// compared with the node's state. That is not the case while a command result or a hello
// (a heartbeat that fully describes the node) is waiting to be sent, because either one
// changes the server's records.
func (r *Reporter) viewIsCurrent() bool {
	unsent, err := r.cfg.Journal.List(journal.Finished)
	return err == nil && len(unsent) == 0 && !r.cfg.Heartbeat.HelloPending()
}

// updateRuntimes triggers a heartbeat if a runtime's version or health changed.
func (r *Reporter) updateRuntimes(next status.Runtimes) {
	prev := r.cfg.Status.Runtimes()
	r.cfg.Status.SetRuntimes(next)
	versionsChanged := !maps.Equal(prev.Versions, next.Versions)
	if versionsChanged {
		r.cfg.Heartbeat.RequestHello()
	}
	if versionsChanged || !maps.Equal(prev.Health, next.Health) {
		r.cfg.Heartbeat.Wakeup.Notify()
	}
	for name, health := range next.Health {
		switch old, known := prev.Health[name]; {
		case health.Available && known && !old.Available:
			r.cfg.Log.Info("runtime is available again", "runtime", name)
		case !health.Available && health != old:
			r.cfg.Log.Warn("runtime is unavailable; will keep checking", "runtime", name, "err", health.Message)
		}
	}
}

// send posts a report. If it is rejected or too large, send bisects it so that one
// bad item does not block the rest. An item that the server rejects is dropped;
// one that a proxy blocks is retried later.
func (r *Reporter) send(ctx context.Context, report api.Report) (sendErr error) {
	pending := []api.Report{report}
	var blocked []api.Report
	for rejections := 0; len(pending) > 0 && rejections < maxRejections; {
		part := pending[0]
		_, err := serverclient.Call(ctx, r.cfg.Client, api.PostReport, part, 0)
		if err != nil && !retry.IsRejected(err) && !retry.IsTooLarge(err) {
			sendErr = err
			break
		}
		pending = pending[1:]
		if err == nil {
			fault.CrashPoint("report sent")
			r.view.markReported(part)
			continue
		}
		rejections++
		switch {
		case itemCount(part) > 1:
			pending = append(split(part), pending...)
		case retry.IsRejected(err):
			r.cfg.Log.Error("dropping a report item that the server rejected", "err", err, "events", part.Events,
				"deployments", part.Deployments, "unexpected_deployments", len(part.UnexpectedDeployments))
			r.cfg.Heartbeat.RequestHello() // refresh the list of active deployments
			r.view.markReported(part)
		default:
			r.cfg.Events.RecordTooLarge("a report")
			blocked, sendErr = append(blocked, part), err
		}
	}
	for _, part := range slices.Backward(append(blocked, pending...)) {
		r.cfg.Events.requeue(part.Events)
	}
	return sendErr
}
