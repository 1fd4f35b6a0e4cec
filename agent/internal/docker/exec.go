package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"
)

// maxStderrBytes is how much of a command's standard error is retained.
const maxStderrBytes = 16 << 10

// Command is a process to run in a container.
type Command struct {
	Args   []string
	User   string    // default: the container's user
	Stdin  io.Reader // optional
	Stdout io.Writer // optional
}

// ExitError reports that a [Command] exited with a nonzero code.
type ExitError struct {
	Code   int
	Stderr string // the first 16 KiB
}

// Error returns the command's standard error, or else its exit code.
func (e *ExitError) Error() string {
	return cmp.Or(strings.TrimSpace(e.Stderr), fmt.Sprintf("exit code %d", e.Code))
}

// Exec runs a command in a running container and waits for it to exit. It returns
// an error from cmd.Stdin or cmd.Stdout in preference to an [*ExitError], and does
// not return during a read of cmd.Stdin.
//
// The engine cannot signal the process, so canceling ctx only closes its streams.
func (d *Driver) Exec(ctx context.Context, id string, cmd Command) error {
	execID, stream, err := d.startExec(ctx, id, cmd.Args, cmd.User, cmd.Stdin != nil)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, stream.Close)()

	var wg sync.WaitGroup
	stdin := &errorRecorder{Reader: cmd.Stdin}
	if cmd.Stdin != nil {
		wg.Go(func() {
			_, _ = io.Copy(stream.Conn, stdin) // a write fails if the process exits early
			_ = stream.CloseWrite()
		})
	}
	var stderr truncatingWriter
	_, copyErr := stdcopy.StdCopy(cmp.Or(cmd.Stdout, io.Discard), &stderr, stream.Reader)
	stream.Close()
	wg.Wait()
	if cmd.Stdin != nil && errors.Is(copyErr, syscall.ECONNRESET) {
		copyErr = nil // the process left input unread; rely on its exit code
	}
	if err := cmp.Or(context.Cause(ctx), stdin.err, copyErr); err != nil {
		return err
	}
	code, err := d.execExitCode(ctx, execID)
	if err == nil && code != 0 {
		return &ExitError{Code: code, Stderr: string(stderr)}
	}
	return err
}

// DialExec runs a command in a running container and returns a connection to its
// standard input and output. Reads return [io.EOF] once the command has exited.
// As with [Driver.Exec], closing the connection does not kill the process.
func (d *Driver) DialExec(ctx context.Context, id string, args []string) (net.Conn, error) {
	_, stream, err := d.startExec(ctx, id, args, "", true)
	if err != nil {
		return nil, err
	}
	local, remote := net.Pipe()
	conn := &execConn{Conn: local, stream: stream.Conn}
	conn.copies.Go(func() {
		_, _ = io.Copy(stream.Conn, remote)
	})
	conn.copies.Go(func() {
		defer remote.Close()
		_, _ = stdcopy.StdCopy(remote, io.Discard, stream.Reader)
	})
	return conn, nil
}

// An execConn is one end of a pipe whose other end is copied to and from a stream.
type execConn struct {
	net.Conn
	stream io.Closer
	copies sync.WaitGroup
}

func (c *execConn) Close() error {
	defer c.copies.Wait()
	return errors.Join(c.stream.Close(), c.Conn.Close())
}

func (d *Driver) startExec(
	ctx context.Context, id string, args []string, user string, withStdin bool,
) (execID string, stream client.ExecAttachResult, err error) {
	created, err := requestFor(ctx, d, (*client.Client).ExecCreate, id, client.ExecCreateOptions{
		Cmd: args, User: user, AttachStdin: withStdin, AttachStdout: true, AttachStderr: true,
	})
	if err == nil {
		stream, err = requestFor(ctx, d, (*client.Client).ExecAttach, created.ID, client.ExecAttachOptions{})
	}
	return created.ID, stream, err
}

// execExitCode waits for the exit code, which the engine may record shortly after
// it closes the streams.
func (d *Driver) execExitCode(ctx context.Context, id string) (code int, err error) {
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		for {
			state, err := engine.ExecInspect(ctx, id, client.ExecInspectOptions{})
			if err != nil || !state.Running {
				code = state.ExitCode
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	return code, err
}

// errorRecorder records the error of its Reader, so that a caller of [io.Copy] can
// distinguish read errors from write errors.
type errorRecorder struct {
	io.Reader
	err error
}

func (r *errorRecorder) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != io.EOF {
		r.err = err
	}
	return n, err
}

// truncatingWriter retains the first maxStderrBytes bytes written to it.
type truncatingWriter []byte

func (w *truncatingWriter) Write(p []byte) (int, error) {
	*w = append(*w, p[:min(len(p), maxStderrBytes-len(*w))]...)
	return len(p), nil
}
