package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/service"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// InstallOptions are the parameters of [Install].
type InstallOptions struct {
	// Join is nil to install the service on a machine that has already joined.
	Join *JoinOptions
	// Environment holds the variables to set in the service's environment file.
	// It must set BECKON_AGENT_STATE to Config.StateDir, unless the service already
	// uses that directory.
	Environment map[string]string
	// Timeout limits the join and, separately, the wait for the first heartbeat.
	Timeout time.Duration
	// Progress receives one line for each step.
	Progress io.Writer
}

// Install joins the fleet if necessary, installs the running binary as a
// systemd service and returns once that service has sent a heartbeat. It requires
// root. Nothing is installed unless the machine has joined. Calling Install again
// completes an interrupted installation and leaves a complete one untouched.
//
// It returns the errors of [Join], [ErrNotJoined] if the machine has not joined and
// opts.Join is nil, and api.Invalid if the machine belongs to another fleet.
func Install(ctx context.Context, cfg Config, opts InstallOptions) (Status, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return Status{}, err
	}
	if err := service.CheckHost(); err != nil {
		return Status{}, err
	}
	in := installer{cfg: cfg, opts: opts}
	before, _ := ReadStatus(cfg) // empty if the machine has not joined
	// If configure stopped the service, start it again even after an error or interrupt.
	if err = in.configure(ctx); err == nil || in.stopped {
		err = errors.Join(err, service.Start(context.WithoutCancel(ctx)))
	}
	if err != nil {
		return Status{}, err
	}
	return in.waitForHeartbeat(ctx, before.LastHeartbeatAt)
}

type installer struct {
	cfg     Config
	opts    InstallOptions
	files   service.Files
	stopped bool // the installer has stopped the service
}

// configure joins the fleet and writes the service's files. It stops the service
// before the first change, so a running service always has the current configuration.
func (in *installer) configure(ctx context.Context) error {
	if err := in.join(ctx); err != nil {
		return err
	}
	dir, err := state.Open(in.cfg.StateDir, in.cfg.Clock, in.cfg.Log)
	if err != nil {
		return err
	}
	id, err := currentIdentity(dir)
	if err != nil {
		return err
	}
	network, copies, err := in.planNetwork(id.Network)
	if err != nil {
		return err
	}
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	changes, err := in.files.PlanInstall(executable, in.opts.Environment)
	if err != nil {
		return err
	}
	if changes = append(changes, copies...); len(changes) == 0 && network == id.Network {
		return nil
	}
	if err := in.stop(ctx); err != nil {
		return err
	}
	if err := applyChanges(in.files, changes, in.opts.Progress); err != nil || network == id.Network {
		return err
	}
	// The agent may have renewed its certificate before it stopped.
	if id, err = currentIdentity(dir); err != nil {
		return err
	}
	id.Network = network
	return dir.SaveIdentity(id)
}

// currentIdentity returns the node's identity. Unlike [loadIdentity], it does not delete
// the credentials of a revoked node.
func currentIdentity(dir *state.Dir) (*state.Identity, error) {
	revoked, err := dir.Revocation()
	if err != nil {
		return nil, err
	}
	id, err := dir.Identity()
	switch {
	case revoked.AppliesTo(id):
		return nil, api.Errorf(api.NodeRevoked, "this node was revoked; join again with a new token")
	case errors.Is(err, os.ErrNotExist), err == nil && id == nil:
		return nil, ErrNotJoined
	}
	return id, err
}

func (in *installer) join(ctx context.Context) error {
	opts := in.opts.Join
	id, err := currentIdentity(state.OpenReadOnly(in.cfg.StateDir, in.cfg.Clock, in.cfg.Log))
	if opts == nil {
		return err
	}
	if err == nil && !opts.Rejoin {
		if err := checkSameMembership(id, opts.Pin, in.cfg.Tier); err != nil {
			return err
		}
		fmt.Fprintf(in.opts.Progress, "already joined as node %s; the token was not used\n", id.Name)
		return nil
	}
	if err := in.stop(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, in.opts.Timeout)
	defer cancel()
	joined, err := Join(ctx, in.cfg, *opts)
	if err != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("could not join %s within %v; check the network with "+
				"`beckon-agent doctor --url %[1]s` and run this command again", opts.URL, in.opts.Timeout)
		}
		return err
	}
	fmt.Fprintf(in.opts.Progress, "joined as node %s (%s) at %s\n", joined.Name, joined.NodeID, joined.Server)
	return nil
}

