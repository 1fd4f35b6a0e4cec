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

// eventReader is a minimal reader of server-sent events.
type eventReader struct {
	io.Closer
	lines *bufio.Reader
}

func (n *node) openStream(ctx context.Context) (*eventReader, error) {
	body, err := client.Stream(ctx, n.Client, api.Stream, struct{}{}, "text/event-stream")
	if err != nil {
		return nil, fmt.Errorf("stream: %w", err)
	}
	return &eventReader{body, bufio.NewReader(body)}, nil
}

// next returns the next event, skipping comments.
func (e *eventReader) next() (name, data string, err error) {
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

// waitFor reads until an event has the given name and satisfies match, which
// may be nil.
func (e *eventReader) waitFor(name string, match func(api.Cursors) bool) error {
	for {
		got, data, err := e.next()
		if err != nil {
			return fmt.Errorf("%w, waiting for %s", err, name)
		}
		var c api.Cursors
		if err := json.Unmarshal([]byte(data), &c); err != nil {
			return expected("JSON data in event "+got, data)
		}
		if got == name && (match == nil || match(c)) {
			return nil
		}
	}
}

func (s *serverFixture) checkStreamCursors(ctx context.Context, n *node) error {
	e, err := n.openStream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	var first int64
	err = e.waitFor(api.StreamCursors, func(c api.Cursors) bool {
		if c.Commands != nil {
			first = *c.Commands
		}
		return c.Commands != nil
	})
	if err != nil {
		return err
	}
	if _, err := n.enqueue(ctx); err != nil {
		return err
	}
	return e.waitFor(api.StreamCursors, func(c api.Cursors) bool { return c.Commands != nil && *c.Commands != first })
}

func (s *serverFixture) checkStreamReplacement(ctx context.Context, n *node) error {
	older, err := n.openStream(ctx)
	if err != nil {
		return err
	}
	defer older.Close()
	if err := older.waitFor(api.StreamCursors, nil); err != nil {
		return err
	}
	newer, err := n.openStream(ctx)
	if err != nil {
		return err
	}
	defer newer.Close()
	if err := older.waitFor(api.StreamReplaced, nil); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, older.lines); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return expected("the older stream to close", err)
	}
	return newer.waitFor(api.StreamCursors, nil)
}

func (s *serverFixture) checkStreamKeepalive(ctx context.Context, n *node) error {
	e, err := n.openStream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	if err := e.waitFor(api.StreamOpen, nil); err != nil {
		return err
	}
	timer := time.AfterFunc(max(streamIdleTimeout, s.ruleTimeout), func() { e.Close() })
	defer timer.Stop()
	if _, err := e.lines.ReadByte(); err != nil {
		return expected(fmt.Sprintf("a keepalive comment within %s", streamIdleTimeout), err)
	}
	return nil
}

