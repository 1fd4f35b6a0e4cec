// Package buildlog follows the log and progress of a build.
package buildlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// recentLines is the number of lines to retain for each task. It exceeds the
// length of [api.BuildTask.FailureLog].
const recentLines = 100

// ErrOutput wraps an error from [Options.Line], which polling again does not fix.
var ErrOutput = errors.New("write the build log")

// Options configures a [Follower].
type Options struct {
	// Service selects the lines of one service. Default: all lines.
	Service string
	// Tail starts this many lines before the end. Default: at the beginning.
	Tail int
	// Line receives each log line once, with its text as [Format] returns it. If
	// it is nil, the log is not read.
	Line func(line api.BuildLogLine, text string) error
	// Waiting receives each new reason why the build or a task has not started.
	// It may be nil.
	Waiting func(message string)
}

// A Follower remembers its position in a build's log, so that polling can resume
// after an error without losing or repeating lines.
type Follower struct {
	client  *client.Client
	opts    Options
	build   api.Build
	after   int64               // number of the last log line read
	recent  map[string][]string // last lines delivered, by task ID
	waiting map[string]string   // last message passed to Options.Waiting, by task ID
}

// New returns a Follower for build. It sends no request.
func New(c *client.Client, build api.Build, opts Options) *Follower {
	return &Follower{client: c, opts: opts, build: build, recent: map[string][]string{}, waiting: map[string]string{}}
}

// Build returns the build as of the last poll.
func (f *Follower) Build() api.Build { return f.build }

// Poll passes new log lines to [Options.Line] and returns once it has caught up with
// the log. If there are no new lines, it blocks for at most the duration wait. It
// reports whether the build has ended and its whole log has been delivered.
func (f *Follower) Poll(ctx context.Context, wait api.Wait) (done bool, err error) {
	if f.opts.Line == nil {
		err := f.refresh(ctx, wait)
		return err == nil && f.build.State.Terminal(), err
	}
	for {
		req := api.BuildLogRequest{ID: f.build.ID, After: f.after, Wait: wait}
		if f.after == 0 {
			req.Tail = f.opts.Tail
		}
		log, err := client.Call(ctx, f.client, api.GetBuildLog, req)
		if err == nil {
			// Fetch the build after the log, so that the build lists the tasks
			// of these lines and has ended if the log is complete.
			err = f.refresh(ctx, 0)
		}
		if err == nil {
			err = f.deliver(log)
		}
		if err != nil || log.Complete || len(log.Lines) == 0 {
			return err == nil && log.Complete, err
		}
		wait = 0
	}
}

func (f *Follower) deliver(log api.BuildLog) error {
	for _, line := range log.Lines {
		if f.opts.Service == "" || line.Service == f.opts.Service {
			if err := f.opts.Line(line, Format(Label(f.build, line.Service, line.Platform), line.Line)); err != nil {
				return fmt.Errorf("%w: %w", ErrOutput, err)
			}
			recent := append(f.recent[line.TaskID], line.Line)
			f.recent[line.TaskID] = recent[max(0, len(recent)-recentLines):]
		}
		f.after = line.Number
	}
	f.after = max(f.after, log.Next)
	return nil
}

func (f *Follower) refresh(ctx context.Context, wait api.Wait) error {
	build, err := client.Call(ctx, f.client, api.GetBuild, api.BuildRequest{ID: f.build.ID, Wait: wait})
	if err != nil {
		return err
	}
	f.build = build
	report := func(id, label string, state api.BuildState, message string) {
		if f.opts.Waiting != nil && state == api.BuildQueued && message != "" && message != f.waiting[id] {
			f.waiting[id] = message
			f.opts.Waiting(label + ": " + message)
		}
	}
	if len(build.Tasks) == 0 {
		report("", build.App, build.State, build.Message)
	}
	for _, t := range build.Tasks {
		report(t.ID, Label(build, t.Service, t.Platform), t.State, t.Message)
	}
	return nil
}

// FailureLines returns the formatted last lines of the failed tasks, except those
// that have been delivered.
func (f *Follower) FailureLines() (lines []string) {
	for _, t := range f.build.Tasks {
		for _, line := range t.FailureLog {
			if !slices.Contains(f.recent[t.ID], line) {
				lines = append(lines, Format(Label(f.build, t.Service, t.Platform), line))
			}
		}
	}
	return lines
}

// Label names a task by its service, and by its platform if the service is built
// for several.
func Label(build api.Build, service, platform string) string {
	if platform != "" && slices.ContainsFunc(build.Tasks, func(t api.BuildTask) bool {
		return t.Service == service && t.Platform != platform
	}) {
		return service + " " + platform
	}
	return cmp.Or(service, "server")
}

// Format makes the output of a build safe to print. It removes control sequences,
// and starts every line with label so that no line can be mistaken for a CLI
// message.
func Format(label, text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		// A terminal would show only the last update of a progress line.
		line = strings.TrimRight(line, "\r")
		line = line[strings.LastIndexByte(line, '\r')+1:]
		lines[i] = strings.TrimRight(api.Printable(label+" | "+line), " ")
	}
	return strings.Join(lines, "\n")
}