// checkSameMembership returns an error if a join with this CA fingerprint and tier
// would change the machine's fleet or tier (the privilege level that it grants the
// server).
func checkSameMembership(id *state.Identity, fingerprint string, tier *int) error {
	pin, err := seal.ParsePin(fingerprint)
	if err != nil {
		return err
	}
	if !slices.Contains(id.Pins(), pin) {
		return api.Errorf(api.Invalid, "this machine is node %s of another fleet (%s), whose CA does not match "+
			"--ca-sha256; run `beckon-agent uninstall` first, or add --rejoin to discard its identity",
			id.Name, id.Server)
	}
	if current := *cmp.Or(id.Tier, new(int(api.TierManage))); tier != nil && *tier != current {
		return api.Errorf(api.Invalid,
			"this machine joined at tier %d; to change that, use a new token and add --rejoin", current)
	}
	return nil
}

// planNetwork returns the network settings to save for the service, and the changes
// that copy the proxy's CA and credentials files for it. The service does not inherit
// this process's flags or environment.
func (in *installer) planNetwork(saved state.NetworkSettings) (state.NetworkSettings, []service.Change, error) {
	network, err := in.cfg.networkOptions().Resolve(saved, os.Getenv)
	if err != nil {
		return saved, nil, err
	}
	s := network.SettingsToSave()
	if s.Proxy == saved.Proxy {
		s.ProxySource, s.CredentialsFile = saved.ProxySource, cmp.Or(s.CredentialsFile, saved.CredentialsFile)
		s.NoProxy = cmp.Or(s.NoProxy, saved.NoProxy)
	}
	var ca, credentials []service.Change
	if s.ProxyCA, ca, err = in.files.Retain(s.ProxyCA, service.ProxyCAFile); err != nil {
		return saved, nil, err
	}
	s.CredentialsFile, credentials, err = in.files.Retain(s.CredentialsFile, service.ProxyCredentialsFile)
	return s, append(ca, credentials...), err
}

func (in *installer) stop(ctx context.Context) error {
	s, err := service.ReadState(ctx)
	if err != nil || !s.Running && !s.Restarting {
		return err
	}
	in.stopped = true
	return service.Stop(ctx)
}

func applyChanges(files service.Files, changes []service.Change, progress io.Writer) error {
	for _, change := range changes {
		if err := files.Apply(change); err != nil {
			return err
		}
		fmt.Fprintln(progress, change)
	}
	return nil
}

// waitForHeartbeat waits until the server has accepted a heartbeat from the
// service's current process. It fails as soon as that process exits. previous is the
// time of the last heartbeat before the installation, or nil.
func (in *installer) waitForHeartbeat(ctx context.Context, previous *time.Time) (Status, error) {
	deadline := time.Now().Add(in.opts.Timeout)
	for invocation := ""; ctx.Err() == nil; retry.Sleep(ctx, 200*time.Millisecond) {
		unit, err := service.ReadState(ctx)
		if err != nil {
			return Status{}, cmp.Or(ctx.Err(), err)
		}
		if invocation = cmp.Or(invocation, unit.Invocation); !unit.Running || unit.Invocation != invocation {
			fmt.Fprintln(in.opts.Progress, service.Log(ctx))
			return Status{}, errors.New("the service is installed, but the agent exited; " +
				"see `journalctl -u beckon-agent`, fix the problem and run this command again")
		}
		status, err := ReadStatus(in.cfg)
		switch {
		case err != nil:
			return status, err
		case reachedServer(status, previous) && service.Contains(status.PID):
			return status, nil
		case time.Now().After(deadline):
			reason := cmp.Or(status.LastFailure, "see `journalctl -u beckon-agent`")
			if strings.Contains(reason, string(api.NodeUnknown)) {
				reason += "; to join again, use a new token and add --rejoin"
			}
			return status, fmt.Errorf("the service is running and keeps trying, but has not reached %s within %v: %s",
				status.Server, in.opts.Timeout, reason)
		}
	}
	return Status{}, ctx.Err()
}

// reachedServer reports whether the agent has reached the server. previous is the time
// of the last heartbeat before the installation. That heartbeat counts only if the
// agent has reported no error since.
func reachedServer(status Status, previous *time.Time) bool {
	if status.LastHeartbeatAt == nil {
		return false
	}
	return status.LastFailure == "" || previous == nil || !status.LastHeartbeatAt.Equal(*previous)
}
