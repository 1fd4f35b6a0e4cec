// Package upgrade moves the agent to the version that the server requests. It
// downloads and checks the binary, records it as the version to run and stops the
// agent, so that the launcher (the installed binary) starts the new version.
// That version runs on trial: it must stay connected to the server for a trial period,
// or the launcher rolls it back. See PROTOCOL.md, "Agent upgrades".
package upgrade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// ErrSwitched is returned by [Manager.Run] when the agent must stop so that another
// version can start.
var ErrSwitched = errors.New("switching to another agent version")

// Documents supplies the verified upgrade document, in which the server names the
// agent version that the node should run.
type Documents interface {
	// Document returns nil if this process has not fetched the document.
	Document() *api.UpgradeDocument
	// Refresh fetches the document.
	Refresh(context.Context) error
}

// Server receives upgrade reports and serves agent binaries. The file ID of a binary
// is its digest.
type Server interface {
	file.Source
	Report(context.Context, api.UpgradeReport) error
}

// Commands is the agent's command dispatcher.
type Commands interface {
	// Idle reports whether no commands are running or queued.
	Idle() bool
	// Drain leaves new commands to the next agent process.
	Drain()
}

// TierSource supplies the node's tier (privilege level), or nil if there is no limit.
type TierSource interface {
	Tier() *int
}

// Config holds the dependencies of a [Manager].
type Config struct {
	StateDir string
	// Version is the version of this agent.
	Version string
	// LauncherVersion is the version of the installed binary.
	LauncherVersion string
	// Child reports whether the launcher started this agent from the versions
	// directory. Only such an agent can be on trial.
	Child bool
	// Disabled is the reason to refuse upgrades, or "".
	Disabled string
	// TrialPeriod is how long a new version must stay connected to be confirmed.
	TrialPeriod time.Duration
	// Timeout is the launcher's deadline for a trial. It also limits each attempt
	// at a download.
	Timeout time.Duration

	Documents Documents
	// Wakeup is notified when the document changes.
	Wakeup loop.Signal
	// Heartbeat causes an immediate heartbeat when notified.
	Heartbeat loop.Signal
	Server    Server
	Commands  Commands
	Node      TierSource
	Jitter    *retry.Jitter
	Log       *slog.Logger
}

// Manager carries out upgrade requests, one at a time.
type Manager struct {
	cfg Config
	dir versions.Dir

	// unsaved is a failure that could not be written, typically to a full disk.
	unsaved *failure
	// reported holds the reports that the server has accepted since reportedAt, while
	// the document's cursor was reportedCursor.
	reported       map[api.UpgradeReport]bool
	reportedAt     time.Time
	reportedCursor int64

	mu         sync.Mutex
	connection connection
}

// failure is the reason why a request failed before the switch.
type failure struct {
	version versions.Version
	reason  string
}

// connection summarizes the heartbeats of this process.
type connection struct {
	firstAccepted, lastAccepted time.Time
	err                         error // of the last heartbeat
	outdated                    bool  // the server's last response was 426 Upgrade Required
}

// New returns a Manager.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, dir: versions.In(cfg.StateDir), reported: map[api.UpgradeReport]bool{}}
}

// Disabled returns the reason why the agent refuses upgrades, or "".
func (m *Manager) Disabled() string { return m.cfg.Disabled }

// RecordHeartbeat records the result of a heartbeat. It is safe for concurrent use.
func (m *Manager) RecordHeartbeat(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &m.connection
	c.err = err
	switch {
	case errors.Is(err, api.UpgradeRequired):
		c.outdated = true
		m.cfg.Wakeup.Notify()
	case err == nil:
		c.outdated, c.lastAccepted = false, time.Now()
		if c.firstAccepted.IsZero() {
			c.firstAccepted = c.lastAccepted
			m.cfg.Wakeup.Notify()
		}
	}
}

func (m *Manager) heartbeats() connection {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.connection
}

// Run completes this agent's trial, if it is on one, and then carries out requests
// until ctx is done. It returns [ErrSwitched] after selecting another version.
func (m *Manager) Run(ctx context.Context) error {
	r, err := m.load()
	for failures := 1; err != nil; failures++ {
		m.cfg.Log.Warn("upgrades are unavailable; retrying", "err", err)
		if retry.Sleep(ctx, m.cfg.Jitter.Backoff(err, failures)); ctx.Err() != nil {
			return nil
		}
		r, err = m.load()
	}
	if t := r.Trial; t != nil && m.cfg.Child && t.Version.Version == m.cfg.Version {
		m.runTrial(ctx, t.Version)
	}
	if r, err := m.load(); err == nil {
		m.prune(r) // a crash may have interrupted the last cleanup
	}
	for failures := 0; ctx.Err() == nil; {
		delay, err := m.step(ctx)
		switch {
		case errors.Is(err, ErrSwitched), errors.Is(err, api.NodeRevoked):
			return err
		case err == nil:
			failures = 0
		case ctx.Err() == nil:
			failures++
			delay = m.cfg.Jitter.Backoff(err, failures)
			if failures == 1 || failures%10 == 0 {
				m.cfg.Log.Warn("upgrade step failed; retrying", "failures", failures, "err", err)
			}
		}
		m.cfg.Wakeup.Wait(ctx, delay)
	}
	return nil
}

