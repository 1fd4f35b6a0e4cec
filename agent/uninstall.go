package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/service"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// leaveTimeout bounds the wait for a server that does not respond.
const leaveTimeout = 30 * time.Second

// ErrStillJoined wraps the reason why [Uninstall] could not leave the fleet.
var ErrStillJoined = errors.New("could not leave the fleet")

// Uninstall leaves the fleet and removes the systemd service, its settings, the
// node's credentials and any agent binary that a package manager did not install. It
// requires root and is idempotent. It writes each step to progress, and returns the
// directories that it has kept because they may hold app data or backups.
//
// If [Leave] fails, Uninstall changes nothing and returns [ErrStillJoined], unless
// force is set. Apps are never stopped.
func Uninstall(ctx context.Context, cfg Config, force bool, progress io.Writer) (kept []string, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	if err := service.CheckHost(); err != nil {
		return nil, err
	}
	_, err = os.Stat(cfg.StateDir)
	hasState := !errors.Is(err, fs.ErrNotExist)
	if hasState {
		if err := leaveForUninstall(ctx, cfg, force, progress); err != nil {
			return nil, err
		}
	}
	var files service.Files
	if files.HasUnit() {
		if err := service.Disable(ctx); err != nil {
			return nil, err
		}
		fmt.Fprintln(progress, "stopped and disabled", service.Name)
	}
	if hasState {
		if err := removeAgentState(ctx, cfg); err != nil {
			return nil, err
		}
	}
	if err := applyChanges(files, files.PlanUninstall(), progress); err != nil {
		return nil, err
	}
	files.RemoveConfigDir()
	for _, dir := range []string{cfg.StateDir, process.DefaultDir(cfg.StateDir), ingressDir(cfg)} {
		if entries, _ := os.ReadDir(dir); len(entries) > 0 {
			kept = append(kept, dir)
		}
	}
	return kept, service.Reload(ctx)
}

func leaveForUninstall(ctx context.Context, cfg Config, force bool, progress io.Writer) error {
	status, _ := ReadStatus(cfg) // Leave reports the same errors
	leaveCtx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	name, err := Leave(leaveCtx, cfg, force)
	switch {
	case errors.Is(err, ErrNotJoined):
	case name != "" || err == nil: // removeAgentState repeats any cleanup that failed
		fmt.Fprintf(progress, "node %s has left the fleet\n", cmp.Or(name, status.Name))
	case !force || ctx.Err() != nil:
		return fmt.Errorf("%w: %w", ErrStillJoined, err)
	default:
		fmt.Fprintf(progress, "warning: %v: %v\nThe server still lists this node. To remove it, run this as an "+
			"operator:\n  beckon node remove %s --force\n", ErrStillJoined, err, cmp.Or(status.Name, "NODE"))
	}
	return nil
}

// removeAgentState deletes the credentials, secrets and upgraded binaries of an
// agent that has stopped, and removes its ingress proxy and WireGuard interface.
func removeAgentState(ctx context.Context, cfg Config) error {
	dir, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return err
	}
	return errors.Join(dir.Reset(), uninstallNetworking(ctx, cfg), os.RemoveAll(dir.Path("versions")),
		os.RemoveAll(string(localapi.PublicDirFor(cfg.StateDir))))
}
