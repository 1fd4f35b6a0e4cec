package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/beckon-fleet/beckon/internal/envfile"
)

// ErrNoSystemd is returned by [CheckHost] if systemd does not manage the machine.
var ErrNoSystemd = errors.New("this machine is not running systemd")

// CheckHost returns an error unless this process can manage system services.
func CheckHost() error {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // see sd_booted(3)
		return ErrNoSystemd
	}
	if os.Geteuid() != 0 {
		return errors.New("managing the agent's service requires root; run this command with sudo")
	}
	return nil
}

// Start reloads the unit, enables it at boot and starts it unless it is running.
func Start(ctx context.Context) error {
	if err := Reload(ctx); err != nil {
		return err
	}
	_, err := systemctl(ctx, "enable", "--now", Name)
	return err
}

// Stop stops the agent and waits for it to exit. Apps keep running.
func Stop(ctx context.Context) error {
	_, err := systemctl(ctx, "stop", Name)
	return err
}

// Disable stops the agent and keeps it from starting at boot.
func Disable(ctx context.Context) error {
	_, err := systemctl(ctx, "disable", "--now", Name)
	// Clear the failed state, or systemd would keep listing the unit. Ignore the
	// error that reset-failed returns if systemd has already unloaded the unit.
	_, _ = systemctl(ctx, "reset-failed", Name)
	return err
}

// Reload makes systemd read its unit files again.
func Reload(ctx context.Context) error {
	_, err := systemctl(ctx, "daemon-reload")
	return err
}

// State describes the service at one moment.
type State struct {
	// Running reports whether the main process is running.
	Running bool
	// Restarting reports whether systemd is waiting to start it again.
	Restarting bool
	// Invocation is systemd's InvocationID, which changes each time the service starts.
	Invocation string
}

// ReadState returns the state of the service, which need not be installed.
func ReadState(ctx context.Context) (State, error) {
	out, err := systemctl(ctx, "show", "--property=SubState,InvocationID", Name)
	properties := envfile.Parse(out)
	return State{
		Running:    properties["SubState"] == "running",
		Restarting: strings.HasPrefix(properties["SubState"], "auto-restart"),
		Invocation: properties["InvocationID"],
	}, err
}

// Contains reports whether a process belongs to the service.
func Contains(pid int) bool {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && bytes.Contains(groups, []byte("/"+Name))
}

// Log returns the last lines of the service's log, or "" if it is unavailable.
func Log(ctx context.Context) string {
	_ = exec.CommandContext(ctx, "journalctl", "--sync").Run() // the last lines may be missing otherwise
	out, _ := exec.CommandContext(ctx, "journalctl", "--quiet", "--unit", Name, "--lines=10", "--output=cat").Output()
	return strings.TrimSpace(string(out))
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return string(out), nil
}
