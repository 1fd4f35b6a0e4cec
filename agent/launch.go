package agent

import (
	"context"
	"errors"
	"os"
	"runtime"

	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/launcher"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/upgrade"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
)

// ErrUnsupportedFormat is returned for a state directory that a newer version of the
// agent has migrated.
var ErrUnsupportedFormat = state.ErrUnsupportedFormat

// ExitError is returned by [Launch] when the process should exit with a given code.
type ExitError = launcher.ExitError

// BuildInfo describes an agent binary. "beckon-agent self-test" prints it.
type BuildInfo = versions.BuildInfo

// DescribeBuild returns the BuildInfo of the running binary with the given version.
func DescribeBuild(version string) BuildInfo { return versions.Self(version) }

// Launch runs the agent with support for remote upgrades until ctx is done. If an
// upgrade has selected another version, this process acts as its launcher: it runs
// that binary with args as a child process, and rolls back if the child fails. Launch
// returns the same errors as [New] and [Agent.Run], or an [*ExitError].
//
// The process must do nothing else, because Launch reaps all of its child processes.
func Launch(ctx context.Context, cfg Config, args []string) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if cfg.launcherVersion, cfg.child = os.LookupEnv(launcher.EnvVersion); cfg.child {
		cfg.alive = launcher.AliveFunc()
		err := runUntilSwitch(ctx, cfg)
		if errors.Is(err, ErrNotJoined) {
			return &ExitError{Version: cfg.Version, Code: launcher.ExitNotJoined}
		}
		return err
	}
	cfg.launcherVersion = cfg.Version
	return launcher.Run(ctx, launcher.Config{
		StateDir: cfg.StateDir, Installed: versions.Self(cfg.Version),
		RunInstalled: func(ctx context.Context) error { return runUntilSwitch(ctx, cfg) },
		Args:         args, Output: os.Stderr, Timeout: cfg.UpgradeTimeout, Log: cfg.Log,
	})
}

// runUntilSwitch runs an agent until ctx is done or an upgrade switches to another
// version.
func runUntilSwitch(ctx context.Context, cfg Config) error {
	a, err := New(cfg)
	if err != nil {
		return err
	}
	cfg.Log.Info("agent started", "node", a.NodeID(), "version", cfg.Version, "state", cfg.StateDir)
	err = a.Run(ctx)
	cfg.Log.Info("agent stopped")
	if errors.Is(err, upgrade.ErrSwitched) {
		return nil
	}
	return err
}

// Delegate replaces the current process with the agent version that remote upgrades
// have selected, passing it args. If Delegate returns, this binary must run the command
// itself. The error is non-nil if the selected version cannot be executed safely.
func Delegate(cfg Config, args []string) error {
	if _, delegated := os.LookupEnv(launcher.EnvVersion); delegated {
		return nil
	}
	return launcher.Delegate(cfg.StateDir, versions.Self(cfg.Version), args)
}

// upgradesDisabled returns the reason why the agent refuses remote upgrades, or "".
func (c Config) upgradesDisabled() string {
	switch {
	case c.NoRemoteUpgrades:
		return "the machine's owner set --no-remote-upgrades; install the new version on the machine"
	case c.launcherVersion == "":
		return "the agent is embedded in another program; upgrade that program"
	case hostinfo.Installation() == hostinfo.Container:
		return "the agent runs in a container; recreate the container from a newer image, with the same state volume"
	case runtime.GOOS != "linux":
		return "remote upgrades need Linux; install the new version on the machine"
	}
	return ""
}

// newUpgrades returns the loop that upgrades the agent and the loop that fetches the
// server's upgrade requests.
func newUpgrades(cfg Config, s services) (*upgrade.Manager, *docsync.UpgradeSyncer) {
	wakeup := loop.NewSignal()
	syncer := docsync.NewUpgradeSyncer(s.docs, wakeup)
	disabled := cfg.upgradesDisabled()
	s.tracker.SetAgent(cfg.Version, disabled)
	return upgrade.New(upgrade.Config{
		StateDir: cfg.StateDir, Version: cfg.Version, LauncherVersion: cfg.launcherVersion, Child: cfg.child,
		Disabled: disabled, TrialPeriod: cfg.UpgradeTrialPeriod, Timeout: cfg.UpgradeTimeout,
		Documents: syncer, Wakeup: wakeup, Heartbeat: s.trigger.Wakeup, Server: upgrade.NewServer(s.client),
		Commands: s.dispatcher, Node: s.node, Jitter: s.jitter.Fork("upgrades"), Log: cfg.Log,
	}), syncer
}
