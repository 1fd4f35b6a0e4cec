package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// defaultPath is the PATH used if the spec does not set one.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// instanceEnv is the environment variable that identifies an instance's
// processes.
const instanceEnv = "BECKON_INSTANCE"

// child is one run of an instance's command.
type child struct {
	cmd      *exec.Cmd
	done     chan struct{} // closed when the main process exits
	exitedAt time.Time     // valid once done is closed
	logs     sync.WaitGroup
	readers  []*os.File // read ends of the stdout and stderr pipes
}

// start starts the instance's command. Its errors are shown to users.
func (s *supervisor) start() (*child, error) {
	cmd, err := s.command()
	if err != nil {
		return nil, err
	}
	c := &child{cmd: cmd, done: make(chan struct{})}
	writers, err := c.pipes()
	if err == nil {
		cmd.Stdout, cmd.Stderr = writers[0], writers[1]
		err = s.launch(cmd)
	}
	for _, f := range writers {
		_ = f.Close() // the child has its own copy
	}
	if err != nil {
		for _, f := range c.readers {
			_ = f.Close()
		}
		return nil, s.startError(err)
	}
	for i, stream := range []string{"stdout", "stderr"} {
		c.logs.Go(func() { s.output.copy(stream, c.readers[i]) })
	}
	go func() {
		_ = cmd.Wait() // child.exit reads the status
		c.exitedAt = time.Now().UTC()
		close(c.done)
	}()
	return c, nil
}

// pipes creates the stdout and stderr pipes and returns their write ends.
func (c *child) pipes() (writers []*os.File, err error) {
	for range 2 {
		r, w, err := os.Pipe()
		if err != nil {
			return writers, fmt.Errorf("create pipe: %w", err)
		}
		c.readers, writers = append(c.readers, r), append(writers, w)
	}
	return writers, nil
}

// command builds the child's command. The child inherits the supervisor's
// working directory instead of setting Dir, which works even if its user cannot
// traverse the parent directories.
func (s *supervisor) command() (*exec.Cmd, error) {
	root := s.inst.path(rootDir)
	env := append([]string{"HOME=" + root, "PATH=" + defaultPath}, s.spec.Env...)
	env = append(env, instanceEnv+"="+s.inst.id(), dataEnv+"="+s.spec.DataDir) // the last value wins
	path, err := s.lookPath(root, env)
	if err != nil {
		return nil, err
	}
	attributes := &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(attributes)
	if o := s.spec.Owner; o != nil && !s.spec.StartAsRoot {
		attributes.Credential = &syscall.Credential{Uid: uint32(o.UID), Gid: uint32(o.GID)} // no supplementary groups
		if s.spec.PrivilegedPorts {
			allowPrivilegedPorts(attributes)
		}
	}
	return &exec.Cmd{Path: path, Args: s.spec.Command, Env: env, SysProcAttr: attributes}, nil
}

// lookPath resolves the executable as a shell would: relative to root if its
// name contains a slash, and in PATH otherwise.
func (s *supervisor) lookPath(root string, env []string) (string, error) {
	name := s.spec.Command[0]
	if filepath.IsAbs(name) {
		return name, nil
	}
	if strings.Contains(name, "/") {
		return "./" + filepath.Clean(name), nil
	}
	for _, dir := range filepath.SplitList(lookupEnv(env, "PATH")) {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err == nil && filepath.IsAbs(path) && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return path, nil
		}
	}
	if _, err := os.Lstat(filepath.Join(root, name)); err == nil {
		return "", fmt.Errorf("executable %s not found in PATH; use ./%[1]s to run the file from the archive", name)
	}
	return "", fmt.Errorf("executable %s not found in PATH or in the archive (./%[1]s)", name)
}

// lookupEnv returns the last value of the named variable in env.
func lookupEnv(env []string, name string) (v string) {
	for _, pair := range env {
		if n, val, _ := strings.Cut(pair, "="); n == name {
			v = val
		}
	}
	return v
}

// launch starts cmd in the instance's cgroup. If that fails, it starts cmd
// without limits and records a warning.
func (s *supervisor) launch(cmd *exec.Cmd) error {
	limited := s.limiter.apply(cmd.SysProcAttr)
	err := cmd.Start()
	if err == nil || !limited || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	retry := &exec.Cmd{
		Path: cmd.Path, Args: cmd.Args, Env: cmd.Env,
		Stdout: cmd.Stdout, Stderr: cmd.Stderr, SysProcAttr: cmd.SysProcAttr,
	}
	s.limiter.release(retry.SysProcAttr)
	if retryErr := retry.Start(); retryErr != nil {
		return err
	}
	s.state.MemLimited = false
	if s.spec.Limits.requested() {
		s.state.Warnings = []string{"limits are not enforced: cannot start the process in its cgroup: " + err.Error()}
	}
	*cmd = *retry
	return nil
}

// startError adds the likely cause to an exec error.
func (s *supervisor) startError(err error) error {
	cause := err
	if pathError, ok := errors.AsType[*fs.PathError](err); ok {
		cause = pathError.Err
	}
	name := s.spec.Command[0]
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("start %s: no such file or directory (the file or its interpreter is missing)", name)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("start %s: permission denied: check that it is executable (chmod +x)", name)
	case errors.Is(err, syscall.ENOEXEC):
		return fmt.Errorf("start %s: not an executable for this platform (%w)", name, cause)
	}
	return fmt.Errorf("start %s: %w", name, cause)
}

// terminate sends signal to the child's process group, and SIGKILL after
// timeout.
func (c *child) terminate(signal syscall.Signal, timeout time.Duration) {
	select {
	case <-c.done:
		return // the PID may have been reused
	default:
	}
	group := -c.cmd.Process.Pid
	_ = syscall.Kill(group, signal) // it may have exited already
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c.done:
	case <-timer.C:
		_ = syscall.Kill(group, syscall.SIGKILL)
	}
}

// cleanup kills any processes the child left behind and drains its output. id is the
// instance ID.
func (c *child) cleanup(id string, log *slog.Logger) {
	_ = syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL) // the group may be empty
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	if err := killAll(ctx, id); err != nil {
		log.Error("failed to kill leftover processes", "err", err)
	}
	for _, out := range c.readers {
		_ = out.SetReadDeadline(time.Now().Add(2 * time.Second)) // another process may hold the write end
	}
	c.logs.Wait()
	for _, out := range c.readers {
		_ = out.Close()
	}
}

// exit returns the child's exit status.
func (c *child) exit(oom bool) *Exit {
	e := &Exit{Code: c.cmd.ProcessState.ExitCode(), OOM: oom, At: c.exitedAt}
	if status, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		e.Code = 128 + int(status.Signal())
	}
	return e
}
