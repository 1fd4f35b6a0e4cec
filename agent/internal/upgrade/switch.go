package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	// maxAttempts limits how many consecutive attempts at an upgrade may fail without
	// downloading any new bytes. An attempt also counts if the agent exits during it.
	maxAttempts = 5
	// maxCommandWait is how long an upgrade waits for the node to be idle.
	maxCommandWait = time.Hour
	pollInterval   = 200 * time.Millisecond
)

// errRetry marks a failure that is worth retrying.
var errRetry = errors.New("the download did not finish")

// upgrade makes one attempt at an unfinished upgrade request. It returns nil if the
// request has now finished or the server canceled it, [ErrSwitched] if the agent must
// exit so that the new version starts, or another error if the caller should retry.
func (m *Manager) upgrade(ctx context.Context, desired api.DesiredVersion) error {
	v := versions.Version{RequestID: desired.ID, Version: desired.Version}
	if version, err := api.ParseVersion(desired.Version); err == nil {
		v.Version = version
	}
	if v.Version == m.cfg.Version {
		r, err := m.load()
		if err != nil {
			return err
		}
		r.Attempt = nil
		r.Finish(v, api.UpgradeSucceeded, "")
		return m.dir.Save(r)
	}

	attemptCtx, stop := m.whileRequested(ctx, desired.ID)
	defer stop()
	err := m.prepareAndSwitch(attemptCtx, v, desired.Binaries)
	switch {
	case err == nil:
		// A command may have started since the node was idle. The launcher limits
		// this wait.
		m.cfg.Commands.Drain()
		for !m.cfg.Commands.Idle() && ctx.Err() == nil {
			retry.Sleep(ctx, pollInterval)
		}
		return ErrSwitched
	case attemptCtx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errRetry), errors.Is(err, errUnreadable):
		return err
	}
	m.fail(v, err)
	return nil
}

// whileRequested returns a context that is canceled if the server withdraws or
// replaces the request. The caller must call stop.
func (m *Manager) whileRequested(ctx context.Context, id string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for polled := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, pollInterval) {
			if m.heartbeats().outdated && time.Since(polled) >= api.HeartbeatInterval {
				_, polled = m.cfg.Documents.Refresh(ctx), time.Now() // on failure, keep the previous document
			}
			if !m.isRequested(id) {
				cancel()
			}
		}
	}()
	return ctx, func() { cancel(); <-done }
}

func (m *Manager) isRequested(id string) bool {
	desired := m.cfg.Documents.Document().Desired
	return desired != nil && desired.ID == id
}

// prepareAndSwitch downloads and checks a version, and records it as the version that
// the launcher starts next, on trial. Only that last step affects the running agent.
func (m *Manager) prepareAndSwitch(ctx context.Context, v versions.Version, binaries []api.AgentBinary) error {
	if err := m.checkAllowed(); err != nil {
		return err
	}
	binary, err := selectBinary(binaries)
	if err != nil {
		return err
	}
	v.SHA256 = binary.SHA256
	if err := m.download(ctx, v, binary); err != nil {
		return err
	}
	fault.CrashPoint("upgrade_downloaded")
	if v.StateFormats, err = m.check(ctx, v); err != nil {
		return err
	}
	fault.CrashPoint("upgrade_tested")
	if err := m.dir.Reserve(); err != nil {
		return fmt.Errorf("reserve disk space for a rollback: %w", err)
	}
	if err := m.waitForCommands(ctx, v); err != nil {
		return err
	}
	if err := errors.Join(ctx.Err(), m.checkAllowed()); err != nil { // the tier may have been lowered
		return err
	}

	r, err := m.load()
	if err != nil {
		return err
	}
	r.InstalledVersion, r.Trial, r.Attempt = m.cfg.LauncherVersion, &versions.Trial{Version: v}, nil
	// A save that fails to sync the directory has still taken effect.
	if err := m.dir.Save(r); err != nil {
		if saved, loadErr := m.load(); saved.Trial == nil {
			return errors.Join(fmt.Errorf("select the new version: %w", err), loadErr)
		}
	}
	fault.CrashPoint("upgrade_switched")
	m.cfg.Log.Info("switching to another agent version", "version", v.Version)
	return nil
}

func (m *Manager) checkAllowed() error {
	if m.cfg.Disabled != "" {
		return fmt.Errorf("remote upgrades are disabled: %s", m.cfg.Disabled)
	}
	if tier := m.cfg.Node.Tier(); tier != nil && *tier < int(api.TierManage) {
		return fmt.Errorf("an upgrade requires tier %d, but this node allows tier %d", api.TierManage, *tier)
	}
	return nil
}

