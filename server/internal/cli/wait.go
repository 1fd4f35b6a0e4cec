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
	// initialWait is how long the server may wait for an operation's result before it
	// responds to the request that starts it. It is long enough for quick operations
	// to finish, and short enough that slower ones soon start to show progress.
	initialWait = 3 * time.Second

	initialRetryDelay = 250 * time.Millisecond
	maxPollDelay      = time.Second
)

func waitFlags(timeout time.Duration) []urfave.Flag {
	return []urfave.Flag{
		timeoutFlag(timeout),
		&urfave.BoolFlag{Name: "detach", Usage: "Return without waiting for the result"},
	}
}

func timeoutFlag(timeout time.Duration) urfave.Flag {
	return &urfave.DurationFlag{
		Name: "timeout", Value: timeout, Usage: "Wait up to `DURATION` for the result",
	}
}

// waitLimit is how long a command waits for its result.
type waitLimit struct {
	timeout  time.Duration // 0 means do not wait
	deadline time.Time
}

func (inv *invocation) waitLimit() (waitLimit, error) {
	if inv.Bool("detach") {
		return waitLimit{}, nil
	}
	timeout := inv.Duration("timeout")
	if timeout <= 0 {
		return waitLimit{}, cmdline.Usagef("--timeout must be positive, got %s; use --detach to skip waiting", timeout)
	}
	return waitLimit{timeout, time.Now().Add(timeout)}, nil
}

// optionalWaitLimit reads a duration flag whose zero default means do not wait.
func (inv *invocation) optionalWaitLimit(flag string) (waitLimit, error) {
	wait := inv.Duration(flag)
	if wait < 0 {
		return waitLimit{}, cmdline.Usagef("--%s must not be negative, got %s", flag, wait)
	}
	return waitLimit{wait, time.Now().Add(wait)}, nil
}

// firstRequestWait returns [initialWait], or the timeout if that is shorter.
func (limit waitLimit) firstRequestWait() time.Duration { return min(limit.timeout, initialWait) }

// timeoutError returns the error for an operation that is unfinished after the
// wait, or nil if the command was not supposed to wait.
func (limit waitLimit) timeoutError(operation, statusCmd string) error {
	if limit.timeout == 0 {
		return nil
	}
	err := cmdline.TimedOutf("timed out after %s waiting for %s", cmdline.TrimDuration(limit.timeout.String()), operation)
	return cmdline.WithHint(err, backgroundHint(statusCmd))
}

// poll calls check with backoff until it reports done or the deadline passes.
// It retries transient errors and returns the last one if it persists until the
// deadline. Time spent in check counts toward the delay, so long polls follow
// each other without a gap.
func (inv *invocation) poll(
	ctx context.Context, limit waitLimit, check func(context.Context) (done bool, err error),
) (bool, error) {
	waitCtx, cancel := context.WithDeadline(withoutRetries(ctx), limit.deadline)
	defer cancel()
	defer inv.bar.Clear()
	var lastErr error
	for delay := initialRetryDelay; ; delay = min(2*delay, maxPollDelay) {
		next := time.After(delay)
		done, err := check(waitCtx)
		switch {
		case err == nil && done:
			return true, nil
		case err == nil:
			lastErr = nil
		case waitCtx.Err() != nil: // the wait ended during the request
		case !isTransient(err):
			return false, err
		default:
			if lastErr == nil {
				inv.infof("%v; retrying", err)
			}
			lastErr = err
		}
		select {
		case <-waitCtx.Done():
			return false, cmp.Or(ctx.Err(), lastErr)
		case <-next:
		}
	}
}

// longPollWait returns how long the server may hold a long-poll request. start is
// when the current iteration of [invocation.poll] began. It returns 0 once the
// iteration has lasted maxPollDelay, so that a series of requests does not delay the
// next progress update.
func longPollWait(start time.Time) api.Wait {
	if time.Since(start) >= maxPollDelay {
		return 0
	}
	return api.Wait(maxPollDelay / time.Second)
}

