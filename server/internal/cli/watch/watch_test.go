package watch

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// runScriptedWatch watches a fake command that prints each step and then fails with
// io.EOF, which is not transient. The step "hang" also blocks until the run times
// out.
func runScriptedWatch(t *testing.T, redraw bool, steps ...string) (output string, err error) {
	var b strings.Builder
	synctest.Test(t, func(t *testing.T) {
		err = Run(t.Context(), Options{
			Title: "list", Interval: time.Second, Out: &b, Info: &b, Redraw: redraw,
			Transient: func(err error) bool { return !errors.Is(err, io.EOF) },
		}, func(ctx context.Context, out, _ io.Writer) error {
			if len(steps) == 0 {
				return io.EOF
			}
			io.WriteString(out, steps[0])
			if steps[0] == "hang" {
				<-ctx.Done()
			}
			steps = steps[1:]
			return ctx.Err()
		})
	})
	return b.String(), err
}

func TestPrintsOnlyChanges(t *testing.T) {
	got, err := runScriptedWatch(t, false, "a\n", "a\n", "hang", "hang", "a\n", "b\n")
	if want := "a\ncontext deadline exceeded; retrying\nreconnected\n\nb\n"; got != want || !errors.Is(err, io.EOF) {
		t.Errorf("Run() = %q, %v; want %q, EOF", got, err, want)
	}
}

func TestFirstErrorIsFatal(t *testing.T) {
	if got, err := runScriptedWatch(t, false, "hang", "a\n"); got != "" || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Run() = %q, %v; want only a timeout", got, err)
	}
}

func TestRedrawFitsScreenAndMarksStaleOutput(t *testing.T) {
	output, _ := runScriptedWatch(t, true, strings.Repeat("row\n", 50), "hang")
	got := cmdline.Printable(output[strings.LastIndex(output, "\x1b[H"):])
	want := "\nout of date, retrying: context deadline exceeded\n" + strings.Repeat("row\n", 20) + "… 30 more lines\n"
	if !strings.HasSuffix(got, want) {
		t.Errorf("screen = %q, want suffix %q", got, want)
	}
}
