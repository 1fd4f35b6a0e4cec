package cli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
	urfave "github.com/urfave/cli/v2"
)

// invocation holds the flags, API client and output streams for one run of a
// command.
type invocation struct {
	*urfave.Context
	target       apiclient.Target
	client       *client.Client
	clock        *serverClock
	out          io.Writer      // results
	info         io.Writer      // progress and notices; discarded with JSON output
	style        terminal.Style // for out
	bar          *terminal.Bar  // nil unless info is a terminal
	json         bool
	lastProgress map[string]string // progress last reported for each subject, to suppress repeats
	warnings     []string          // warnings printed so far
}

// apiAction adapts a command that uses the operator API.
func apiAction(fn func(context.Context, *invocation) error) urfave.ActionFunc {
	return func(c *urfave.Context) error {
		inv := newLocalInvocation(c)
		if err := inv.connectToSelectedServer(); err != nil {
			return err
		}
		defer inv.client.HTTP.CloseIdleConnections()
		err := inv.run(c.Context, fn)
		inv.replaceFieldWithFlag(err)
		if _, mismatch := errors.AsType[*client.PinError](err); mismatch && inv.target.Name != "" {
			if apiclient.EnvPin(inv.target.URL) != "" {
				return cmdline.WithHint(err, apiclient.PinEnv+" overrides the saved fingerprint; update or unset it")
			}
			return cmdline.WithHint(err,
				"after a CA rotation, run: beckon login --context "+inv.target.Name+" --ca-sha256 FINGERPRINT")
		}
		return err
	}
}

// localAction adapts a command that does not need an API client.
func localAction(fn func(context.Context, *invocation) error) urfave.ActionFunc {
	return func(c *urfave.Context) error { return newLocalInvocation(c).run(c.Context, fn) }
}

// newLocalInvocation returns an invocation with no API client.
func newLocalInvocation(c *urfave.Context) *invocation {
	return &invocation{
		Context:      c,
		clock:        new(serverClock),
		out:          c.App.Writer,
		info:         cmdline.InfoWriter(c),
		style:        terminal.StyleFor(c.App.Writer),
		bar:          terminal.NewBar(cmdline.InfoWriter(c)),
		json:         cmdline.JSON(c),
		lastProgress: map[string]string{},
	}
}

// connectToSelectedServer creates the API client for the server that the user selected.
func (inv *invocation) connectToSelectedServer() error {
	target, err := apiclient.Resolve(inv.Context)
	if err != nil {
		return err
	}
	return inv.connect(target)
}

// connect creates the API client for target. It sends no request.
func (inv *invocation) connect(target apiclient.Target) error {
	apiClient, err := target.Client(inv.App)
	if err != nil {
		return err
	}
	inv.clock.next = apiClient.HTTP.Transport
	apiClient.HTTP.Transport = inv.clock
	inv.target, inv.client = target, apiClient
	return nil
}

// serverClock is an [http.RoundTripper] that tracks the server's time, so that
// relative times such as "3m ago" are correct even if the local clock is wrong.
type serverClock struct {
	next http.RoundTripper

	mu   sync.Mutex
	date time.Time
}

// RoundTrip sends the request and records the response's Date header.
func (s *serverClock) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.date = date
	}
	return resp, nil
}

// CloseIdleConnections closes the underlying transport's idle connections.
func (s *serverClock) CloseIdleConnections() {
	if c, ok := s.next.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

// hasResponse reports whether a response has been received.
func (s *serverClock) hasResponse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.date.IsZero()
}

func (s *serverClock) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.date.IsZero() {
		return time.Now()
	}
	return s.date
}

// withRawJSON holds a decoded response and its original JSON, so that JSON output
// includes fields added by newer servers.
type withRawJSON[T any] struct {
	Value T
	raw   json.RawMessage
}

// UnmarshalJSON decodes Value and retains a copy of the input.
func (d *withRawJSON[T]) UnmarshalJSON(data []byte) error {
	d.raw = append(json.RawMessage(nil), data...)
	return json.Unmarshal(data, &d.Value)
}

// MarshalJSON returns the original JSON.
func (d withRawJSON[T]) MarshalJSON() ([]byte, error) { return d.raw, nil }

// values returns the decoded value of each item.
func values[T any](items []withRawJSON[T]) []T {
	decoded := make([]T, len(items))
	for i, item := range items {
		decoded[i] = item.Value
	}
	return decoded
}

// call sends an API request, and retries it during an outage if that is safe. Errors
// other than API errors and cancellation are reported as an unreachable server.
func call[Req, Res any](
	ctx context.Context, inv *invocation, e api.Endpoint[Req, Res], req Req,
) (res withRawJSON[Res], err error) {
	retryCtx := ctx
	if !isRepeatable(e, req) {
		retryCtx = withoutRetries(ctx)
	}
	endpoint := api.Endpoint[Req, withRawJSON[Res]](e)
	err = inv.retry(retryCtx, func() (err error) {
		res, err = client.Call(ctx, inv.client, endpoint, req)
		return err
	})
	return res, requestError(ctx, err)
}