// step carries out the current request, if it is new, and reports outcomes. It
// returns the time until the next step.
func (m *Manager) step(ctx context.Context) (time.Duration, error) {
	delay, c := api.ResyncInterval, m.heartbeats()
	if c.outdated { // heartbeats are rejected, so poll for a new document
		delay = api.HeartbeatInterval
		if err := m.cfg.Documents.Refresh(ctx); err != nil {
			return 0, err
		}
	}
	doc := m.cfg.Documents.Document()
	r, err := m.load()
	switch {
	case err != nil:
		return 0, err
	case doc == nil && c.firstAccepted.IsZero():
		return delay, nil // not connected yet
	case r.Trial != nil: // the launcher has not been able to record its rollback yet
		return min(api.HeartbeatInterval, m.cfg.Timeout), nil
	case doc == nil:
	case doc.Desired == nil && r.Attempt != nil: // the server withdrew the request
		r.Attempt = nil
		if err := m.dir.Save(r); err != nil {
			return 0, err
		}
		m.prune(r)
	case doc.Desired != nil:
		if _, finished := r.Outcome(doc.Desired.ID); finished {
			break
		}
		if err := m.upgrade(ctx, *doc.Desired); err != nil {
			return 0, err
		}
	}
	return delay, m.reportOutcomes(ctx, doc)
}

// errUnreadable wraps an I/O error from reading the upgrade record. Such an error is
// retried and does not mark the upgrade request as failed.
var errUnreadable = errors.New("cannot read the upgrade record")

// load reads the upgrade record from disk and adds any failure that could not be saved
// earlier. It returns [errUnreadable] if the record cannot be read.
func (m *Manager) load() (versions.Record, error) {
	r, err := m.dir.Load(m.cfg.Log)
	if err != nil {
		return r, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if f := m.unsaved; f != nil {
		r.Finish(f.version, api.UpgradeFailed, f.reason)
		if m.dir.Save(r) == nil {
			m.unsaved = nil
		}
	}
	return r, nil
}

// fail records that a request failed, so that it is not attempted again.
func (m *Manager) fail(v versions.Version, cause error) {
	m.cfg.Log.Error("upgrade failed", "version", v.Version, "err", cause)
	m.unsaved = &failure{v, cause.Error()}
	r, err := m.load()
	fault.CrashPoint("upgrade_failed")
	if err == nil { // otherwise, the next load saves the failure
		m.prune(r)
	}
}

// prune deletes unused binaries. It does nothing if the record does not match this
// process, as after the record was lost, because the running binary is still needed
// to start supervisors.
func (m *Manager) prune(r versions.Record) {
	if r.Trial != nil && !m.cfg.Child || r.Selected() == nil && m.cfg.Child {
		return
	}
	if err := m.dir.Prune(r); err != nil {
		m.cfg.Log.Warn("failed to delete unused agent versions", "err", err)
	}
}

// recentOutcomes is the number of upgrade outcomes that the launcher can record while
// no agent is able to report them: one each for the version on trial, the active
// version and the fallback version.
const recentOutcomes = 3

// reportOutcomes reports the most recent outcomes and that of the document's request.
// Reports are idempotent. They are repeated after a restart, a change of the document
// and at every resync, because a restored server may have lost them.
func (m *Manager) reportOutcomes(ctx context.Context, doc *api.UpgradeDocument) error {
	if doc == nil {
		doc = &api.UpgradeDocument{Cursor: m.reportedCursor}
	}
	if doc.Cursor != m.reportedCursor || time.Since(m.reportedAt) >= api.ResyncInterval {
		clear(m.reported)
		m.reportedAt, m.reportedCursor = time.Now(), doc.Cursor
	}
	r, err := m.load()
	if err != nil {
		return err
	}
	outcomes := r.Outcomes
	for i, o := range outcomes {
		requested := doc.Desired != nil && doc.Desired.ID == o.RequestID
		if o.State == api.UpgradeSucceeded && o.Version != m.cfg.Version {
			if !requested {
				continue
			}
			o.State = api.UpgradeFailed
			o.Message = fmt.Sprintf("the node was upgraded to %s, but has since moved to %s", o.Version, m.cfg.Version)
		}
		report := m.newReport(o.RequestID, o.State, o.Message)
		if m.reported[report] || !requested && i < len(outcomes)-recentOutcomes {
			continue
		}
		if err := m.cfg.Server.Report(ctx, report); err != nil && !retry.IsRejected(err) {
			return fmt.Errorf("report the outcome: %w", err)
		}
		fault.CrashPoint("upgrade_reported")
		m.reported[report] = true
	}
	return nil
}

func (m *Manager) newReport(id string, state api.UpgradeState, message string) api.UpgradeReport {
	return api.UpgradeReport{ID: id, State: state, RunningVersion: m.cfg.Version, Message: message}
}

// reportProgress reports an intermediate state of an upgrade. A failed report is not
// retried.
func (m *Manager) reportProgress(ctx context.Context, v versions.Version, state api.UpgradeState, message string) {
	ctx, cancel := context.WithTimeout(ctx, min(10*time.Second, m.cfg.Timeout/10))
	defer cancel()
	if err := m.cfg.Server.Report(ctx, m.newReport(v.RequestID, state, message)); err != nil {
		m.cfg.Log.Debug("failed to report upgrade progress", "err", err)
	}
}
