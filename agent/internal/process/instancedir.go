package process

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// Names of the files and subdirectories in an instance's directory.
const (
	rootDir     = "root" // the working directory of the process
	logDir      = "logs"
	specFile    = "spec.json"
	desiredFile = "desired.json"
	stateFile   = "state.json"
	lockFile    = "lock"
	// supervisorLog receives the supervisor's own stdout and stderr.
	supervisorLog = "supervisor.log"
)

// instanceDir is the path of an instance's directory, ending in <app>/<id>.
type instanceDir string

func (dir instanceDir) id() string { return filepath.Base(string(dir)) }

func (dir instanceDir) app() string { return filepath.Base(filepath.Dir(string(dir))) }

func (dir instanceDir) path(name string) string { return filepath.Join(string(dir), name) }

// spec is the immutable content of spec.json.
type spec struct {
	Spec
	DataDir  string   `json:"data_dir"`
	Owner    *Owner   `json:"owner,omitempty"` // nil means the agent's user
	Warnings []string `json:"warnings,omitempty"`
}

// desiredState is written by the agent. The supervisor reads it at startup and
// each time the child exits.
type desiredState struct {
	RunID     string `json:"run_id,omitempty"`    // unique for each supervisor launch
	Up        bool   `json:"up"`                  // the instance should be running
	Stopped   bool   `json:"stopped,omitempty"`   // stopped explicitly
	Recovered bool   `json:"recovered,omitempty"` // launched by Recover rather than Start

	// The restart policy, which [Driver.Start] copies from the spec.
	Restart     RestartPolicy `json:"restart"`
	MaxRestarts int           `json:"max_restarts,omitempty"`
}

// shouldRetry reports whether [OnFailure] restarts an instance that has exited.
func (d desiredState) shouldRetry(s state) bool {
	return s.failed() && (d.MaxRestarts == 0 || s.Restarts < d.MaxRestarts)
}

// state is the observed state of an instance, written by its supervisor.
type state struct {
	RunID            string     `json:"run_id"` // identifies the supervisor that wrote it
	Phase            phase      `json:"phase"`
	PID              int        `json:"pid,omitempty"`
	StartedAt        *time.Time `json:"started_at,omitempty"`
	Restarts         int        `json:"restarts,omitempty"`
	ConsecutiveExits int        `json:"consecutive_exits,omitempty"` // reset by a run of at least stableUptime
	Exit             *Exit      `json:"exit,omitempty"`
	MemLimited       bool       `json:"mem_limited,omitempty"` // the memory limit is enforced
	StartError       string     `json:"start_error,omitempty"`
	Warnings         []string   `json:"warnings,omitempty"`
}

// phase is a supervisor's lifecycle state.
type phase string

const (
	phaseRunning phase = "running"
	phaseBackoff phase = "backoff" // waiting to restart the child
	phaseExited  phase = "exited"  // the policy allows no further restart
	phaseStopped phase = "stopped" // the supervisor was asked to stop
)

func load[T any](dir instanceDir, name string) (v T, err error) {
	data, err := os.ReadFile(dir.path(name))
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal(data, &v); err != nil {
		return v, fmt.Errorf("read %s: %w", dir.path(name), err)
	}
	return v, nil
}

func save[T any](dir instanceDir, name string, v T) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	data = append(data, '\n')
	err = durable.Write(dir.path(name), data, 0o600)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		if overwrite(dir.path(name), data) == nil {
			return nil
		}
	}
	return err
}

// sectorSize is the unit of atomic disk writes, and the minimum space allocated
// to a non-empty file.
const sectorSize = 512

// overwrite rewrites a file within its allocated space, so that an instance can
// be stopped even when the disk is full.
func overwrite(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	size := int(info.Size())
	if size == 0 || len(data) > max(size, sectorSize) {
		return syscall.ENOSPC
	}
	data = append(data, bytes.Repeat([]byte(" "), max(size-len(data), 0))...)
	_, err = file.WriteAt(data, 0)
	return errors.Join(err, file.Sync())
}