// withInterruptHint returns err. If ctx was canceled, it adds a hint that the request
// may still have taken effect, and that statusCmd shows whether it did.
func withInterruptHint(ctx context.Context, err error, statusCmd string) error {
	if ctx.Err() == nil {
		return err
	}
	return cmdline.WithHint(err, "the operation may have started; check with: "+statusCmd)
}

// backgroundHint returns the hint for an operation that outlasts the wait.
func backgroundHint(statusCmd string) string {
	return "the operation continues in the background; check with: " + statusCmd
}

// isTransient reports whether retrying may succeed.
func isTransient(err error) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code.Action() == api.ActionRetry
	}
	_, pinMismatch := errors.AsType[*client.PinError](err)
	return !pinMismatch
}

// reportIfChanged prints the progress message "subject: line", unless key is the same
// as in the last call for that subject. key identifies the state that line describes.
func (inv *invocation) reportIfChanged(subject, key, line string) {
	if inv.lastProgress[subject] != key {
		inv.lastProgress[subject] = key
		inv.infof("%s: %s", subject, line)
	}
}

// awaitCommands polls until all commands finish or the wait times out. It
// updates commands in place.
func (inv *invocation) awaitCommands(
	ctx context.Context, limit waitLimit, commands []withRawJSON[api.CommandStatus],
) error {
	if limit.timeout == 0 || allTerminal(commands) {
		return nil
	}
	showEachNode := len(commands) <= maxDetailedNodes
	for _, c := range commands {
		if showEachNode && !c.Value.State.Terminal() {
			inv.reportCommand(c.Value)
		}
	}
	_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		start := time.Now()
		for i, c := range commands {
			if c.Value.State.Terminal() {
				continue
			}
			req := api.CommandRequest{ID: c.Value.ID, Wait: longPollWait(start)}
			latest, err := call(ctx, inv, api.GetCommand, req)
			if err != nil {
				return false, err
			}
			commands[i] = latest
			if showEachNode {
				inv.reportCommand(latest.Value)
			}
		}
		if !showEachNode {
			counts := formatCommandCounts(commands)
			inv.reportIfChanged(pluralize(len(commands), "node"), counts, counts)
		}
		return allTerminal(commands), nil
	})
	return err
}

// reportCommand reports a command's state and the reason for it.
func (inv *invocation) reportCommand(c api.CommandStatus) {
	inv.reportIfChanged(commandNode(c), string(c.State), c.Kind+" "+commandState(c)+reasonSuffix(commandDetail(c)))
}

// formatCommandCounts returns text such as "2 failed, 498 succeeded".
func formatCommandCounts(commands []withRawJSON[api.CommandStatus]) string {
	states := map[api.State]int{}
	for _, c := range commands {
		states[c.Value.State]++
	}
	return formatCounts(states)
}

func allTerminal(commands []withRawJSON[api.CommandStatus]) bool {
	for _, c := range commands {
		if !c.Value.State.Terminal() {
			return false
		}
	}
	return true
}

// commandsError returns an error if a command failed or the wait timed out. A
// failure takes precedence.
func (inv *invocation) commandsError(
	limit waitLimit, operation, hint string, commands []withRawJSON[api.CommandStatus],
) error {
	var failed, pending []string
	for _, c := range commands {
		switch s := c.Value.State; {
		case !s.Terminal():
			pending = append(pending, fmt.Sprintf("%s (%s)", commandNode(c.Value), s))
		case s != api.Succeeded:
			if len(failed) < maxDetailedNodes {
				inv.reportCommand(c.Value)
			}
			failed = append(failed, fmt.Sprintf("%s (%s)", commandNode(c.Value), commandState(c.Value)))
		}
	}
	switch {
	case len(failed) > 0:
		return cmdline.Failedf("%s did not succeed on %s", operation, formatNodes(failed, len(failed)))
	case len(pending) > 0 && limit.timeout > 0:
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for %s on %s",
			cmdline.TrimDuration(limit.timeout.String()), operation, formatNodes(pending, len(pending))), hint)
	}
	return nil
}

// reasonSuffix formats text as ": text" with later lines indented. It returns
// "" for blank text.
func reasonSuffix(text string) string {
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
