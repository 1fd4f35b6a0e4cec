package postgres

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// A cluster is one PostgreSQL server in a container. The name is PostgreSQL's term
// for a server's data directory and has nothing to do with Kubernetes.
type cluster struct {
	engine      *docker.Driver
	containerID string
}

// A task is a process or PostgreSQL session that runs on behalf of a db.* command.
// It has taskName as its application name, as do its child processes, so that it
// can be found and killed after the agent has crashed.
const (
	taskName = "beckon-task"
	taskEnv  = "PGAPPNAME=" + taskName
)

// taskArgs returns the arguments that run a process as a task.
func taskArgs(args ...string) []string { return append([]string{"env", taskEnv}, args...) }

// output runs a process and returns its trimmed output.
func (c cluster) output(ctx context.Context, stdin io.Reader, args ...string) (string, error) {
	var out limitedOutput
	err := c.engine.Exec(ctx, c.containerID, docker.Command{Args: args, Stdin: stdin, Stdout: &out})
	return strings.TrimSpace(string(out)), toolError(err)
}

// maxOutputBytes keeps a compromised database from exhausting the agent's memory.
const maxOutputBytes = 1 << 20

// limitedOutput is a buffer whose writes fail beyond maxOutputBytes.
type limitedOutput []byte

func (o *limitedOutput) Write(p []byte) (int, error) {
	if len(*o)+len(p) > maxOutputBytes {
		return 0, errors.New("a process in the database's container printed too much output")
	}
	*o = append(*o, p...)
	return len(p), nil
}

// psqlArgs returns the arguments that run a script from standard input and print its
// rows, with columns separated by "|".
func psqlArgs(role, database string) []string {
	return []string{
		"psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--no-password",
		"--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse", "--username=" + role, "--dbname=" + database,
	}
}

// sessionSettings lets a session write even if the database was made read-only for
// exceeding its storage limit. It also keeps the session from waiting forever for a
// lock that an app's transaction holds.
const sessionSettings = `SET default_transaction_read_only = off;
SET lock_timeout = '1min';
SET client_min_messages = error;
`

// admin runs SQL as the superuser, as a task.
func (c cluster) admin(ctx context.Context, script string) (string, error) {
	return c.output(ctx, strings.NewReader(sessionSettings+script),
		taskArgs(psqlArgs(superuser, "postgres")...)...)
}

// query is like admin, but does not run as a task, so a concurrent call to
// [cluster.killTasks] does not kill it.
func (c cluster) query(ctx context.Context, script string) (string, error) {
	return c.output(ctx, strings.NewReader(sessionSettings+script), psqlArgs(superuser, "postgres")...)
}

// stream runs a process and copies all of its output to w.
//
// Docker discards output that is still unread two seconds after a process exits, and
// reports success. A wrapper script therefore prints a random trailer to mark the
// end of the output, and then sleeps until [cluster.killTasks] kills it.
func (c cluster) stream(ctx context.Context, w io.Writer, stdin io.Reader, args ...string) error {
	// dd buffers the output. PostgreSQL's client tools write 4 KiB at a time, and each
	// write would wake the container runtime, the engine and the agent.
	const script = `"$@" | dd ibs=65536 obs=1048576 2>/dev/null && printf %s "$0" && exec sleep 86400`
	trailer := rand.Text()
	err := c.engine.Exec(ctx, c.containerID, docker.Command{
		Args:  taskArgs(append([]string{"bash", "-o", "pipefail", "-c", script, trailer}, args...)...),
		Stdin: stdin, Stdout: &trailerWriter{w: w, trailer: []byte(trailer)},
	})
	if errors.Is(err, errTrailer) {
		return nil
	}
	return cmp.Or(toolError(err), errors.New("the output is incomplete"))
}

var errTrailer = errors.New("reached the trailer")

// A trailerWriter forwards everything before a trailer, and then returns
// errTrailer.
type trailerWriter struct {
	w       io.Writer
	trailer []byte
	pending []byte // may be the start of the trailer
}

func (t *trailerWriter) Write(p []byte) (int, error) {
	t.pending = append(t.pending, p...)
	if n := len(t.pending) - len(t.trailer); n > 0 {
		if _, err := t.w.Write(t.pending[:n]); err != nil {
			return 0, err
		}
		t.pending = append(t.pending[:0], t.pending[n:]...)
	}
	if bytes.Equal(t.pending, t.trailer) {
		return len(p), errTrailer
	}
	return len(p), nil
}

// errorLine matches the most specific line in the error output of a client tool.
var errorLine = regexp.MustCompile(`(?:ERROR|FATAL|PANIC):  .*`)

