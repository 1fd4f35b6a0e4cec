package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

const (
	// initialWait is how long the server may hold the first request. Quick
	// operations finish within it, and slower ones soon start to show progress.
	firstWait = 3 * time.Second

	firstPause   = 250 * time.Millisecond
	longestPause = time.Second
)

func waitFlags(timeout time.Duration) []urfave.Flag {
	return []urfave.Flag{
		&urfave.DurationFlag{Name: "timeout", Value: timeout, Usage: "Maximum `DURATION` to wait for the result"},
		&urfave.BoolFlag{Name: "detach", Usage: "Return without waiting for the result"},
	}
}

// waitLimit is how long a command waits for its result.
type patience struct {
	timeout time.Duration // 0 means do not wait
	end     time.Time
}

func (op *operator) patience() (patience, error) {
	if op.Bool("detach") {
		return patience{}, nil
	}
	timeout := op.Duration("timeout")
	if timeout <= 0 {
		return patience{}, cmdline.Usagef("--timeout must be positive, got %s; use --detach to skip waiting", timeout)
	}
	return patience{timeout, time.Now().Add(timeout)}, nil
}

// optionalWaitLimit reads a duration flag whose zero default means do not wait.
func (op *operator) patienceOf(flag string) (patience, error) {
	wait := op.Duration(flag)
	if wait < 0 {
		return patience{}, cmdline.Usagef("--%s must not be negative, got %s", flag, wait)
	}
	return patience{wait, time.Now().Add(wait)}, nil
}

// initial returns how long the server may hold the first request.
func (p patience) first() time.Duration { return min(p.timeout, firstWait) }

// poll calls check with backoff until it reports done or the deadline passes.
// It retries transient errors and returns the last one if it persists until the
// deadline.
func (op *operator) await(ctx context.Context, p patience, look func(context.Context) (done bool, err error)) (bool, error) {
	limited, cancel := context.WithDeadline(ctx, p.end)
	defer cancel()
	var trouble error
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		select {
		case <-limited.Done():
			return false, cmp.Or(ctx.Err(), trouble)
		case <-time.After(pause):
		}
		done, err := look(limited)
		switch {
		case err == nil && done:
			return true, nil
		case err == nil:
			trouble = nil
		case limited.Err() != nil: // the wait ended during the request
		case !passes(err):
			return false, err
		default:
			if trouble == nil {
				op.tell("%v; retrying", err)
			}
			trouble = err
		}
	}
}

// withInterruptHint warns that an interrupted request may have taken effect.
func cutOff(ctx context.Context, err error, see string) error {
	if ctx.Err() == nil {
		return err
	}
	return cmdline.WithHint(err, "the operation may have started; check with: "+see)
}

// backgroundHint returns the hint for an operation that outlasts the wait.
func goesOn(see string) string {
	return "the operation continues in the background; check with: " + see
}

// isTransient reports whether retrying may succeed.
func passes(err error) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code.Action() == api.ActionRetry
	}
	_, pin := errors.AsType[*client.PinError](err)
	return !pin
}

// progress prints line if key has changed since the last call for subject.
func (op *operator) progress(subject, key, line string) {
	if op.said[subject] != key {
		op.said[subject] = key
		op.tell("%s: %s", subject, line)
	}
}

// awaitCommands polls until all commands finish or the wait times out. It
// updates commands in place.
func (op *operator) awaitCommands(ctx context.Context, p patience, commands []document[api.CommandStatus]) error {
	if p.timeout == 0 || ended(commands) {
		return nil
	}
	for _, c := range commands {
		if !c.Value.State.Terminal() {
			op.standing(c.Value)
		}
	}
	_, err := op.await(ctx, p, func(ctx context.Context) (bool, error) {
		for i, c := range commands {
			if c.Value.State.Terminal() {
				continue
			}
			now, err := call(ctx, op, api.GetCommand, api.CommandRequest{ID: c.Value.ID})
			if err != nil {
				return false, err
			}
			commands[i] = now
			op.standing(now.Value)
		}
		return ended(commands), nil
	})
	return err
}

// reportCommand reports a command's state and the reason for it.
func (op *operator) standing(c api.CommandStatus) {
	op.progress(nodeOf(c), string(c.State), c.Kind+" "+commandState(c)+because(why(c)))
}

func ended(commands []document[api.CommandStatus]) bool {
	for _, c := range commands {
		if !c.Value.State.Terminal() {
			return false
		}
	}
	return true
}

// commandsError returns an error if a command failed or the wait timed out. A
// failure takes precedence.
func (op *operator) verdict(p patience, what, hint string, commands []document[api.CommandStatus]) error {
	var bad, open []string
	for _, c := range commands {
		switch s := c.Value.State; {
		case !s.Terminal():
			open = append(open, fmt.Sprintf("%s (%s)", nodeOf(c.Value), s))
		case s != api.Succeeded:
			op.standing(c.Value)
			bad = append(bad, fmt.Sprintf("%s (%s)", nodeOf(c.Value), commandState(c.Value)))
		}
	}
	switch {
	case len(bad) > 0:
		return cmdline.Failedf("%s did not succeed on %s", what, strings.Join(bad, ", "))
	case len(open) > 0 && p.timeout > 0:
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for %s on %s",
			cmdline.TrimDuration(p.timeout.String()), what, strings.Join(open, ", ")), hint)
	}
	return nil
}

// reasonSuffix formats text as ": text" with later lines indented. It returns
// "" for blank text.
func because(text string) string {
	text = strings.TrimSpace(text)
	if text == "" {
		return ""
	}
	first, rest, more := strings.Cut(text, "\n")
	if !more {
		return ": " + first
	}
	return ": " + first + "\n" + indent(rest)
}
