// Package launcher runs the agent version that remote upgrades have selected, and
// rolls back to the previous one if it fails.
//
// The launcher is the installed binary, which remote upgrades never replace. It runs
// its own agent in the same process and any other version as a child. It acts only on
// the durable [versions.Record] and on the child's observed behavior, so a rollback needs
// nothing from the new version. See docs/adr/0042-agent-launcher.md.
//
// A new version starts "on trial". Unless it confirms in time that it can reach the
// server, the launcher rolls it back.
package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"reflect"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// These values must never change, because a launcher and its child are different
// versions of the agent.
const (
	// EnvVersion is the environment variable that holds the launcher's version. A
	// process that has it never starts another version itself.
	EnvVersion = "BECKON_LAUNCHER_VERSION"
	// ExitNotJoined is the exit code of a child on a machine that has no identity.
	ExitNotJoined = 78
)

// maxTrial is the longest that one run of a version on trial can last. The agent
// extends its trial while the server is overloaded.
const maxTrial = 6 * time.Hour

// maxReadAttempts limits the attempts to read the record before a start.
const maxReadAttempts = 10

// ExitError is the unsuccessful exit of a child. The launcher's process should exit
// with the same code.
type ExitError struct {
	Version string
	Code    int
}

// Error names the version and its exit code.
func (e *ExitError) Error() string {
	return fmt.Sprintf("agent version %s exited with code %d", e.Version, e.Code)
}

// Config configures [Run].
type Config struct {
	StateDir  string
	Installed versions.BuildInfo
	// RunInstalled runs the installed version's agent until ctx is done. It returns
	// nil before that if the agent has selected another version.
	RunInstalled func(ctx context.Context) error
	// Args are the arguments of a child, starting with "run".
	Args []string
	// Output receives a child's standard output and standard error.
	Output io.Writer
	// Timeout is how long a version on trial has to confirm itself.
	Timeout time.Duration
	// HangTimeout is how long a child may go without reporting that it is alive. The
	// default is [HangTimeout].
	HangTimeout time.Duration
	Log         *slog.Logger
}

type launcher struct {
	cfg Config
	dir versions.Dir

	history history
	// failed holds the errors of binaries that could not be started, by digest.
	failed map[string]error
	// unsaved is a record that could not be written to disk. It overrides the file.
	unsaved *versions.Record
}