// toolError reduces the error output of a process to one line. The other lines can
// quote rows, which do not belong in a command's result.
func toolError(err error) error {
	exit, ok := errors.AsType[*docker.ExitError](err)
	if !ok {
		return err
	}
	if exit.Code == 137 && exit.Stderr == "" {
		return errors.New("the process was killed, because its container stopped or ran out of memory")
	}
	first, _, _ := strings.Cut(exit.Error(), "\n")
	return errors.New(api.Truncate(cmp.Or(errorLine.FindString(exit.Stderr), first), 1000))
}

// killTasks kills the processes that db.* commands have left running in the container.
// See [taskName].
func (c cluster) killTasks(ctx context.Context) error {
	const script = `for file in $(grep -ls "$0" /proc/[0-9]*/environ); do
  pid=${file#/proc/}
  kill -9 "${pid%/environ}" 2>/dev/null
done; true`
	_, err := c.output(ctx, nil, "sh", "-c", script, taskEnv)
	return err
}

// dataVersion returns the major version of the data, or 0 if there is no data.
func (c cluster) dataVersion(ctx context.Context) (int, error) {
	out, err := c.output(ctx, nil, "sh", "-c",
		`if [ -e "$PGDATA" ]; then cat "$PGDATA/PG_VERSION"; else echo 0; fi`)
	if err != nil {
		return 0, fmt.Errorf("read the data directory: %w", err)
	}
	return strconv.Atoi(out)
}

// checkData returns an error unless the volume has data of the given version.
func (c cluster) checkData(ctx context.Context, version int) error {
	actual, err := c.dataVersion(ctx)
	switch {
	case err != nil || actual == version:
		return err
	case actual == 0:
		return api.Errorf(api.InvalidState, "the database's data is missing from its volume; "+
			"put the data back, or restore a backup with 'beckon db create --from-backup'")
	}
	return errVersionChange(actual, version)
}

func errVersionChange(from, to int) error {
	return api.Errorf(api.InvalidState, "the data is from PostgreSQL %d and cannot be used with version %d; "+
		"create a new database and restore a backup or import an export into it", from, to)
}

// initialize runs initdb. The data directory appears only once it is complete.
func (c cluster) initialize(ctx context.Context, version int) error {
	const script = `set -e
if ! postgres --version | grep -q "(PostgreSQL) $1"; then
  echo "the image has $(postgres --version), not version $1" >&2
  exit 1
fi
cd "$0"
rm -rf initdb-*
initdb --pgdata="$2" --username=` + superuser + ` --auth=reject --encoding=UTF8 --locale=C.UTF-8 --data-checksums
mv "$2" "$PGDATA"
sync .`
	if err := c.killTasks(ctx); err != nil {
		return err
	}
	_, err := c.output(ctx, nil,
		taskArgs("sh", "-c", script, volumeDir, strconv.Itoa(version), "initdb-"+rand.Text())...)
	if err != nil {
		return fmt.Errorf("initialize the database: %w", err)
	}
	return nil
}

// readyTimeout allows for crash recovery on a slow disk.
const readyTimeout = 15 * time.Minute

// waitReady waits until the server accepts connections. It fails early if the
// server exits or has no data of the given version.
func (c cluster) waitReady(ctx context.Context, version int) error {
	deadline, restarts := time.Now().Add(readyTimeout), -1
	for delay := 50 * time.Millisecond; ; delay = min(delay*3/2, 2*time.Second) {
		_, notReady := c.query(ctx, "")
		if notReady == nil {
			return nil
		}
		container, err := c.engine.Inspect(ctx, c.containerID)
		if err != nil {
			return err
		}
		if container.State != workload.Running || restarts >= 0 && container.Restarts > restarts {
			return c.exitError(ctx)
		}
		restarts = container.Restarts
		if err := c.checkData(ctx, version); errors.Is(err, api.InvalidState) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the database was not ready after %v: %w", readyTimeout, notReady)
		}
		retry.Sleep(ctx, delay)
	}
}

// exitError explains why the server is not running.
func (c cluster) exitError(ctx context.Context) error {
	lines, _ := c.engine.Tail(ctx, c.containerID, 5) // the error is useful without them
	return fmt.Errorf("the database server exited; its log ends with: %s",
		api.Truncate(strings.Join(lines, "\n"), 2000))
}

// freeBytes returns the space that is available on the volume.
func (c cluster) freeBytes(ctx context.Context) (int64, error) {
	out, err := c.output(ctx, nil, "df", "-Pk", volumeDir)
	if err != nil {
		return 0, fmt.Errorf("check free disk space: %w", err)
	}
	const availableColumn = 3 // counting from the end, because a device name can have spaces
	fields := strings.Fields(out)
	if len(fields) < availableColumn {
		return 0, fmt.Errorf("check free disk space: unexpected output %q", out)
	}
	kib, err := strconv.ParseInt(fields[len(fields)-availableColumn], 10, 64)
	return kib << 10, err
}
