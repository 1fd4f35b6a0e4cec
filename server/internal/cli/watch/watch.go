// Package watch reruns a read-only command and displays its latest output.
package watch

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
)

// refreshTimeout limits each run, so that the output is marked as stale when the
// server stops responding.
const refreshTimeout = 20 * time.Second

// Options configures [Run].
type Options struct {
	Title     string
	Interval  time.Duration // pause between runs
	Out, Info io.Writer     // results and notices
	// Redraw replaces the screen on Out after each run. Otherwise, output is
	// appended whenever it changes.
	Redraw bool
	// Transient reports whether to keep running after an error.
	Transient func(error) bool
}

// frame is the output of the last successful run.
type frame struct {
	out, info string
	at        time.Time
	err       error // error of the latest run; if set, the output is stale
}

// Run calls render repeatedly until ctx is canceled or the output pipe is
// closed. It returns render's error if the first run fails or the error is not
// transient.
func Run(ctx context.Context, o Options, render func(ctx context.Context, out, info io.Writer) error) error {
	var shown frame
	for {
		var out, info strings.Builder
		runCtx, cancel := context.WithTimeout(ctx, refreshTimeout)
		err := render(runCtx, &out, &info)
		cancel()
		next := shown
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			next = frame{out: out.String(), info: info.String(), at: time.Now()}
		case shown.at.IsZero() || !o.Transient(err):
			return err
		default:
			next.err = err
		}
		display := o.printChange
		if o.Redraw {
			display = o.redraw
		}
		if err := display(shown, next); err != nil || cmdline.PipeClosed(o.Out) {
			return err
		}
		shown = next
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(o.Interval):
		}
	}
}

func (o Options) printChange(shown, next frame) error {
	switch {
	case next.err != nil && shown.err == nil:
		fmt.Fprintf(o.Info, "%s; retrying\n", cmdline.Printable(next.err.Error()))
	case next.err == nil && shown.err != nil:
		fmt.Fprintln(o.Info, "reconnected")
	}
	if next.out == shown.out && next.info == shown.info {
		return nil
	}
	if shown.out != "" {
		next.out = "\n" + next.out
	}
	_, err := io.WriteString(o.Out, next.out)
	fmt.Fprint(o.Info, next.info)
	return err
}

// redraw replaces the screen's content with next. It changes no terminal modes, so
// the process can be suspended or killed at any time.
func (o Options) redraw(shown, next frame) error {
	columns, rows := terminal.Size(o.Out)
	lines := []string{fmt.Sprintf("%s (updated %s; press Ctrl-C to exit)",
		cmdline.Printable(o.Title), next.at.Format(time.TimeOnly)), ""}
	if next.err != nil {
		reason, _, _ := strings.Cut(cmdline.Printable(next.err.Error()), "\n")
		lines[1] = terminal.StyleFor(o.Out).Paint(terminal.Red, "out of date, retrying: "+reason)
	}
	lines = append(lines, strings.Split(strings.TrimRight(next.out+next.info, "\n"), "\n")...)
	// The last row holds the cursor.
	if keep := max(rows-2, 2); len(lines) > keep+1 {
		lines = append(lines[:keep], fmt.Sprintf("… %d more lines", len(lines)-keep))
	}
	const home, eraseBelow = "\x1b[H", "\x1b[J"
	var screen strings.Builder
	if shown.at.IsZero() {
		screen.WriteString(strings.Repeat("\n", rows-1)) // move earlier output to the scrollback
	}
	screen.WriteString(home)
	for _, line := range lines {
		screen.WriteString(terminal.Overwrite(line, columns) + "\n")
	}
	_, err := io.WriteString(o.Out, screen.String()+eraseBelow)
	return err
}