func (s *serverFixture) checkLongPoll(ctx context.Context, n *node) error {
	cursors, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil || cursors.Tag == "" {
		return expected("an immediate response with cursors and an ETag", summarize(err))
	}
	_, err = client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{IfNoneMatch: cursors.Tag, WaitS: 1})
	if !errors.Is(err, client.ErrNotModified) {
		return expected("304 when the cursors are unchanged", summarize(err))
	}
	_, err = client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{WaitS: int(api.MaxWait) + 1})
	if err := expectCode("a wait of 61 seconds", err, api.Invalid); err != nil {
		return err
	}
	pollErr := make(chan error, 1)
	go func() {
		_, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{
			IfNoneMatch: cursors.Tag, WaitS: int(api.MaxWait),
		})
		pollErr <- err
	}()
	if _, err := n.enqueue(ctx); err != nil {
		return err
	}
	if err := <-pollErr; err != nil {
		return expected("the long poll to return when a command is queued", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkCursorsConsistent(ctx context.Context, n *node) error {
	heartbeat, err := n.heartbeat(ctx, minimalHeartbeat)
	if err != nil {
		return err
	}
	poll, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	e, err := n.openStream(ctx)
	if err != nil {
		return err
	}
	defer e.Close()
	var streamed api.Cursors
	err = e.waitFor(api.StreamCursors, func(c api.Cursors) bool {
		streamed = c
		return true
	})
	if err != nil {
		return err
	}
	distinct := map[string]bool{}
	for _, c := range []api.Cursors{heartbeat.Cursors, poll.Cursors, streamed} {
		data, err := json.Marshal(c)
		if err != nil {
			return err
		}
		distinct[string(data)] = true
	}
	if len(distinct) != 1 {
		return expected("identical cursors", distinct)
	}
	return nil
}

func (s *serverFixture) checkHeartbeatValidation(ctx context.Context, n *node) error {
	_, err := client.Call(ctx, n.Client, api.Heartbeat, api.HeartbeatRequest{MemBytes: 1, DiskBytes: 1})
	if err := expectCode("a heartbeat with no cores", err, api.Invalid); err != nil {
		return err
	}
	resp, err := sendRaw(ctx, n.Client, "POST", api.Heartbeat.Path, `{"transport_status": "not an object", `+heartbeatJSON[1:])
	if err != nil {
		return err
	}
	var res api.HeartbeatResponse
	if resp.apiError() != nil || json.Unmarshal(resp.body, &res) != nil ||
		len(res.Warnings) != 1 || !strings.Contains(res.Warnings[0], "transport_status") {
		return expected("an invalid optional field to be ignored and listed in warnings", string(resp.body))
	}
	return nil
}

func (s *serverFixture) checkHeartbeatResponse(ctx context.Context, n *node) error {
	res, err := n.heartbeat(ctx, minimalHeartbeat)
	if err != nil {
		return err
	}
	if res.ServerTime.IsZero() || res.NextHeartbeatS < 1 || res.Cursors.Trust == nil ||
		res.Cursors.Commands == nil || !res.HelloRequested {
		return expected("server_time, next_heartbeat_s, cursors.trust, cursors.commands and hello_requested",
			fmt.Sprintf("%+v", res))
	}
	// A hello is the heartbeat field with host details.
	hello := api.HeartbeatRequest{Hello: &api.Hello{Hostname: "conformance"}}
	if _, err := n.heartbeat(ctx, hello); err != nil {
		return err
	}
	if res, err = n.heartbeat(ctx, minimalHeartbeat); err != nil || res.HelloRequested {
		return expected("no hello_requested after a hello", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkResultsRequested(ctx context.Context, n *node) error {
	c, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	requestedResults := func() (string, error) {
		res, err := n.heartbeat(ctx, minimalHeartbeat)
		return strings.Join(res.ResultsRequested, " "), err
	}
	if ids, err := requestedResults(); err != nil || ids != c.ID {
		return expected("results_requested to name the acked command", fmt.Sprintf("%q, %s", ids, summarize(err)))
	}
	if _, err := n.postResult(ctx, c.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return err
	}
	if ids, err := requestedResults(); err != nil || ids != "" {
		return expected("no results_requested after the result was posted", fmt.Sprintf("%q, %s", ids, summarize(err)))
	}
	return nil
}

func (s *serverFixture) checkTierEnforced(ctx context.Context) error {
	observeTier := 0
	n, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{Tier: &observeTier})
	if err != nil {
		return err
	}
	_, err = n.enqueue(ctx)
	return expectCode("a stop command for a tier 0 node", err, api.TierTooLow)
}

func (s *serverFixture) checkConfigDocument(ctx context.Context, n *node) error {
	fetch := func(after int64) (e api.Envelope, c api.Config, err error) {
		if e, err = client.Call(ctx, n.Client, api.GetConfig, api.DocumentRequest{After: after}); err != nil {
			return e, c, fmt.Errorf("config: %w", err)
		}
		return e, c, n.openDocument(e, seal.TagConfig, &c)
	}
	first, _, err := fetch(0)
	if err != nil {
		return err
	}
	req := api.PutNodeSettingsRequest{Node: n.id, Settings: api.Settings{MetricsIntervalS: 77}}
	if _, err := operatorCall(ctx, s, api.PutNodeSettings, req); err != nil {
		return err
	}
	futureSeq := first.Seq + time.Hour.Milliseconds() // as if a previous server's clock had been an hour ahead
	e, c, err := fetch(futureSeq)
	if err != nil {
		return err
	}
	if e.Seq <= futureSeq || c.MetricsIntervalS != 77 {
		return expected(fmt.Sprintf("the new settings with a seq above the node's %d", futureSeq),
			fmt.Sprintf("%d: %s", e.Seq, e.Data))
	}
	res, err := n.heartbeat(ctx, minimalHeartbeat)
	if err != nil || res.Cursors.Config != c.Digest {
		return expected("the config cursor to equal the config digest",
			fmt.Sprintf("%q, %q, %s", c.Digest, res.Cursors.Config, summarize(err)))
	}
	return nil
}
