package conformance

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// events reads an event stream as plainly as can be.
type events struct {
	io.Closer
	lines *bufio.Reader
}

func (n *node) stream(ctx context.Context) (*events, error) {
	body, err := client.Stream(ctx, n.Client, api.Stream, struct{}{}, "text/event-stream")
	if err != nil {
		return nil, fmt.Errorf("stream: %w", err)
	}
	return &events{body, bufio.NewReader(body)}, nil
}

// next is the next event, comments left out.
func (e *events) next() (name, data string, err error) {
	for {
		line, err := e.lines.ReadString('\n')
		if err != nil {
			return "", "", expected("an event", err)
		}
		line = strings.TrimRight(line, "\r\n")
		if field, value, ok := strings.Cut(line, ":"); ok && field == "event" {
			name = strings.TrimSpace(value)
		} else if ok && field == "data" {
			data += strings.TrimSpace(value)
		}
		if line == "" && name != "" {
			return name, data, nil
		}
	}
}

// until reads on to the first event that is one of the name and passes.
func (e *events) until(name string, passes func(api.Cursors) bool) error {
	for {
		got, data, err := e.next()
		if err != nil {
			return fmt.Errorf("%w, waiting for %s", err, name)
		}
		var c api.Cursors
		if err := json.Unmarshal([]byte(data), &c); err != nil {
			return expected("JSON in the event "+got, data)
		}
		if got == name && (passes == nil || passes(c)) {
			return nil
		}
	}
}

func (s *site) streams(ctx context.Context, n *node) error {
	e, err := n.stream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	var first int64
	if err := e.until(api.StreamCursors, func(c api.Cursors) bool {
		if c.Commands != nil {
			first = *c.Commands
		}
		return c.Commands != nil
	}); err != nil {
		return err
	}
	if _, err := n.send(ctx); err != nil {
		return err
	}
	return e.until(api.StreamCursors, func(c api.Cursors) bool { return c.Commands != nil && *c.Commands != first })
}

func (s *site) replacesStreams(ctx context.Context, n *node) error {
	older, err := n.stream(ctx)
	if err != nil {
		return err
	}
	defer older.Close()
	if err := older.until(api.StreamCursors, nil); err != nil {
		return err
	}
	newer, err := n.stream(ctx)
	if err != nil {
		return err
	}
	defer newer.Close()
	if err := older.until(api.StreamReplaced, nil); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, older.lines); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return expected("the older stream to end", err)
	}
	return newer.until(api.StreamCursors, nil)
}

func (s *site) keepsStreamsAlive(ctx context.Context, n *node) error {
	e, err := n.stream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	if err := e.until(api.StreamOpen, nil); err != nil {
		return err
	}
	end := time.AfterFunc(max(silence, s.patience), func() { e.Close() })
	defer end.Stop()
	if _, err := e.lines.ReadByte(); err != nil {
		return expected(fmt.Sprintf("a comment before %s of silence are over", silence), err)
	}
	return nil
}

func (s *site) polls(ctx context.Context, n *node) error {
	have, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil || have.Tag == "" {
		return expected("the cursors with an ETag at once", told(err))
	}
	if _, err = client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{IfNoneMatch: have.Tag, WaitS: 1}); !errors.Is(err, client.ErrNotModified) {
		return expected("304 where nothing has changed", told(err))
	}
	_, err = client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{WaitS: int(api.MaxWait) + 1})
	if err := refused("a wait of 61 seconds", err, api.Invalid); err != nil {
		return err
	}
	woken := make(chan error, 1)
	go func() {
		_, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{IfNoneMatch: have.Tag, WaitS: int(api.MaxWait)})
		woken <- err
	}()
	if _, err := n.send(ctx); err != nil {
		return err
	}
	if err := <-woken; err != nil {
		return expected("a poll that waits to be answered when a command comes", told(err))
	}
	return nil
}

func (s *site) agreesOnCursors(ctx context.Context, n *node) error {
	beat, err := n.beat(ctx, capacity)
	if err != nil {
		return err
	}
	poll, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	e, err := n.stream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	var streamed api.Cursors
	if err := e.until(api.StreamCursors, func(c api.Cursors) bool {
		streamed = c
		return true
	}); err != nil {
		return err
	}
	texts := map[string]bool{}
	for _, c := range []api.Cursors{beat.Cursors, poll.Cursors, streamed} {
		text, err := json.Marshal(c)
		if err != nil {
			return err
		}
		texts[string(text)] = true
	}
	if len(texts) != 1 {
		return expected("one document", texts)
	}
	return nil
}

