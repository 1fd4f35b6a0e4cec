package launcher

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	tailLines    = 3
	maxLineBytes = 400
)

// child is an agent that the launcher has started.
type child struct {
	process *os.Process
	done    chan struct{} // closed once status and tail are final

	status syscall.WaitStatus
	tail   tail
	hung   atomic.Bool // the launcher stopped the child for missing its liveness signals
}

func childEnv(launcherVersion string) []string {
	return append(os.Environ(), EnvVersion+"="+launcherVersion)
}

// startChild starts the binary at path and copies what it prints to output.
func startChild(path string, args []string, launcherVersion string, output io.Writer) (*child, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	c := &child{done: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the child is killed when the thread that started it exits
		defer runtime.UnlockOSThread()
		defer close(c.done)
		defer r.Close()
		// In the launcher's process group, Ctrl-C would reach the child twice, and
		// a second signal prevents a clean shutdown.
		attributes := &syscall.SysProcAttr{Setpgid: true}
		dieWithParent(attributes)
		var err error
		c.process, err = os.StartProcess(path, append([]string{path}, args...), &os.ProcAttr{
			Env:   append([]string{envPID + "=" + strconv.Itoa(os.Getpid())}, childEnv(launcherVersion)...),
			Files: []*os.File{os.Stdin, w, w}, Sys: attributes,
		})
		if started <- err; err != nil {
			return
		}
		copied := make(chan struct{})
		go func() {
			defer close(copied)
			c.tail.copy(output, r)
		}()
		c.status = reapUntil(c.process.Pid)
		_ = r.SetReadDeadline(time.Now().Add(time.Second)) // a descendant may hold the pipe open
		<-copied
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	go c.forwardQuit()
	return c, nil
}

// reapUntil waits for the process pid. It also reaps the launcher's other children:
// the supervisors (see package process) that it started while it was running the
// installed version of the agent in its own process.
func reapUntil(pid int) (status syscall.WaitStatus) {
	for {
		exited, err := syscall.Wait4(-1, &status, 0, nil)
		if exited == pid || err != nil && !errors.Is(err, syscall.EINTR) {
			return status
		}
	}
}

// forwardQuit passes SIGQUIT to the child, whose stack dump is the useful one.
func (c *child) forwardQuit() {
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	defer signal.Stop(quit)
	select {
	case <-quit:
		_ = c.process.Signal(syscall.SIGQUIT) // fails only if it has exited
	case <-c.done:
	}
}

// stopIfHung stops the child once it has not reported that it is alive for timeout.
// It returns when the child has exited.
func (c *child) stopIfHung(timeout, stopTimeout time.Duration) {
	alive := make(chan os.Signal, 1)
	signal.Notify(alive, aliveSignal)
	defer signal.Stop(alive)
	if detectHang(alive, c.done, timeout) {
		c.hung.Store(true)
		c.stop(syscall.SIGQUIT, stopTimeout) // the stack dump shows where it hung
	}
}

// stop sends sig to the child, kills it after timeout, and waits for it to exit.
func (c *child) stop(sig syscall.Signal, timeout time.Duration) {
	select {
	case <-c.done:
	default:
		_ = c.process.Signal(sig) // fails only if it has exited
	}
	select {
	case <-c.done:
	case <-time.After(timeout):
		_ = c.process.Kill()
		<-c.done
	}
}

// exitCode returns the exit code as a shell would report it.
func (c *child) exitCode() int {
	if c.status.Signaled() {
		return 128 + int(c.status.Signal())
	}
	return c.status.ExitStatus()
}

func (c *child) describeStatus() string {
	if c.hung.Load() {
		return "killed because it stopped responding"
	}
	if c.status.Signaled() {
		return "signal: " + c.status.Signal().String()
	}
	return fmt.Sprintf("exit status %d", c.status.ExitStatus())
}

func (c *child) describeExit() string {
	if c.hung.Load() { // its last output is the end of a stack dump
		return c.describeStatus()
	}
	if len(c.tail.lines) == 0 {
		return c.describeStatus() + ", no output"
	}
	return c.describeStatus() + ", last output: " + strings.Join(c.tail.lines, " | ")
}

// tail retains the lines of output that best explain an exit: the last ones, up to
// the message of a panic. The stack trace after that is left to the log.
type tail struct {
	lines    []string
	panicked bool
}

// copy copies r to w. It ignores write errors, so that a closed terminal does not
// stop the agent.
func (t *tail) copy(w io.Writer, r io.Reader) {
	for lines := bufio.NewReaderSize(r, 64<<10); ; {
		line, err := lines.ReadSlice('\n')
		_, _ = w.Write(line)
		if text := bytes.TrimSpace(line); len(text) > 0 && !t.panicked {
			t.lines = append(t.lines[max(0, len(t.lines)-tailLines+1):], redactLine(string(text)))
			t.panicked = bytes.HasPrefix(text, []byte("panic: ")) || bytes.HasPrefix(text, []byte("fatal error: "))
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

var (
	logLine        = regexp.MustCompile(`^time=\S+ (level=\S+ msg=(?:"(?:[^"\\]|\\.)*"|\S+))`)
	urlCredentials = regexp.MustCompile(`://\S*@`)
)

// redactLine returns the part of a line that may be reported to the server, where any
// read token can see it. It drops the attributes of a log line, which can quote an
// app's settings, and credentials in URLs, such as those of a proxy.
func redactLine(line string) string {
	if match := logLine.FindStringSubmatch(line); match != nil {
		line = match[1]
	}
	return api.Truncate(urlCredentials.ReplaceAllString(line, "://***@"), maxLineBytes)
}
