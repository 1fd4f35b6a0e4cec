package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	created, err := requestFor(ctx, d, (*client.Client).ExecCreate, id, client.ExecCreateOptions{
		Cmd: cmd.Args, User: cmd.User, AttachStdin: cmd.Stdin != nil, AttachStdout: true, AttachStderr: true,
	})
	if err != nil {
		return err
	}
	stream, err := requestFor(ctx, d, (*client.Client).ExecAttach, created.ID, client.ExecAttachOptions{})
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
	var stderr prefixWriter
	_, copyErr := stdcopy.StdCopy(cmp.Or(cmd.Stdout, io.Discard), &stderr, stream.Reader)
	stream.Close()
	wg.Wait()
	if cmd.Stdin != nil && errors.Is(copyErr, syscall.ECONNRESET) {
		copyErr = nil // the process left input unread, so its exit code decides
	}
	if err := cmp.Or(context.Cause(ctx), stdin.err, copyErr); err != nil {
		return err
	}
	code, err := d.execExitCode(ctx, created.ID)
	if err == nil && code != 0 {
		return &ExitError{Code: code, Stderr: string(stderr)}
	}
	return err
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

// errorRecorder distinguishes the read errors of a copy from its write errors.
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

// prefixWriter retains the first maxStderrBytes bytes written to it.
type prefixWriter []byte

func (w *prefixWriter) Write(p []byte) (int, error) {
	*w = append(*w, p[:min(len(p), maxStderrBytes-len(*w))]...)
	return len(p), nil
}
