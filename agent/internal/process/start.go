package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// stopTimeout is the time between SIGTERM and SIGKILL.
	grace = 10 * time.Second
	// pollInterval is how often pollUntil checks its condition.
	glance = 20 * time.Millisecond
	// startTimeout is how long a supervisor has to report the start's outcome.
	begin = 20 * time.Second
)

// ErrAddressInUse is returned by Start if [Spec.Address] is already bound.
var ErrAddressInUse = errors.New("address is in use")

// Start starts an instance and waits until its process is running or has failed
// to start. If the instance already has a supervisor, possibly launched by a
// previous agent process, Start waits for that one instead.
func (d *Driver) Start(ctx context.Context, id string) error {
	at, err := d.mustFind(id)
	if err != nil {
		return err
	}
	alive, err := at.alive()
	if err != nil {
		return err
	}
	if alive {
		w, s, damage := at.intent()
		if damage == nil && w.Up && !(s.Run == w.Run && s.over()) {
			return d.begun(ctx, at, w.Run)
		}
		// The supervisor is exiting or its state is unreadable, so replace it.
		if err := d.silence(ctx, at, syscall.SIGTERM); err != nil {
			return err
		}
	}
	s, err := load[spec](at, specFile)
	if err != nil {
		return fmt.Errorf("read spec: %w", err)
	}
	if err := free(ctx, s.Address); err != nil {
		return err
	}
	run, err := d.spawn(at, func(w *wish, _ state) bool {
		w.Up, w.Stopped, w.Again = true, false, false
		return true
	})
	if err != nil {
		return err
	}
	return d.begun(ctx, at, run)
}

func (d *Driver) mustFind(id string) (folder, error) {
	at, found, err := d.find(id)
	if err == nil && !found {
		err = fmt.Errorf("instance %s not found", id)
	}
	return at, err
}

// checkAddress returns an error if address cannot be bound.
func free(ctx context.Context, address string) error {
	if address == "" {
		return nil
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	switch {
	case err == nil:
		return l.Close()
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("listen on %s: %w", address, ErrAddressInUse)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("cannot listen on %s: the address does not belong to this node", address)
	}
	return fmt.Errorf("listen on %s: %w", address, err)
}

// spawn applies update to the desired state and launches a supervisor, unless
// one is running or update returns false. It returns the run ID of the current
// supervisor, or "" if there is none.
func (d *Driver) spawn(at folder, change func(*wish, state) bool) (run string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, s, err := at.intent()
	if err != nil {
		d.log.Error("instance state is corrupt; rewriting it", "instance", at.id(), "err", err)
	}
	if alive, err := at.alive(); err != nil || alive {
		return w.Run, err
	}
	if !change(&w, s) {
		return "", nil
	}
	lock, err := at.hold(5 * time.Second)
	if err != nil {
		return "", err
	}
	defer lock.Close() // the supervisor has its own copy
	w.Run = rand.Text()
	if err := save(at, wishFile, w); err != nil {
		return "", fmt.Errorf("write desired state: %w", err)
	}
	return w.Run, d.supervise(at, lock)
}

// startSupervisor launches a supervisor with lock as its stdin.
func (d *Driver) supervise(at folder, lock *os.File) error {
	command := d.supervisor
	if len(command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("locate agent binary: %w", err)
		}
		command = []string{self, "supervise"}
	}
	words, err := os.OpenFile(at.path(lastWords), os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open supervisor log: %w", err)
	}
	defer words.Close()
	cmd := exec.Command(command[0], append(append([]string(nil), command[1:]...), string(at))...)
	cmd.Dir, cmd.Env = "/", []string{"PATH=" + usualPath}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = lock, words, words
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start supervisor: %w", err)
	}
	d.children[cmd.Process.Pid] = true
	return cmd.Process.Release()
}

// waitForStart waits until the supervisor reports the outcome of its first
// start.
func (d *Driver) begun(ctx context.Context, at folder, run string) error {
	ctx, cancel := context.WithTimeout(ctx, begin)
	defer cancel()
	s, told := state{}, false
	err := until(ctx, func() bool {
		alive, lockErr := at.alive() // check first, so that a final write is not missed
		var err error
		s, err = load[state](at, stateFile)
		told = err == nil && s.Run == run && s.Phase != ""
		return told || lockErr == nil && !alive
	})
	if !told {
		words, _ := os.ReadFile(at.path(lastWords))
		return fmt.Errorf("supervisor did not report a start result: %s: %w",
			strings.TrimSpace(api.Truncate(string(words), 1000)), cmp.Or(err, errors.New("supervisor exited")))
	}
	if s.StartError != "" {
		return errors.New(s.StartError)
	}
	return nil
}

// pollUntil calls done until it returns true or ctx is done.
func until(ctx context.Context, done func() bool) error {
	tick := time.NewTicker(glance)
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

// Stop sends SIGTERM to an instance and kills it after 10 seconds. The instance
// stays stopped until the next Start, regardless of its restart policy.
func (d *Driver) Stop(ctx context.Context, id string) error {
	at, err := d.mustFind(id)
	if err != nil {
		return err
	}
	return d.silence(ctx, at, syscall.SIGTERM)
}

// stop marks an instance as stopped and terminates it.
func (d *Driver) silence(ctx context.Context, at folder, by syscall.Signal) error {
	if err := d.change(at, func(w *wish) { w.Up, w.Stopped = false, true }); err != nil {
		return err
	}
	return d.quell(ctx, at, by)
}

// terminate stops an instance's supervisor with sig and kills leftover
// processes.
func (d *Driver) quell(ctx context.Context, at folder, by syscall.Signal) error {
	patient, cancel := context.WithTimeout(ctx, grace+5*time.Second)
	defer cancel()
	err := d.end(patient, at, by)
	if err != nil && ctx.Err() == nil { // the supervisor is hung or the lock file has lost its PID
		_ = hunt(ctx, at.id()) // the supervisor exits once its child does
		err = d.end(ctx, at, syscall.SIGKILL)
	}
	if err != nil {
		return err
	}
	if err := hunt(ctx, at.id()); err != nil {
		return fmt.Errorf("kill leftover processes: %w", err)
	}
	return nil
}

// signalUntilExit signals a supervisor repeatedly until it exits. One attempt
// is not enough, because a new supervisor may not have written its PID yet.
func (d *Driver) end(ctx context.Context, at folder, by syscall.Signal) error {
	told := 0
	err := until(ctx, func() bool {
		d.reap()
		alive, err := at.alive()
		if err != nil || !alive {
			return err == nil
		}
		if told%50 == 0 && !at.signal(by) { // resend once per second
			return false
		}
		told++
		return false
	})
	if err != nil {
		return fmt.Errorf("wait for instance %s to exit: %w", at.id(), err)
	}
	return nil
}

// updateDesired applies update to an instance's desired state and saves it.
func (d *Driver) change(at folder, how func(*wish)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, _, err := at.intent()
	before := w
	if how(&w); w == before && err == nil {
		return nil
	}
	if err := save(at, wishFile, w); err != nil {
		return fmt.Errorf("write desired state: %w", err)
	}
	return nil
}

// SetRestartPolicy changes the restart policy of an instance, which may be running.
func (d *Driver) SetRestartPolicy(id string, r RestartPolicy) error {
	at, err := d.mustFind(id)
	if err != nil {
		return err
	}
	return d.change(at, func(w *wish) { w.Restart = r })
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
