package upgrade

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// trial tracks the trial period of a newly upgraded agent. Unless the agent confirms in
// time that its version works, the launcher rolls back to the previous version.
type trial struct {
	*Manager
	version versions.Version

	connected               bool // a heartbeat has been accepted
	finalHeartbeatRequested bool
	extendedAt              time.Time

	fetchErr      error // of the last request for the upgrade document
	fetchFailures int
	nextFetchAt   time.Time
}

// runTrial returns once v, the running version, is confirmed or ctx is done. It has
// no timeout, because the launcher enforces the deadline.
func (m *Manager) runTrial(ctx context.Context, v versions.Version) {
	m.cfg.Log.Info("this version is on trial", "version", v.Version, "period", m.cfg.TrialPeriod.String())
	t := &trial{Manager: m, version: v}
	for logged := false; ctx.Err() == nil; retry.Sleep(ctx, min(pollInterval, m.cfg.TrialPeriod/4)) {
		confirmed, err := t.step(ctx)
		if confirmed {
			return
		}
		if err != nil && !logged {
			m.cfg.Log.Error("failed to update the upgrade record; will retry", "err", err)
			logged = true
		}
	}
}

// step confirms the version if the server has accepted heartbeats that span the trial
// period and the agent has fetched its upgrade document (the server's upgrade request
// for this node). The fetch shows that this version could be upgraded again.
func (t *trial) step(ctx context.Context) (confirmed bool, err error) {
	c := t.heartbeats()
	if !c.firstAccepted.IsZero() && !t.connected {
		t.connected = true
		fault.CrashPoint("upgrade_connected")
		t.reportProgress(ctx, t.version, api.UpgradeTrial, "")
	}
	fetched := t.connected && t.fetchDocument(ctx)
	if fetched && c.lastAccepted.Sub(c.firstAccepted) >= t.cfg.TrialPeriod {
		err := t.confirm()
		return err == nil, err
	}
	if t.connected && !t.finalHeartbeatRequested && time.Since(c.firstAccepted) >= t.cfg.TrialPeriod {
		t.finalHeartbeatRequested = true
		t.cfg.Heartbeat.Notify() // the next regular heartbeat may be after the deadline
	}
	return false, t.recordError(cmp.Or(c.err, t.fetchErr))
}

func (t *trial) fetchDocument(ctx context.Context) (fetched bool) {
	if t.cfg.Documents.Document() == nil && !time.Now().Before(t.nextFetchAt) {
		t.fetchErr = t.cfg.Documents.Refresh(ctx)
		t.fetchFailures++
		t.nextFetchAt = time.Now().Add(t.cfg.Jitter.Backoff(t.fetchErr, t.fetchFailures))
	}
	if fetched = t.cfg.Documents.Document() != nil; fetched {
		t.fetchErr = nil
	}
	return fetched
}

// recordError saves the error that is delaying the trial in the upgrade record, where
// the launcher can read it. It extends the trial if the cause is an overloaded server.
func (t *trial) recordError(cause error) error {
	if cause == nil || errors.Is(cause, context.Canceled) {
		return nil
	}
	r, err := t.load()
	if err != nil {
		return err
	}
	message := api.Truncate(cause.Error(), 1000)
	extend := retry.IsOverloaded(cause) && time.Since(t.extendedAt) >= t.cfg.Timeout/5
	if r.Trial == nil || r.Trial.LastError == message && !extend {
		return nil
	}
	r.Trial.LastError = message
	if extend {
		r.Trial.Extensions++
		t.extendedAt = time.Now()
	}
	return t.dir.Save(r)
}

// confirm makes the version on trial the active one. From here on, it may migrate the
// state directory to a newer format.
func (t *trial) confirm() error {
	fault.CrashPoint("upgrade_confirming")
	r, err := t.load()
	if err != nil {
		return err
	}
	if r.Trial != nil {
		r.Fallback = r.Active
	}
	r.InstalledVersion, r.Active, r.Trial = t.cfg.LauncherVersion, &t.version, nil
	r.Finish(t.version, api.UpgradeSucceeded, "")
	if err := t.dir.Save(r); err != nil {
		return err
	}
	fault.CrashPoint("upgrade_confirmed")
	t.cfg.Log.Info("upgrade confirmed", "version", t.version.Version)
	return nil
}