// requestError returns nil, API errors and errors after cancellation unchanged. It
// reports any other error as an unreachable server.
func requestError(ctx context.Context, err error) error {
	if _, isAPIError := errors.AsType[*api.Error](err); err == nil || isAPIError || ctx.Err() != nil {
		return err
	}
	return cmdline.Unreachable(err)
}

// writeOptions returns the options for a mutating request: a new idempotency
// key and how long the server may wait for the result.
func writeOptions(wait time.Duration) api.WriteOptions {
	return api.WriteOptions{
		IdempotencyKey: rand.Text(),
		Wait:           min(api.Wait(wait.Seconds()), api.MaxWait),
	}
}

// print writes v if JSON output is selected and calls printText otherwise.
func (inv *invocation) print(v any, printText func() error) error {
	inv.bar.Clear()
	if !inv.json {
		return printText()
	}
	return cmdline.WriteJSON(inv.out, v)
}

// printf writes one sanitized line to stdout.
func (inv *invocation) printf(format string, args ...any) error {
	return inv.bar.Println(inv.out, cmdline.Printable(fmt.Sprintf(format, args...)))
}

// infof writes one sanitized line to stderr, unless JSON output is selected. It
// ignores write errors.
func (inv *invocation) infof(format string, args ...any) {
	_ = inv.bar.Println(inv.info, cmdline.Printable(fmt.Sprintf(format, args...)))
}

// warn prints the warnings that have not been printed yet.
func (inv *invocation) warn(warnings ...string) {
	for _, w := range warnings {
		if !slices.Contains(inv.warnings, w) {
			inv.warnings = append(inv.warnings, w)
			label := terminal.StyleFor(inv.info).Paint(terminal.Yellow, "warning:")
			_ = inv.bar.Println(inv.info, label+" "+cmdline.Printable(w))
		}
	}
}

// nameArg returns the first argument, a resource name or ID. It rejects values
// that cannot be a URL path segment.
func (inv *invocation) nameArg() (string, error) {
	name := inv.Args().First()
	if name == "" || name == "." || name == ".." {
		return "", cmdline.Usagef("invalid name or ID %q", name)
	}
	return name, nil
}

// labelFlag returns the --label flag for selecting nodes.
func labelFlag(usage string) urfave.Flag {
	return &urfave.StringSliceFlag{Name: "label", Usage: usage}
}

// nonemptyItems returns the values of a repeatable flag without the empty strings,
// which users pass to specify an empty list.
func (inv *invocation) nonemptyItems(flag string) []string {
	return slices.DeleteFunc(slices.Clone(inv.StringSlice(flag)), func(item string) bool { return item == "" })
}

// keyValues parses a repeatable KEY=VALUE flag.
func (inv *invocation) keyValues(flag string) (map[string]string, error) {
	return parseKeyValues(flag, inv.StringSlice(flag))
}

// parseKeyValues parses the KEY=VALUE arguments of a flag. It returns nil if there
// are none.
func parseKeyValues(flag string, args []string) (map[string]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	values := map[string]string{}
	for _, text := range args {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, cmdline.Usagef("--%s: invalid value %q (expected KEY=VALUE)", flag, text)
		}
		if _, duplicate := values[key]; duplicate {
			return nil, cmdline.Usagef("--%s: duplicate key %s", flag, key)
		}
		values[key] = value
	}
	return values, nil
}

// durationFlag parses a positive duration, which may be in days ("30d"). It
// returns 0 if the flag is not set.
func (inv *invocation) durationFlag(flag string) (time.Duration, error) {
	text := inv.String(flag)
	if !inv.IsSet(flag) {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n int64
		n, err = strconv.ParseInt(days, 10, 16)
		d = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || d <= 0 {
		return 0, cmdline.Usagef("--%s: invalid duration %q (examples: 30d, 8h, 90s)", flag, text)
	}
	return d, nil
}

// expiresFlag returns --expires in seconds, or 0 if it is not set. The limit must
// be a whole number of days.
func (inv *invocation) expiresFlag(limit time.Duration) (int, error) {
	seconds, err := inv.secondsFlag("expires")
	if err == nil && seconds > int(limit/time.Second) {
		err = cmdline.Usagef("--expires must be at most %dd", limit/(24*time.Hour))
	}
	return seconds, err
}

// secondsFlag is like durationFlag but requires and returns whole seconds.
func (inv *invocation) secondsFlag(flag string) (int, error) {
	d, err := inv.durationFlag(flag)
	if err == nil && d%time.Second != 0 {
		err = cmdline.Usagef("--%s: %s is not a whole number of seconds", flag, d)
	}
	return int(d / time.Second), err
}