// Run runs the selected version until ctx is done, following upgrades and rollbacks.
// It returns the error of the installed version's agent, or an [*ExitError] if a child
// was revoked or failed to stop cleanly.
//
// While a child runs, Run reaps all children of the process.
func Run(ctx context.Context, cfg Config) error {
	info, err := os.Stat(cfg.StateDir)
	if err != nil || !info.IsDir() || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return cfg.RunInstalled(ctx) // the agent reports the error
	}
	cfg.HangTimeout = cmp.Or(cfg.HangTimeout, HangTimeout)
	l := &launcher{cfg: cfg, dir: versions.In(cfg.StateDir), failed: map[string]error{}}
	// Only one launcher may run. Starts by a second one would count toward
	// maxTrialStarts and could roll back a working version.
	switch lock, err := l.dir.Lock(); {
	case errors.Is(err, versions.ErrLocked):
		return err
	case err != nil:
		cfg.Log.Warn("cannot lock the versions directory", "err", err)
	default:
		defer lock.Close()
	}

	for ctx.Err() == nil {
		if r := l.decide(ctx); r.Selected() == nil {
			err = l.runInstalled(ctx)
		} else {
			err = l.runChild(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// load returns the record, and retries I/O errors for a short time.
func (l *launcher) load(ctx context.Context) (versions.Record, error) {
	if l.unsaved != nil {
		return *l.unsaved, nil
	}
	for attempt := 1; ; attempt++ {
		r, err := l.dir.Load(l.cfg.Log)
		if err == nil || attempt == maxReadAttempts || ctx.Err() != nil {
			return r, err
		}
		retry.Sleep(ctx, min(time.Second, l.cfg.Timeout/100))
	}
}

// decide returns the record that selects the next version to start, after saving it.
func (l *launcher) decide(ctx context.Context) versions.Record {
	current, err := l.load(ctx)
	if err != nil {
		l.cfg.Log.Error("cannot read the upgrade record; using the installed binary until it is readable", "err", err)
		return versions.Record{}
	}
	o := l.observe(current)
	if o.reset {
		defer l.clearReset()
	}
	next := plan(current, o)
	if reflect.DeepEqual(next, current) {
		return next
	}
	err = l.dir.Save(next)
	if err != nil && next.Trial != nil { // a start that is not counted could repeat forever
		l.failed[next.Trial.SHA256] = fmt.Errorf("record the start: %w", err)
		return l.decide(ctx)
	}
	if next.Trial != nil {
		fault.CrashPoint("launcher_trial_counted")
		return next
	}
	if !sameUpgradeRequest(current.Selected(), next.Selected()) {
		l.logSwitch(current, next, o.reset)
		fault.CrashPoint("launcher_rolled_back")
		l.history = history{}
		clear(l.failed)
	}
	// On a full disk, pruning makes room for the record and for the previous version.
	if err := l.dir.Prune(next); err != nil {
		l.cfg.Log.Warn("failed to delete unused agent versions", "err", err)
	}
	l.unsaved = nil
	if err != nil {
		l.cfg.Log.Error("failed to save the upgrade record; will retry", "err", err)
		l.unsaved = &next
		l.retrySave()
	}
	return next
}

// clearReset removes the marker that requests a return to the installed binary, unless
// the updated record has not been saved yet.
func (l *launcher) clearReset() {
	if l.unsaved != nil {
		return
	}
	if err := l.dir.ClearReset(); err != nil {
		l.cfg.Log.Warn("failed to remove the reset marker", "err", err)
	}
}

func (l *launcher) observe(r versions.Record) observed {
	o := observed{installed: l.cfg.Installed, unusable: map[string]error{}, history: l.history}
	o.format, _ = state.Format(l.cfg.StateDir) // the agent reports an unreadable directory
	o.format, o.reset = max(o.format, 1), l.dir.ResetRequested()
	for _, v := range []*versions.Version{r.Selected(), r.Active, r.Fallback} {
		if v == nil {
			continue
		}
		if _, checked := o.unusable[v.SHA256]; !checked {
			o.unusable[v.SHA256] = cmp.Or(l.failed[v.SHA256], l.dir.Verify(v.SHA256))
		}
	}
	return o
}

func (l *launcher) logSwitch(prev, next versions.Record, reset bool) {
	from, to := prev.Selected(), l.cfg.Installed.Version
	if next.Active != nil {
		to = next.Active.Version
	}
	if o, _ := next.Outcome(from.RequestID); o.State == api.UpgradeRolledBack {
		l.cfg.Log.Error("rolling back the agent", "from", from.Version, "to", to, "reason", o.Message)
		return
	}
	if reset {
		l.cfg.Log.Info("the machine has left its previous fleet; using the installed binary",
			"from", from.Version, "to", to)
		return
	}
	l.cfg.Log.Info("the installed binary has been replaced; using it", "from", from.Version, "to", to)
}

func (l *launcher) retrySave() {
	if l.unsaved != nil && l.dir.Save(*l.unsaved) == nil {
		l.unsaved = nil
	}
}

// read returns the current record. ok is false if it is unreadable.
func (l *launcher) read() (r versions.Record, ok bool) {
	if l.retrySave(); l.unsaved != nil {
		return *l.unsaved, true
	}
	r, err := l.dir.Read()
	return r, err == nil
}

// runInstalled runs the installed version's agent in this process.
func (l *launcher) runInstalled(ctx context.Context) error {
	agentCtx, stop := context.WithCancel(ctx)
	defer stop()
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = l.cfg.RunInstalled(agentCtx)
	}()
	if l.watch(ctx, versions.Record{}, done); ctx.Err() != nil {
		<-done
	}
	stop() // an agent that was started because the record was unreadable does not exit by itself
	select {
	case <-done:
		debug.FreeOSMemory() // the process may now be only a launcher for months
		return err
	case <-time.After(l.stopTimeout()):
		return errors.New("the agent did not stop for an upgrade; start it again to continue")
	}
}

// runChild runs the version that r selects until it exits or has to be stopped. It
// returns nil if the launcher should decide again.
func (l *launcher) runChild(ctx context.Context, r versions.Record) error {
	v := r.Selected()
	l.cfg.Log.Info("starting another agent version", "version", v.Version, "trial", r.Trial != nil)
	started := time.Now()
	c, err := startChild(l.dir.Binary(v.SHA256), l.cfg.Args, l.cfg.Installed.Version, l.cfg.Output)
	if err != nil {
		l.failed[v.SHA256] = err
		return nil
	}
	if r.Trial != nil {
		fault.CrashPoint("launcher_trial_started")
	}
	go c.stopIfHung(l.cfg.HangTimeout, l.stopTimeout())
	timedOut := l.watch(ctx, r, c.done)
	c.stop(syscall.SIGTERM, l.stopTimeout())

	if ctx.Err() != nil {
		if code := c.exitCode(); code != 0 && code != 128+int(syscall.SIGTERM) {
			return &ExitError{v.Version, code}
		}
		return nil
	}
	latest, ok := l.read()
	if !ok {
		latest = r
	}
	if !sameUpgradeRequest(v, latest.Selected()) {
		l.history = history{}
		return nil
	}
	if latest.Trial != nil {
		// No exit code is trusted during a trial. If the node really was revoked, the
		// previous version detects that too.
		fault.CrashPoint("launcher_trial_exited")
		l.history.timedOut = timedOut
	} else if code := c.exitCode(); code == api.NodeRevoked.ExitCode() {
		return &ExitError{v.Version, code}
	} else if code == ExitNotJoined {
		return state.ErrNotJoined
	}
	if r.Trial != nil {
		l.history.crashes = 0
	}
	uptime := time.Since(started)
	if c.hung.Load() {
		uptime -= l.cfg.HangTimeout
	}
	l.history.recordExit(uptime, c.describeExit())
	l.cfg.Log.Warn("the agent exited", "version", v.Version, "status", c.describeStatus())
	retry.Sleep(ctx, min(time.Second<<min(l.history.crashes-1, 5), l.cfg.Timeout/20))
	return nil
}

// watch polls the record while the version that r selects is running. It returns when
// ctx is canceled, done is closed, the record selects another version, or a trial
// reaches its deadline. In the last case, it returns how long the trial lasted.
//
// Deadlines use the monotonic clock, so setting the time does not affect them.
func (l *launcher) watch(ctx context.Context, r versions.Record, done <-chan struct{}) (timedOut time.Duration) {
	started, limit := time.Now(), l.cfg.Timeout
	for {
		interval := min(5*time.Second, l.cfg.Timeout/10)
		select {
		case <-ctx.Done():
			return 0
		case <-done:
			return 0
		case <-time.After(interval):
		}
		if latest, ok := l.read(); ok {
			if !sameUpgradeRequest(r.Selected(), latest.Selected()) {
				// The agent is exiting. A signal would only interrupt its last commands.
				select {
				case <-ctx.Done():
				case <-done:
				case <-time.After(l.cfg.Timeout):
				}
				return 0
			}
			if r.Trial != nil && latest.Trial != nil && latest.Trial.Extensions != r.Trial.Extensions {
				limit = max(limit, min(time.Since(started)+l.cfg.Timeout, maxTrial))
			}
			r = latest
		}
		if r.Trial != nil && time.Since(started) >= limit {
			return limit.Round(time.Second / 10)
		}
	}
}

// stopTimeout is how long an agent has to exit after it is told to stop.
func (l *launcher) stopTimeout() time.Duration { return min(30*time.Second, l.cfg.Timeout/2) }

func sameUpgradeRequest(a, b *versions.Version) bool {
	return a == b || a != nil && b != nil && a.RequestID == b.RequestID
}

// Delegate replaces the process with the active agent version, run with args, so that a
// CLI command can read state files that this newer version has written. It returns nil
// if the installed binary should run the command, and an error if the active version
// cannot be executed safely.
func Delegate(stateDir string, installed versions.BuildInfo, args []string) error {
	dir := versions.In(stateDir)
	r, err := dir.Read()
	if err != nil || r.Active == nil {
		return nil // the command reports an unreadable state directory
	}
	format, err := state.Format(stateDir)
	if err != nil {
		return err
	}
	r.Trial = nil // a version on trial is not trusted yet
	if plan(r, observed{installed: installed, format: format, reset: dir.ResetRequested()}).Active == nil {
		return nil
	}
	if err := dir.Verify(r.Active.SHA256); err != nil {
		return err
	}
	path := dir.Binary(r.Active.SHA256)
	err = syscall.Exec(path, append([]string{path}, args...), childEnv(installed.Version))
	return fmt.Errorf("execute %s: %w", path, err)
}
