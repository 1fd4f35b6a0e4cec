// Package proc manages the child processes of a test.
package proc

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// stopTimeout is how long Stop waits after SIGTERM.
const stopTimeout = time.Minute

// Spec describes a process to start.
type Spec struct {
	Name   string // output goes to Name.out and Name.err in LogDir
	LogDir string
	Path   string
	Args   []string
	Dir    string
	Env    []string            // the complete environment
	User   *syscall.Credential // default: the current user
}

// Process is a running or exited child process.
type Process struct {
	spec Spec
	cmd  *exec.Cmd
	done chan struct{}
}

// Start starts a process, truncating any existing output files.
func Start(s Spec) (*Process, error) {
	cmd := exec.Command(s.Path, s.Args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.Dir, s.Env, &syscall.SysProcAttr{Credential: s.User}
	killOnParentExit(cmd.SysProcAttr)
	stdout, err := os.Create(filepath.Join(s.LogDir, s.Name+".out"))
	if err != nil {
		return nil, fmt.Errorf("create stdout file: %w", err)
	}
	defer stdout.Close()
	stderr, err := os.Create(filepath.Join(s.LogDir, s.Name+".err"))
	if err != nil {
		return nil, fmt.Errorf("create stderr file: %w", err)
	}
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	p := &Process{spec: s, cmd: cmd, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		_ = cmd.Wait() // Process.Wait reports the exit status
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends s to the process, but not to its children.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signal %s: %w", p.spec.Name, err)
	}
	return nil
}

// Running reports whether the process has not yet exited.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits for the process to exit and returns its exit code. As in a shell,
// the code is 128+N if signal N terminated the process.
func (p *Process) Wait(timeout time.Duration) (int, error) {
	select {
	case <-p.done:
	case <-time.After(timeout):
		return 0, fmt.Errorf("%s did not exit within %v", p.spec.Name, timeout)
	}
	if status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal()), nil
	}
	return p.cmd.ProcessState.ExitCode(), nil
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.done
}

// Stop sends SIGTERM and returns the exit code. If the process does not exit in
// time, Stop kills it and returns an error.
func (p *Process) Stop() (int, error) {
	if err := p.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return 0, err
	}
	code, err := p.Wait(stopTimeout)
	if err != nil {
		p.Kill()
	}
	return code, err
}

// Stdout returns the process's standard output so far.
func (p *Process) Stdout() string { return p.read(".out") }

// Stderr returns the process's standard error so far.
func (p *Process) Stderr() string { return p.read(".err") }

func (p *Process) read(ext string) string {
	data, err := os.ReadFile(filepath.Join(p.spec.LogDir, p.spec.Name+ext))
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// Environ returns the current environment without BECKON_ variables, plus
// GORACE and the extra KEY=VALUE pairs. Unless extra has BECKON_NO_DATABASES=0 or
// BECKON_NO_MESH=0, it disables managed databases and the mesh, for which an agent
// would change the host's firewall and network.
func Environ(extra ...string) (env []string) {
	for _, pair := range os.Environ() {
		if !strings.HasPrefix(pair, "BECKON_") {
			env = append(env, pair)
		}
	}
	return append(append(env, "GORACE="+RaceOptions, "BECKON_NO_DATABASES=1", "BECKON_NO_MESH=1"), extra...)
}

// RaceOptions is the GORACE value for child processes: exit on the first data
// race, and skip the race detector's delay at exit.
const RaceOptions = "halt_on_error=1 atexit_sleep_ms=0"