func (s *site) takesHeartbeats(ctx context.Context, n *node) error {
	_, err := client.Call(ctx, n.Client, api.Heartbeat, api.HeartbeatRequest{MemBytes: 1, DiskBytes: 1})
	if err := refused("a heartbeat with no cores", err, api.Invalid); err != nil {
		return err
	}
	a, err := ask(ctx, n.Client, "POST", api.Heartbeat.Path, `{"wake": "no object", `+beatBody[1:])
	if err != nil {
		return err
	}
	var res api.HeartbeatResponse
	if a.verdict() != nil || json.Unmarshal(a.body, &res) != nil || len(res.Warnings) != 1 || !strings.Contains(res.Warnings[0], "wake") {
		return expected("a member that does not fit to be dropped, and named in warnings", string(a.body))
	}
	return nil
}

func (s *site) answersHeartbeats(ctx context.Context, n *node) error {
	res, err := n.beat(ctx, capacity)
	if err != nil {
		return err
	}
	if res.ServerTime.IsZero() || res.NextHeartbeatS < 1 || res.Cursors.Trust == nil || res.Cursors.Commands == nil || !res.HelloRequested {
		return expected("server_time, next_heartbeat_s, the cursors trust and commands, and hello_requested", fmt.Sprintf("%+v", res))
	}
	hello := api.HeartbeatRequest{Hello: &api.Hello{Hostname: "conformance"}}
	if _, err := n.beat(ctx, hello); err != nil {
		return err
	}
	if res, err = n.beat(ctx, capacity); err != nil || res.HelloRequested {
		return expected("no hello_requested after a hello", told(err))
	}
	return nil
}

func (s *site) wantsResults(ctx context.Context, n *node) error {
	c, err := n.acked(ctx)
	if err != nil {
		return err
	}
	wanted := func() (string, error) {
		res, err := n.beat(ctx, capacity)
		return strings.Join(res.ResultsRequested, " "), err
	}
	if ids, err := wanted(); err != nil || ids != c.ID {
		return expected("results_requested to name the acked command", fmt.Sprintf("%q, %s", ids, told(err)))
	}
	if _, err := n.result(ctx, c.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return err
	}
	if ids, err := wanted(); err != nil || ids != "" {
		return expected("no results_requested once the result is there", fmt.Sprintf("%q, %s", ids, told(err)))
	}
	return nil
}

func (s *site) obeysTiers(ctx context.Context) error {
	observe := 0
	n, err := s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{Tier: &observe})
	if err != nil {
		return err
	}
	_, err = n.send(ctx)
	return refused("a stop for a node of tier 0", err, api.TierTooLow)
}

func (s *site) tellsConfig(ctx context.Context, n *node) error {
	fetch := func(after int64) (e api.Envelope, c api.Config, err error) {
		if e, err = client.Call(ctx, n.Client, api.GetConfig, api.DocumentRequest{After: after}); err != nil {
			return e, c, fmt.Errorf("config: %w", err)
		}
		return e, c, n.read(e, seal.TagConfig, &c)
	}
	first, _, err := fetch(0)
	if err != nil {
		return err
	}
	if _, err := operate(ctx, s, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: n.id, Settings: api.Settings{MetricsIntervalS: 77}}); err != nil {
		return err
	}
	far := first.Seq + time.Hour.Milliseconds() // as after a server whose clock was an hour ahead
	e, c, err := fetch(far)
	if err != nil {
		return err
	}
	if e.Seq <= far || c.MetricsIntervalS != 77 {
		return expected(fmt.Sprintf("the new settings under a seq above %d, which the node has", far), fmt.Sprintf("%d: %s", e.Seq, e.Data))
	}
	res, err := n.beat(ctx, capacity)
	if err != nil || res.Cursors.Config != c.Digest {
		return expected("the digest to be the config cursor", fmt.Sprintf("%q, %q, %s", c.Digest, res.Cursors.Config, told(err)))
	}
	return nil
}
