package docker

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"
)

// Read calls emit for each line a container logged after the given time. If
// limit is not negative, only the last limit lines are read. It returns
// [LogsUnavailable] if the container's log driver does not support reading.
func (d *Driver) Read(ctx context.Context, id string, after time.Time, most int, put func(api.LogLine) error) error {
	return d.log(ctx, id, after, client.ContainerLogsOptions{Tail: tail(most)}, put)
}

// Follow calls emit for each line a container logs after the given time, until
// ctx is done or the container exits. The engine may close the stream earlier.
func (d *Driver) Follow(ctx context.Context, id string, after time.Time, put func(api.LogLine) error) error {
	return d.log(ctx, id, after, client.ContainerLogsOptions{Follow: true}, put)
}

func tail(most int) string {
	if most < 0 {
		return "all"
	}
	return strconv.Itoa(most)
}

func (d *Driver) log(ctx context.Context, id string, after time.Time, o client.ContainerLogsOptions, put func(api.LogLine) error) error {
	o.ShowStdout, o.ShowStderr, o.Timestamps = true, true, true
	if !after.IsZero() {
		o.Since = after.Format(time.RFC3339Nano) // inclusive
	}
	return d.call(ctx, longest, func(ctx context.Context, engine *client.Client) error {
		stream, err := engine.ContainerLogs(ctx, id, o)
		if err != nil {
			return err
		}
		defer stream.Close()
		told := &told{after: after, put: put}
		stdout, stderr := &entries{stream: "stdout", put: told.line}, &entries{stream: "stderr", put: told.line}
		if _, err := stdcopy.StdCopy(stdout, stderr, stream); err != nil {
			return err
		}
		return errors.Join(stdout.flush(), stderr.flush())
	})
}

// lineWriter reassembles the lines of one output stream. Docker splits a long
// line into chunks that share a timestamp prefix, and the final line may lack a
// newline.
type entries struct {
	stream string
	put    func(api.LogLine) error
	stamp  []byte
	line   []byte // the line so far, capped at 2*api.MaxLine bytes
}

// Write consumes exactly one chunk.
func (e *entries) Write(piece []byte) (int, error) {
	stamp, text, _ := bytes.Cut(piece, []byte(" "))
	if !bytes.Equal(stamp, e.stamp) {
		if err := e.flush(); err != nil {
			return 0, err
		}
		e.stamp = bytes.Clone(stamp)
	}
	if room := 2*api.MaxLine - len(e.line); room > 0 {
		e.line = append(e.line, text[:min(len(text), room)]...)
	}
	if bytes.HasSuffix(text, []byte("\n")) {
		return len(piece), e.flush()
	}
	return len(piece), nil
}

func (e *entries) flush() error {
	if len(e.line) == 0 {
		return nil
	}
	line := api.LogLine{At: moment(string(e.stamp)), Stream: e.stream, Line: api.SanitizeLogLine(e.line)}
	e.line = e.line[:0]
	return e.put(line)
}

// deduplicator drops lines that Docker repeats: the first line of a resumed
// request, and the last lines of a file after log rotation.
type told struct {
	after  time.Time
	put    func(api.LogLine) error
	newest time.Time
	recent []api.LogLine
}

// dedupWindow is the minimum number of recent lines checked for duplicates.
const repeats = 64

func (t *told) line(l api.LogLine) error {
	if !l.At.After(t.after) || !l.At.After(t.newest) && slices.Contains(t.recent, l) {
		return nil
	}
	t.newest = l.At
	t.recent = append(t.recent, l)
	if len(t.recent) > 2*repeats {
		t.recent = slices.Clone(t.recent[repeats:])
	}
	return t.put(l)
}
