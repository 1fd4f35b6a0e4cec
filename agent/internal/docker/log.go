package docker

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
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
func (d *Driver) Read(ctx context.Context, id string, after time.Time, limit int, emit func(api.LogLine) error) error {
	return d.streamLogs(ctx, id, after, client.ContainerLogsOptions{Tail: tailOption(limit)}, emit)
}

// Follow calls emit for each line a container logs after the given time, until
// ctx is done or the container exits. The engine may close the stream earlier.
func (d *Driver) Follow(ctx context.Context, id string, after time.Time, emit func(api.LogLine) error) error {
	return d.streamLogs(ctx, id, after, client.ContainerLogsOptions{Follow: true}, emit)
}

// Tail returns up to n of a container's most recent log lines.
func (d *Driver) Tail(ctx context.Context, id string, n int) (lines []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err = d.Read(ctx, id, time.Time{}, n, func(l api.LogLine) error {
		lines = append(lines, l.Line)
		return nil
	})
	return lines, err
}

func tailOption(limit int) string {
	if limit < 0 {
		return "all"
	}
	return strconv.Itoa(limit)
}

func (d *Driver) streamLogs(
	ctx context.Context, id string, after time.Time, o client.ContainerLogsOptions, emit func(api.LogLine) error,
) error {
	c, err := d.inspectAny(ctx, id)
	if err != nil {
		return err
	}
	o.ShowStdout, o.ShowStderr, o.Timestamps = true, true, true
	if !after.IsZero() {
		o.Since = after.Format(time.RFC3339Nano) // inclusive
	}
	return d.call(ctx, streamTimeout, func(ctx context.Context, engine *client.Client) error {
		stream, err := engine.ContainerLogs(ctx, id, o)
		if err != nil {
			return err
		}
		defer stream.Close()
		dedup := &deduplicator{after: after, emit: emit}
		stdout := &lineWriter{stream: "stdout", emit: dedup.add}
		if c.Config.Tty {
			return copyTerminal(stdout, stream)
		}
		stderr := &lineWriter{stream: "stderr", emit: dedup.add}
		if _, err := stdcopy.StdCopy(stdout, stderr, stream); err != nil {
			return err
		}
		return errors.Join(stdout.flush(), stderr.flush())
	})
}

// copyTerminal copies the log of a container with a TTY, which is not framed
// and has CRLF line endings. It discards the excess of very long lines.
func copyTerminal(w *lineWriter, stream io.Reader) error {
	reader := bufio.NewReaderSize(stream, 4*api.MaxLogLineBytes)
	for continued := false; ; {
		line, more, err := reader.ReadLine()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && !continued {
			_, err = w.Write(append(slices.Clip(line), '\n'))
		}
		if err != nil {
			return err
		}
		continued = more
	}
}

// lineWriter reassembles the lines of one output stream. Docker splits a long
// line into chunks that share a timestamp prefix, and the final line may lack a
// newline.
type lineWriter struct {
	stream    string
	emit      func(api.LogLine) error
	timestamp []byte
	line      []byte // the line so far, capped at 2*api.MaxLogLineBytes bytes
}

// Write consumes exactly one chunk.
func (w *lineWriter) Write(chunk []byte) (int, error) {
	timestamp, text, _ := bytes.Cut(chunk, []byte(" "))
	if !bytes.Equal(timestamp, w.timestamp) {
		if err := w.flush(); err != nil {
			return 0, err
		}
		w.timestamp = bytes.Clone(timestamp)
	}
	if room := 2*api.MaxLogLineBytes - len(w.line); room > 0 {
		w.line = append(w.line, text[:min(len(text), room)]...)
	}
	if bytes.HasSuffix(text, []byte("\n")) {
		return len(chunk), w.flush()
	}
	return len(chunk), nil
}

func (w *lineWriter) flush() error {
	if len(w.line) == 0 {
		return nil
	}
	line := api.LogLine{At: parseTime(string(w.timestamp)), Stream: w.stream, Line: api.SanitizeLogLine(w.line)}
	w.line = w.line[:0]
	return w.emit(line)
}

// deduplicator drops lines that Docker repeats: the first line of a resumed
// request, and the last lines of a file after log rotation.
type deduplicator struct {
	after  time.Time
	emit   func(api.LogLine) error
	newest time.Time
	recent []api.LogLine
}

// dedupWindow is the minimum number of recent lines checked for duplicates.
const dedupWindow = 64

func (d *deduplicator) add(l api.LogLine) error {
	if !l.At.After(d.after) || !l.At.After(d.newest) && slices.Contains(d.recent, l) {
		return nil
	}
	d.newest = l.At
	d.recent = append(d.recent, l)
	if len(d.recent) > 2*dedupWindow {
		d.recent = slices.Clone(d.recent[dedupWindow:])
	}
	return d.emit(l)
}
