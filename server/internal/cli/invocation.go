package cli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	urfave "github.com/urfave/cli/v2"
)

// operator is what a verb works with: a way to the server, and where to print.
type operator struct {
	*urfave.Context
	client *client.Client
	clock  *serverClock
	out    io.Writer // data
	note   io.Writer // all else; discarded where the caller wants JSON
	json   bool
	said   map[string]string // by progress
}

// verb makes an action of do.
func verb(do func(context.Context, *operator) error) urfave.ActionFunc {
	return func(c *urfave.Context) error {
		op, err := newOperator(c)
		if err != nil {
			return err
		}
		defer op.client.HTTP.CloseIdleConnections()
		return do(c.Context, op)
	}
}

// local makes an action of what is done on the server's own machine, without asking
// the server.
func local(do func(context.Context, *operator) error) urfave.ActionFunc {
	return func(c *urfave.Context) error { return do(c.Context, printer(c)) }
}

// printer is an operator who asks nobody.
func printer(c *urfave.Context) *operator {
	op := &operator{Context: c, clock: new(serverClock), out: c.App.Writer, note: c.App.ErrWriter, json: cmdline.JSON(c), said: map[string]string{}}
	if op.json {
		op.note = io.Discard
	}
	return op
}

func newOperator(c *urfave.Context) (*operator, error) {
	apiClient, err := apiclient.New(c)
	if err != nil {
		return nil, err
	}
	op := printer(c)
	op.clock.to = apiClient.HTTP.Transport
	apiClient.HTTP.Transport = op.clock
	op.client = apiClient
	return op, nil
}

// serverClock knows the time by the server's clock, so that "3m ago" is right
// on a machine whose own clock is wrong.
type serverClock struct {
	to http.RoundTripper

	mu   sync.Mutex
	date time.Time
}

// RoundTrip keeps the date of the answer.
func (s *serverClock) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := s.to.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if date, err := http.ParseTime(answer.Header.Get("Date")); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.date = date
	}
	return answer, nil
}

// CloseIdleConnections lets a client close what it kept.
func (s *serverClock) CloseIdleConnections() {
	if c, ok := s.to.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

func (s *serverClock) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.date.IsZero() {
		return time.Now()
	}
	return s.date
}

// document is an answer as it was read and as it came, so that JSON output
// holds what a newer server says, too.
type document[T any] struct {
	Value T
	raw   json.RawMessage
}

// UnmarshalJSON reads the value and keeps the text.
func (d *document[T]) UnmarshalJSON(text []byte) error {
	d.raw = append(json.RawMessage(nil), text...)
	return json.Unmarshal(text, &d.Value)
}

// MarshalJSON is the text.
func (d document[T]) MarshalJSON() ([]byte, error) { return d.raw, nil }

// call asks the server. What is not its own refusal keeps it from answering.
func call[Req, Res any](ctx context.Context, op *operator, e api.Endpoint[Req, Res], req Req) (document[Res], error) {
	kept := api.Endpoint[Req, document[Res]](e)
	res, err := client.Call(ctx, op.client, kept, req)
	if _, refused := errors.AsType[*api.Error](err); err == nil || refused || ctx.Err() != nil {
		return res, err
	}
	return res, cmdline.Unreachable(err)
}

// write is what goes with each request that changes something: a key, so that
// a repeat on the way does nothing twice, and how long the server may wait.
func write(wait time.Duration) api.WriteOptions {
	return api.WriteOptions{IdempotencyKey: rand.Text(), Wait: min(api.Wait(wait.Seconds()), api.MaxWait)}
}

// print writes v as JSON where that is wanted; else people does.
func (op *operator) print(v any, people func() error) error {
	if !op.json {
		return people()
	}
	encoder := json.NewEncoder(op.out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

// say writes a sentence that is the result.
func (op *operator) say(format string, args ...any) error {
	_, err := fmt.Fprintln(op.out, cmdline.Printable(fmt.Sprintf(format, args...)))
	return err
}

// tell writes what is no data. Nobody misses it where it cannot be written.
func (op *operator) tell(format string, args ...any) {
	fmt.Fprintln(op.note, cmdline.Printable(fmt.Sprintf(format, args...)))
}

// subject is the argument that names what the verb is about.
func (op *operator) subject() (string, error) {
	name := op.Args().First()
	if name == "" || name == "." || name == ".." {
		return "", cmdline.Usagef("%q is no name and no id", name)
	}
	return name, nil
}

// labelFlag chooses nodes by their labels, under the same names for every verb.
func labelFlag(usage string, also ...string) urfave.Flag {
	return &urfave.StringSliceFlag{Name: "label", Aliases: append([]string{"on"}, also...), Usage: usage}
}

// keyValues reads what a repeatable flag like "--label k=v" was given.
func (op *operator) keyValues(flag string) (map[string]string, error) {
	given := op.StringSlice(flag)
	if len(given) == 0 {
		return nil, nil
	}
	all := map[string]string{}
	for _, text := range given {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, cmdline.Usagef("--%s: %q is not like KEY=VALUE", flag, text)
		}
		if _, twice := all[key]; twice {
			return nil, cmdline.Usagef("--%s: %s is given twice", flag, key)
		}
		all[key] = value
	}
	return all, nil
}

// life reads how long something lasts, which may be said in days; 0 is not given.
func (op *operator) life(flag string) (time.Duration, error) {
	text := op.String(flag)
	if !op.IsSet(flag) {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n int64
		n, err = strconv.ParseInt(days, 10, 16)
		d = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || d <= 0 {
		return 0, cmdline.Usagef("--%s: %q is not a time like 30d, 8h or 90s", flag, text)
	}
	return d, nil
}

// seconds is life for what travels as whole seconds.
func (op *operator) seconds(flag string) (int, error) {
	d, err := op.life(flag)
	if err == nil && d%time.Second != 0 {
		err = cmdline.Usagef("--%s: %s is not a number of whole seconds", flag, d)
	}
	return int(d / time.Second), err
}