// inspect builds a Process from the instance's files. A corrupt file produces a
// warning rather than an error, so that the instance stays visible. If the spec
// is corrupt, the Process has no identity. A corrupt desired or observed state
// file is treated as empty until it is rewritten.
func (dir instanceDir) inspect() (Process, error) {
	s, err := load[spec](dir, specFile)
	if errors.Is(err, fs.ErrNotExist) {
		return Process{}, err
	}
	if err != nil {
		s = spec{Warnings: []string{"corrupt: read spec: " + err.Error() + ": redeploy the app"}}
	}
	alive, err := dir.alive()
	if err != nil {
		return Process{}, err
	}
	desired, st, stateErr := dir.loadStates() // read after the lock check to see the supervisor's final write
	if stateErr != nil {
		s.Warnings = append(s.Warnings, "corrupt: "+stateErr.Error())
	}
	s.App = dir.app()
	p := Process{
		ID:         dir.id(),
		Identity:   s.Identity,
		Ports:      s.Ports,
		State:      Exited,
		Restarts:   st.Restarts,
		Exit:       st.Exit,
		StartError: st.StartError,
		Warnings:   append(s.Warnings, st.Warnings...),
	}
	if st.StartedAt != nil {
		p.StartedAt = *st.StartedAt
	}
	if st.MemLimited {
		p.MemLimit = s.Limits.MemBytes
	}
	switch {
	case alive && st.RunID == desired.RunID && st.Phase == phaseRunning:
		p.State, p.PID = Running, st.PID
	case alive && desired.Up && st.RunID != desired.RunID && stateErr == nil:
		p.State = Starting
	case alive && !st.terminal(): // a supervisor holds the lock briefly after it finishes
		p.State = Restarting
	case st.StartedAt == nil && stateErr == nil:
		p.State = Created
	case shouldRun(desired, st):
		p.State = Restarting // Recover will restart it
	}
	p.Lost = !alive && p.State != Created && st.Phase != phaseExited && st.Phase != phaseStopped
	if p.Lost && st.Phase != phaseBackoff {
		p.Exit = nil
	}
	p.Stopped = p.State == Exited && desired.Stopped
	return p, nil
}

// loadStates returns the desired and observed state. If a file is unreadable,
// it returns a usable default for it along with the error.
func (dir instanceDir) loadStates() (desiredState, state, error) {
	desired, err := load[desiredState](dir, desiredFile)
	if err != nil {
		desired, err = desiredState{Restart: Never}, fmt.Errorf("read desired state: %w", err)
	}
	s, stateErr := load[state](dir, stateFile)
	switch {
	case errors.Is(stateErr, fs.ErrNotExist):
		s = state{}
	case stateErr != nil:
		s, err = state{}, errors.Join(err, fmt.Errorf("read observed state: %w", stateErr))
	}
	return desired, s, err
}

// shouldRun reports whether the instance should have a supervisor.
func shouldRun(desired desiredState, s state) bool {
	switch {
	case !desired.Up:
		return false
	case desired.Restart == OnFailure && s.Phase == phaseExited:
		return desired.shouldRetry(s)
	}
	return desired.Restart != Never
}

// failed reports whether the last run did anything other than exit with code 0.
func (s state) failed() bool { return s.StartError != "" || s.Exit == nil || s.Exit.Code != 0 }

// terminal reports whether the supervisor that wrote the state has finished.
func (s state) terminal() bool { return s.Phase == phaseExited || s.Phase == phaseStopped }

// alive reports whether the instance has a supervisor. It tests the lock, which
// is released however the holder exits, rather than a PID, which can be reused.
func (dir instanceDir) alive() (bool, error) {
	file, err := os.OpenFile(dir.path(lockFile), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) { // a directory is never a held lock
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("check lock: %w", err)
	}
	defer file.Close()
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("check lock %s: %w", file.Name(), err)
	}
	return false, nil
}

// acquireLock locks the instance on behalf of a new supervisor, which inherits
// the file as stdin. The instance therefore counts as supervised during startup,
// even if the agent crashes. It retries until timeout because the alive method
// holds the lock briefly.
func (dir instanceDir) acquireLock(timeout time.Duration) (*os.File, error) {
	file, err := os.OpenFile(dir.path(lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	for deadline := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil || !errors.Is(err, syscall.EWOULDBLOCK) || time.Now().After(deadline) {
			break
		}
	}
	if err == nil {
		err = file.Truncate(0) // clear the previous holder's PID
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("acquire lock %s: %w", file.Name(), err), file.Close())
	}
	return file, nil
}

// adoptLock is called by the supervisor with the file from acquireLock. It
// verifies the lock and writes the supervisor's PID to the lock file, where the
// signal method reads it.
func (dir instanceDir) adoptLock(lock *os.File) error {
	want, err := os.Stat(dir.path(lockFile))
	if err != nil {
		return fmt.Errorf("check lock: %w", err)
	}
	if got, err := lock.Stat(); err != nil || !os.SameFile(want, got) {
		return fmt.Errorf("stdin is not %s: only the agent starts supervisors", dir.path(lockFile))
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("adopt lock %s: %w", dir.path(lockFile), err)
	}
	if _, err := lock.WriteAt([]byte(strconv.Itoa(os.Getpid())), 0); err != nil {
		return fmt.Errorf("write lock %s: %w", dir.path(lockFile), err)
	}
	return nil
}

// signal sends s to the supervisor and reports whether it succeeded. It fails
// if the supervisor has not yet written its PID. To guard against PID reuse, it
// opens a process handle before confirming that the lock is still held.
func (dir instanceDir) signal(s syscall.Signal) bool {
	data, err := os.ReadFile(dir.path(lockFile))
	if err != nil {
		return false
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		return false
	}
	proc, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer proc.Release()
	if alive, err := dir.alive(); err != nil || !alive {
		return false
	}
	return proc.Signal(s) == nil
}
