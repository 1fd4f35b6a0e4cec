package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// Supervise runs the instance in dir and restarts it according to its policy.
// It returns when the policy allows no further restart or on SIGTERM. Status
// goes to the instance's files; log receives the supervisor's own errors.
//
// The calling process must have been launched by a [Driver], with the
// instance's lock as stdin. It should do nothing else, because Supervise
// changes its working directory, privileges and file descriptors.
func Supervise(dir string, log *slog.Logger) error {
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT) // before adoptLock writes the PID
	defer signal.Stop(signals)
	if err := restrictChildren(); err != nil {
		return fmt.Errorf("restrict child privileges: %w", err)
	}
	inst := instanceDir(dir)
	if err := inst.adoptLock(os.Stdin); err != nil {
		return err
	}
	defer os.Stdin.Close()
	s, err := inst.newSupervisor(signals, log)
	if err != nil {
		return err
	}
	if !s.desired.Up {
		return nil // stopped since this supervisor was launched
	}
	return s.run()
}

// supervisor runs and monitors one instance.
type supervisor struct {
	inst       instanceDir
	spec       spec
	desired    desiredState // as read at startup
	state      state
	signals    <-chan os.Signal
	log        *slog.Logger
	output     *logWriter
	limiter    *limiter
	saveFailed bool // the last attempt to save state failed
}

// newSupervisor loads the instance's files and changes to its root directory.
func (dir instanceDir) newSupervisor(signals <-chan os.Signal, log *slog.Logger) (*supervisor, error) {
	s := &supervisor{inst: dir, signals: signals, log: log}
	var err error
	if s.spec, err = load[spec](dir, specFile); err != nil {
		return nil, fmt.Errorf("read spec: %w", err)
	}
	var prev state
	if s.desired, prev, err = dir.loadStates(); err != nil {
		log.Error("instance state is corrupt", "err", err)
	}
	if err := os.Chdir(dir.path(rootDir)); err != nil { // see supervisor.command
		return nil, fmt.Errorf("change to instance directory: %w", err)
	}
	s.state = state{RunID: s.desired.RunID, StartedAt: prev.StartedAt}
	if s.desired.Recovered {
		s.state.Restarts = prev.Restarts + 1
		s.state.ConsecutiveExits = prev.ConsecutiveExits
		s.state.StartError = prev.StartError
		if prev.Phase != phaseRunning { // otherwise the last exit is unknown
			s.state.Exit = prev.Exit
		}
	}
	return s, nil
}

// run is the restart loop.
func (s *supervisor) run() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	if err := killAll(ctx, s.inst.id()); err != nil {
		return fmt.Errorf("kill leftover processes: %w", err)
	}
	s.output = openLog(s.inst.path(logDir))
	s.limiter, s.state.Warnings = newLimiter(s.inst.id(), s.spec.Limits)
	s.state.MemLimited = s.limiter.memLimited
	defer func() { err = errors.Join(err, s.output.close(), s.limiter.close()) }()
	for {
		if s.runOnce() {
			s.state.Phase = phaseStopped
			break
		}
		if !s.shouldRestart() {
			s.state.Phase = phaseExited
			break
		}
		s.state.Phase = phaseBackoff
		s.save()
		if s.waitBackoff() {
			s.state.Phase = phaseStopped
			break
		}
		s.state.Restarts++
	}
	s.save()
	if s.saveFailed {
		return errors.New("failed to write final state")
	}
	return nil
}

// shouldRestart counts an exit and reports whether to restart the child.
func (s *supervisor) shouldRestart() bool {
	stable := s.state.StartError == "" && s.state.StartedAt != nil && s.state.Exit != nil &&
		s.state.Exit.At.Sub(*s.state.StartedAt) >= stableUptime
	if stable {
		s.state.ConsecutiveExits = 0
	}
	s.state.ConsecutiveExits++
	desired, err := load[desiredState](s.inst, desiredFile)
	if err != nil {
		s.log.Error("cannot read desired state; using the state from startup", "err", err)
		desired = s.desired
	}
	switch {
	case !desired.Up || s.removed():
		return false
	case desired.Restart == OnFailure:
		return desired.shouldRetry(s.state)
	}
	return desired.Restart == Always
}

// waitBackoff sleeps before a restart, doubling the delay with each consecutive
// exit. It reports whether a stop was requested.
func (s *supervisor) waitBackoff() (stopRequested bool) {
	delay := maxBackoff
	if n := s.state.ConsecutiveExits - 1; n < 6 {
		delay = min(maxBackoff, time.Second<<n)
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
		return false
	case <-s.signals:
		return true
	}
}

// runOnce starts the child and waits for it to exit. It reports whether a stop
// was requested.
func (s *supervisor) runOnce() (stopRequested bool) {
	c, err := s.start()
	if err != nil {
		s.state.StartError, s.state.Exit, s.state.PID = err.Error(), nil, 0
		return false
	}
	now := time.Now().UTC()
	s.state.Phase = phaseRunning
	s.state.PID = c.cmd.Process.Pid
	s.state.StartedAt = &now
	s.state.StartError = ""
	s.save()
	ticker := time.NewTicker(10 * time.Second)
	defer ticker.Stop()
	for done := false; !done; {
		select {
		case <-c.done:
			done = true
		case <-s.signals:
			stopRequested = true
			c.terminate(s.spec.StopSignal, s.spec.StopGracePeriod)
		case <-ticker.C:
			if s.removed() {
				stopRequested = true
				c.terminate(s.spec.StopSignal, s.spec.StopGracePeriod)
			} else if s.saveFailed { // disk space may have been freed
				s.save()
			}
		}
	}
	c.cleanup(s.inst.id(), s.log)
	s.state.Exit, s.state.PID = c.exit(s.limiter.oomKilled()), 0
	return stopRequested
}

// removed reports whether the instance's files have been deleted, in which case
// the agent could never find or stop it.
func (s *supervisor) removed() bool {
	_, err := os.Lstat(s.inst.path(specFile))
	return errors.Is(err, fs.ErrNotExist)
}

// save persists the state. A failure is not fatal, because keeping the child
// running matters more.
func (s *supervisor) save() {
	err := save(s.inst, stateFile, s.state)
	s.saveFailed = err != nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("failed to write state", "err", err)
	}
}
