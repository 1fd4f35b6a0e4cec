package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// killTimeout is how long to wait for killed processes to exit.
	killTimeout = 10 * time.Second
	// pollInterval is how often pollUntil checks its condition.
	pollInterval = 20 * time.Millisecond
	// startTimeout is how long a supervisor may take to report whether the process started.
	startTimeout = 20 * time.Second
)

// Start starts an instance and waits until its process is running or has failed
// to start. If the instance already has a supervisor, possibly launched by a
// previous agent process, Start waits for that one instead.
//
// It returns [workload.ErrPortInUse] if one of the instance's ports is bound.
func (d *Driver) Start(ctx context.Context, id string) error {
	inst, err := d.findExisting(id)
	if err != nil {
		return err
	}
	alive, err := inst.alive()
	if err != nil {
		return err
	}
	if alive {
		desired, s, stateErr := inst.loadStates()
		if stateErr == nil && desired.Up && !(s.RunID == desired.RunID && s.terminal()) {
			return d.waitForStart(ctx, inst, desired.RunID)
		}
		// The supervisor is exiting or its state is unreadable, so replace it.
		if err := d.stop(ctx, inst, syscall.SIGTERM); err != nil {
			return err
		}
	}
	s, err := load[spec](inst, specFile)
	if err != nil {
		return fmt.Errorf("read spec: %w", err)
	}
	for _, port := range s.Ports {
		if err := checkPort(ctx, port); err != nil {
			return err
		}
	}
	if _, err := d.ensureData(inst.app()); err != nil {
		return fmt.Errorf("prepare data directory: %w", err)
	}
	runID, err := d.spawn(inst, func(desired *desiredState, _ state) bool {
		desired.Up, desired.Stopped, desired.Recovered = true, false, false
		desired.Restart, desired.MaxRestarts = s.Restart, s.MaxRestarts
		return true
	})
	if err != nil {
		return err
	}
	return d.waitForStart(ctx, inst, runID)
}

// findExisting returns an instance's directory, or [workload.ErrNotFound].
func (d *Driver) findExisting(id string) (instanceDir, error) {
	inst, found, err := d.find(id)
	if err == nil && !found {
		err = fmt.Errorf("instance %s: %w", id, workload.ErrNotFound)
	}
	return inst, err
}

// checkPort returns an error if a published port cannot be bound.
func checkPort(ctx context.Context, port api.Port) (err error) {
	address := net.JoinHostPort(port.HostIP, strconv.Itoa(port.Published))
	var l io.Closer
	if port.Protocol == "udp" {
		l, err = (&net.ListenConfig{}).ListenPacket(ctx, "udp", address)
	} else {
		l, err = (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	}
	switch {
	case err == nil:
		return l.Close()
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("listen on %s: %w", address, workload.ErrPortInUse)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("cannot listen on %s: the address does not belong to this node", address)
	}
	return fmt.Errorf("listen on %s: %w", address, err)
}

// spawn applies update to the desired state and launches a supervisor, unless
// one is running or update returns false. It returns the run ID of the current
// supervisor, or "" if there is none.
func (d *Driver) spawn(inst instanceDir, update func(*desiredState, state) bool) (runID string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	desired, s, err := inst.loadStates()
	if err != nil {
		d.log.Error("instance state is corrupt; rewriting it", "instance", inst.id(), "err", err)
	}
	if alive, err := inst.alive(); err != nil || alive {
		return desired.RunID, err
	}
	if !update(&desired, s) {
		return "", nil
	}
	lock, err := inst.acquireLock(5 * time.Second)
	if err != nil {
		return "", err
	}
	defer lock.Close() // the supervisor inherits the descriptor and holds the lock
	desired.RunID = rand.Text()
	if err := save(inst, desiredFile, desired); err != nil {
		return "", fmt.Errorf("write desired state: %w", err)
	}
	return desired.RunID, d.startSupervisor(inst, lock)
}

// startSupervisor launches a supervisor with lock as its stdin.
func (d *Driver) startSupervisor(inst instanceDir, lock *os.File) error {
	command := d.supervisor
	if len(command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("locate agent binary: %w", err)
		}
		command = []string{self, "supervise"}
	}
	output, err := os.OpenFile(inst.path(supervisorLog), os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open supervisor log: %w", err)
	}
	defer output.Close()
	cmd := exec.Command(command[0], append(append([]string(nil), command[1:]...), string(inst))...)
	cmd.Dir, cmd.Env = "/", []string{"PATH=" + defaultPath}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = lock, output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start supervisor: %w", err)
	}
	d.children[cmd.Process.Pid] = true
	return cmd.Process.Release()
}

