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
	told := make(chan os.Signal, 1)
	signal.Notify(told, syscall.SIGTERM, syscall.SIGINT) // before the PID is published
	defer signal.Stop(told)
	if err := seclude(); err != nil {
		return fmt.Errorf("restrict child privileges: %w", err)
	}
	at := folder(dir)
	if err := at.take(os.Stdin); err != nil {
		return err
	}
	defer os.Stdin.Close()
	s, err := at.supervisor(told, log)
	if err != nil {
		return err
	}
	if !s.wish.Up {
		return nil // stopped since this supervisor was launched
	}
	return s.run()
}

// supervisor runs and monitors one instance.
type supervisor struct {
	at    folder
	spec  spec
	wish  wish // as read at startup
	state state
	told  <-chan os.Signal
	log   *slog.Logger
	book  *logbook
	limit *limiter
	dirty bool // the last attempt to save state failed
}

// newSupervisor loads the instance's files and changes to its root directory.
func (f folder) supervisor(told <-chan os.Signal, log *slog.Logger) (*supervisor, error) {
	s := &supervisor{at: f, told: told, log: log}
	var err error
	if s.spec, err = load[spec](f, specFile); err != nil {
		return nil, fmt.Errorf("read spec: %w", err)
	}
	before := state{}
	if s.wish, before, err = f.intent(); err != nil {
		log.Error("instance state is corrupt", "err", err)
	}
	if err := os.Chdir(f.path(rootDir)); err != nil { // see supervisor.command
		return nil, fmt.Errorf("change to instance directory: %w", err)
	}
	s.state = state{Run: s.wish.Run, StartedAt: before.StartedAt}
	if s.wish.Again {
		s.state.Restarts, s.state.Streak, s.state.StartError = before.Restarts+1, before.Streak, before.StartError
		if before.Phase != living { // otherwise the last exit is unknown
			s.state.Exit = before.Exit
		}
	}
	return s, nil
}

// run is the restart loop.
func (s *supervisor) run() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	if err := hunt(ctx, s.at.id()); err != nil {
		return fmt.Errorf("kill leftover processes: %w", err)
	}
	s.book = openLog(s.at.path(logDir))
	s.limit, s.state.Warnings = limit(s.at.id(), s.spec.Limits)
	defer func() { err = errors.Join(err, s.book.close(), s.limit.close()) }()
	for {
		if s.live() {
			s.state.Phase = stopped
			break
		}
		if !s.another() {
			s.state.Phase = ended
			break
		}
		s.state.Phase = resting
		s.save()
		if s.rest() {
			s.state.Phase = stopped
			break
		}
		s.state.Restarts++
	}
	s.save()
	if s.dirty {
		return errors.New("failed to write final state")
	}
	return nil
}

// shouldRestart counts an exit and reports whether to restart the child.
func (s *supervisor) another() bool {
	lived := s.state.StartError == "" && s.state.StartedAt != nil && s.state.Exit != nil &&
		s.state.Exit.At.Sub(*s.state.StartedAt) >= healthy
	if lived {
		s.state.Streak = 0
	}
	s.state.Streak++
	w, err := load[wish](s.at, wishFile)
	if err != nil {
		s.log.Error("cannot read desired state; using the state from startup", "err", err)
		w = s.wish
	}
	switch {
	case !w.Up || s.gone():
		return false
	case w.Restart == OnFailure:
		return s.state.failed() && s.state.Streak <= mostInARow
	}
	return w.Restart == Always
}

// waitBackoff sleeps before a restart, doubling the delay with each consecutive
// exit. It reports whether a stop was requested.
func (s *supervisor) rest() (told bool) {
	delay := longestPause
	if n := s.state.Streak - 1; n < 6 {
		delay = min(longestPause, time.Second<<n)
	}
	over := time.NewTimer(delay)
	defer over.Stop()
	select {
	case <-over.C:
		return false
	case <-s.told:
		return true
	}
}

// runOnce starts the child and waits for it to exit. It reports whether a stop
// was requested.
func (s *supervisor) live() (told bool) {
	p, err := s.start()
	if err != nil {
		s.state.StartError, s.state.Exit, s.state.PID = err.Error(), nil, 0
		return false
	}
	now := time.Now().UTC()
	s.state.Phase, s.state.PID, s.state.StartedAt, s.state.StartError = living, p.cmd.Process.Pid, &now, ""
	s.save()
	look := time.NewTicker(10 * time.Second)
	defer look.Stop()
	for ended := false; !ended; {
		select {
		case <-p.done:
			ended = true
		case <-s.told:
			told = true
			p.end(grace)
		case <-look.C:
			if s.gone() {
				told = true
				p.end(grace)
			} else if s.dirty { // disk space may have been freed
				s.save()
			}
		}
	}
	p.clear(s.at.id(), s.log)
	s.state.Exit, s.state.PID = p.exit(s.limit.killed()), 0
	return told
}

// removed reports whether the instance's files have been deleted, in which case
// the agent could never find or stop it.
func (s *supervisor) gone() bool {
	_, err := os.Lstat(s.at.path(specFile))
	return errors.Is(err, fs.ErrNotExist)
}

// save persists the state. A failure is not fatal, because keeping the child
// running matters more.
func (s *supervisor) save() {
	err := save(s.at, stateFile, s.state)
	s.dirty = err != nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("failed to write state", "err", err)
	}
}