// selectBinary returns the binary for this machine.
func selectBinary(binaries []api.AgentBinary) (b api.AgentBinary, err error) {
	i := slices.IndexFunc(binaries, func(b api.AgentBinary) bool { return b.Platform() == platform })
	if i < 0 {
		return b, fmt.Errorf("the release has no binary for this node's platform, %s", platform)
	}
	switch b = binaries[i]; {
	case !versions.ValidDigest(b.SHA256):
		return b, fmt.Errorf("invalid digest %q", api.Truncate(b.SHA256, 100))
	case b.SizeBytes <= 0 || b.SizeBytes > api.MaxAgentBinary:
		return b, fmt.Errorf("invalid binary size of %d bytes (the limit is %d)", b.SizeBytes, api.MaxAgentBinary)
	}
	return b, nil
}

const platform = runtime.GOOS + "/" + runtime.GOARCH

// download counts an attempt and then downloads the rest of the binary.
func (m *Manager) download(ctx context.Context, v versions.Version, binary api.AgentBinary) error {
	path := m.dir.Binary(v.SHA256)
	r, err := m.load()
	if err != nil {
		return err
	}
	if r.Attempt == nil || r.Attempt.RequestID != v.RequestID {
		r.Attempt = &versions.Attempt{Version: v}
	}
	a := r.Attempt
	if n := file.PartialSize(path); n > a.DownloadedBytes {
		a.Count, a.DownloadedBytes = 0, n
	}
	if a.Count++; a.Count > maxAttempts {
		return fmt.Errorf("the agent was interrupted %d times while preparing the upgrade", maxAttempts)
	}
	if err := m.dir.Save(r); err != nil {
		return fmt.Errorf("record the upgrade: %w", err)
	}
	fault.CrashPoint("upgrade_started")
	m.prune(r)
	m.cfg.Log.Info("downloading another agent version", "version", v.Version, "attempt", a.Count)
	m.reportProgress(ctx, v, api.UpgradeDownloading,
		fmt.Sprintf("%d of %d MiB", file.PartialSize(path)>>20, binary.SizeBytes>>20))

	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	err = file.Download(ctx, m.cfg.Server,
		api.Archive{FileID: binary.SHA256, SHA256: binary.SHA256, SizeBytes: binary.SizeBytes}, path)
	switch {
	case err == nil:
		return makeExecutable(path)
	case ctx.Err() == nil:
		return fmt.Errorf("download the binary: %w", err)
	case a.Count < maxAttempts || file.PartialSize(path) > a.DownloadedBytes:
		return fmt.Errorf("%w: %w", errRetry, err)
	}
	return fmt.Errorf("the download made no progress in %d attempts: %w", maxAttempts, err)
}

// makeExecutable sets the mode of a binary and makes it durable. The agent also runs
// its binary as other users, in containers.
func makeExecutable(path string) error {
	binary, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(binary.Chmod(0o755), binary.Sync(), binary.Close(),
		durable.SyncDir(filepath.Dir(filepath.Dir(path))))
}

// check verifies that a downloaded binary can replace this one, and returns the state
// formats that it reads.
func (m *Manager) check(ctx context.Context, v versions.Version) ([]int, error) {
	path := m.dir.Binary(v.SHA256)
	if err := m.dir.Verify(v.SHA256); err != nil {
		return nil, err
	}
	if err := checkPlatform(path); err != nil {
		return nil, err
	}
	info, err := selfTest(ctx, path, min(maxSelfTestDuration, m.cfg.Timeout))
	if err != nil {
		return nil, err
	}
	format, err := state.Format(m.cfg.StateDir)
	if err != nil {
		return nil, err
	}
	return info.StateFormats, checkBuild(info, v.Version, format)
}

func (m *Manager) waitForCommands(ctx context.Context, v versions.Version) error {
	if !m.cfg.Commands.Idle() {
		m.reportProgress(ctx, v, api.UpgradeWaiting, "waiting for running commands to finish")
	}
	for started := time.Now(); !m.cfg.Commands.Idle() && ctx.Err() == nil; retry.Sleep(ctx, pollInterval) {
		if time.Since(started) >= maxCommandWait {
			return fmt.Errorf("commands were still running after %v; upgrade again when the node is idle", maxCommandWait)
		}
	}
	return nil
}