// waitForStart waits until the supervisor reports the outcome of its first
// start.
func (d *Driver) waitForStart(ctx context.Context, inst instanceDir, runID string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	s, reported := state{}, false
	err := pollUntil(ctx, func() bool {
		alive, lockErr := inst.alive() // check first, so that a final write is not missed
		var err error
		s, err = load[state](inst, stateFile)
		reported = err == nil && s.RunID == runID && s.Phase != ""
		return reported || lockErr == nil && !alive
	})
	if !reported {
		output, _ := os.ReadFile(inst.path(supervisorLog))
		return fmt.Errorf("supervisor did not report a start result: %s: %w",
			strings.TrimSpace(api.Truncate(string(output), 1000)), cmp.Or(err, errors.New("supervisor exited")))
	}
	if s.StartError != "" {
		return errors.New(s.StartError)
	}
	return nil
}

// pollUntil calls done until it returns true or ctx is done.
func pollUntil(ctx context.Context, done func() bool) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Stop sends an instance its stop signal and kills it after its grace period.
// It stays stopped until the next Start, regardless of its restart policy.
func (d *Driver) Stop(ctx context.Context, id string) error {
	inst, err := d.findExisting(id)
	if err != nil {
		return err
	}
	return d.stop(ctx, inst, syscall.SIGTERM)
}

// stop marks an instance as stopped and terminates it.
func (d *Driver) stop(ctx context.Context, inst instanceDir, sig syscall.Signal) error {
	markStopped := func(desired *desiredState) { desired.Up, desired.Stopped = false, true }
	if err := d.updateDesired(inst, markStopped); err != nil {
		return err
	}
	return d.terminate(ctx, inst, sig)
}

// terminate stops an instance's supervisor with sig and kills leftover
// processes.
func (d *Driver) terminate(ctx context.Context, inst instanceDir, sig syscall.Signal) error {
	s, _ := load[spec](inst, specFile) // a corrupt spec has no grace period
	stopCtx, cancel := context.WithTimeout(ctx, s.StopGracePeriod+5*time.Second)
	defer cancel()
	err := d.signalUntilExit(stopCtx, inst, sig)
	if err != nil && ctx.Err() == nil { // the supervisor is hung or the lock file has lost its PID
		_ = killAll(ctx, inst.id()) // the supervisor exits once its child does
		err = d.signalUntilExit(ctx, inst, syscall.SIGKILL)
	}
	if err != nil {
		return err
	}
	if err := killAll(ctx, inst.id()); err != nil {
		return fmt.Errorf("kill leftover processes: %w", err)
	}
	return nil
}

// signalUntilExit signals a supervisor repeatedly until it exits. One attempt
// is not enough, because a new supervisor may not have written its PID yet.
func (d *Driver) signalUntilExit(ctx context.Context, inst instanceDir, sig syscall.Signal) error {
	polls := 0
	err := pollUntil(ctx, func() bool {
		d.reap()
		alive, err := inst.alive()
		if err != nil || !alive {
			return err == nil
		}
		if polls%50 == 0 && !inst.signal(sig) { // resend once per second
			return false
		}
		polls++
		return false
	})
	if err != nil {
		return fmt.Errorf("wait for instance %s to exit: %w", inst.id(), err)
	}
	return nil
}

// updateDesired applies update to an instance's desired state and saves it.
func (d *Driver) updateDesired(inst instanceDir, update func(*desiredState)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	desired, _, err := inst.loadStates()
	before := desired
	update(&desired)
	if desired == before && err == nil {
		return nil
	}
	if err := save(inst, desiredFile, desired); err != nil {
		return fmt.Errorf("write desired state: %w", err)
	}
	return nil
}

// reap collects exited supervisors. Those launched by a previous agent process
// are reaped by init.
func (d *Driver) reap() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for pid := range d.children {
		if got, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil); got == pid || errors.Is(err, syscall.ECHILD) {
			delete(d.children, pid)
		}
	}
}
