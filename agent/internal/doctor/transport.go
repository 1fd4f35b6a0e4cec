package doctor

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// checkTransports tests the notification transports and the request size limit concurrently.
func (c *checker) checkTransports(ctx context.Context, client *serverclient.Client) {
	var wg sync.WaitGroup
	wg.Go(func() { c.checkStream(ctx, client, "stream", false) })
	wg.Go(func() { c.checkStream(ctx, client, "stream over HTTP/1.1", true) })
	wg.Go(func() { c.checkLongPoll(ctx, client) })
	wg.Go(func() { c.checkRequestSize(ctx, client) })
	wg.Wait()
}

// checkStream detects whether a stream is blocked, buffered or cut.
func (c *checker) checkStream(ctx context.Context, client *serverclient.Client, check string, http1 bool) {
	start := time.Now()
	var firstEvent, secondEvent, completed time.Duration // time until arrival; zero if it did not arrive
	err := client.ProbeStream(ctx, http1, 0, c.duration, func(event string, _ []byte) {
		switch event {
		case api.StreamOpening:
			firstEvent = elapsed(start)
		case api.StreamOpen:
			secondEvent = elapsed(start)
		case api.StreamReconnect:
			completed = elapsed(start)
		}
	})
	const bufferingAdvice = "disable proxy buffering for text/event-stream; until then the agent polls"
	switch {
	case firstEvent == 0:
		c.warn(check, fmt.Sprintf("no event received within %v: %v", elapsed(start), err), bufferingAdvice)
	case secondEvent == 0 || secondEvent-firstEvent > nudge.HandshakeTimeout:
		c.warn(check, "events are buffered until more data arrives", bufferingAdvice)
	case completed == 0:
		c.warn(check,
			fmt.Sprintf("first event after %v; the stream was cut after %v: %v", firstEvent, elapsed(start), err),
			"configure proxies to allow streams that last several minutes and are idle for 15 seconds")
	default:
		c.pass(check, fmt.Sprintf("first event after %v; the stream stayed open for %v", firstEvent, c.duration))
	}
}

// checkLongPoll detects whether a proxy times out a slow response.
func (c *checker) checkLongPoll(ctx context.Context, client *serverclient.Client) {
	const check = "long poll"
	start, completed := time.Now(), false
	err := client.ProbeStream(ctx, false, c.duration, 0, func(event string, _ []byte) {
		completed = completed || event == api.StreamReconnect
	})
	if completed {
		c.pass(check, fmt.Sprintf("received a response delayed by %v", c.duration))
		return
	}
	// The elapsed time is an upper bound, because the request may have been retried.
	c.warn(check, fmt.Sprintf("a %v long-poll test request failed after %v: %v", c.duration, elapsed(start), err),
		"raise proxy response timeouts to one minute")
}

// checkRequestSize estimates the largest request body that reaches the server.
// A command result can be up to 64 KiB.
func (c *checker) checkRequestSize(ctx context.Context, client *serverclient.Client) {
	const check, advice = "large requests", "raise proxy request body limits to 1 MB"
	var lastErr error
	for _, kB := range []int{1000, 100, 10} {
		req := api.DiagnosisRequest{Diagnosis: c.diagnosis(), Padding: strings.Repeat(".", kB*1000)}
		_, err := serverclient.Call(ctx, client, api.PostDiagnosis, req, 0)
		switch {
		case err != nil:
			lastErr = err
		case lastErr == nil:
			c.pass(check, fmt.Sprintf("%d kB accepted", kB))
			return
		default:
			c.warn(check, fmt.Sprintf("%d kB accepted, but a larger request failed: %v", kB, lastErr), advice)
			return
		}
	}
	c.add(check, api.FindingFailure, fmt.Sprintf("even a 10 kB request failed: %v", lastErr), advice)
}
