package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// The rungs of the ladder, the best first (PROTOCOL.md section 4). On each the
// same work is done, only later.
const (
	wakeAuto     = "auto" // no rung, but the best
	rungStream   = "stream"
	rungLongPoll = "long_poll"
	rungInterval = "interval"
)

const (
	streamAgain   = 10 * time.Minute // after a stream that did not work
	downAgain     = time.Minute      // at most, after nothing works at all: that says little about streams
	replacedPause = time.Minute      // after another process of this node took the stream over
	comeBack      = 5 * time.Second  // within which a stream that ended is opened again, spread over the fleet
	brief         = api.Keepalive    // what a stream lives at least on a way that bears streams
	maxBrief      = 3                // streams in a row that did not
	proofTime     = 8 * time.Second  // until the event that nothing follows; below api.StreamRest
)

// watch has the node woken on the best rung that works, or on the one that it was told
// to stay on. It is one loop, so that there is never more than one request that waits.
func (a *Agent) watch(ctx context.Context) (time.Duration, error) {
	switch {
	case a.cfg.Wake == rungInterval:
		a.climb(rungInterval, "streams and polls are switched off by --transport interval")
		return time.Hour, nil
	case a.cfg.Wake == rungLongPoll:
		return 0, a.poll(ctx, "the stream is switched off by --transport long_poll")
	case time.Now().Before(a.streamAt):
		return 0, a.poll(ctx, a.noStream)
	}
	began := time.Now()
	worked, err := a.listen(ctx)
	a.streamed = a.streamed || worked
	lived := time.Since(began) >= brief
	if a.briefs++; !worked || lived {
		a.briefs = 0
	}
	switch {
	case ctx.Err() != nil:
		return 0, nil
	case errors.Is(err, link.ErrReconfigured):
		a.oldHTTP = "" // it is tried again now and then
		return 0, nil
	case errors.Is(err, errAgain) && lived: // else it is not the server's: a proxy may repeat an old stream, or make one up
		if a.cfg.detour.Proxied(a.link.Server()) || a.link.InterceptingProxy() != nil {
			a.link.Reconnect() // the connection may have an end, too
		}
		return 0, nil
	case a.oldHTTP == "" && (a.briefs == maxBrief-1 || !worked && !a.streamed && mute(err)):
		a.oldHTTP = api.Truncate("over HTTP/1.1, since over a newer one: "+err.Error(), 255)
		return rand.N(comeBack), nil
	case worked && a.briefs < maxBrief:
		a.cfg.Log.Debug("stream ended; opening it again", "err", err)
		return rand.N(comeBack), nil
	case worked:
		err = fmt.Errorf("it was cut within %v, %d times in a row: %w", brief, maxBrief, err)
	case verdict(err):
		a.climb(rungInterval, err.Error())
		return 0, err
	}
	return 0, a.fallBack(ctx, worked, err)
}

// mute reports whether a server was there, as far as one can tell, and said nothing:
// so it is where HTTP/2 is blocked.
func mute(err error) bool {
	_, weather := errors.AsType[*client.IntermediaryError](err)
	_, ours := errors.AsType[*api.Error](err)
	_, stranger := errors.AsType[*client.PinError](err)
	_, refused := errors.AsType[*link.ProxyError](err)
	way, undialled := errors.AsType[*net.OpError](err)
	return !weather && !ours && !stranger && !refused && !errors.Is(err, net.ErrClosed) && !(undialled && way.Op != "read" && way.Op != "write")
}

// fallBack does without a stream for a while, since the last one did not work.
func (a *Agent) fallBack(ctx context.Context, worked bool, err error) error {
	a.briefs, a.oldHTTP = 0, ""
	if a.cfg.Wake == rungStream {
		a.climb(rungInterval, "polls are switched off; no stream: "+err.Error())
		return err
	}
	again := streamAgain
	if a.streamed && !worked { // a way that has borne streams may do so again: the server may just be starting
		again = downAgain / 2
	}
	if reason := "no stream: " + err.Error(); a.noStream != reason {
		a.noStream = reason
		a.cfg.Log.Warn("the event stream does not work; polling instead", "stream_again_in", again.String(), "err", err)
	}
	a.streamAt = time.Now().Add(again)
	return a.poll(ctx, a.noStream)
}

// verdict reports whether our own server said no to all that we might ask:
// then another rung helps nothing.
func verdict(err error) bool {
	problem, ours := errors.AsType[*api.Error](err)
	return ours && problem.NextAction() != api.ActionGiveUp
}

// refused reports whether our own server does not take what it was sent, and would not
// take it again.
func refused(err error) bool {
	problem, ours := errors.AsType[*api.Error](err)
	return ours && problem.NextAction() == api.ActionGiveUp
}

// errHeldBack says that somebody on the way keeps events, until more of them come.
var errHeldBack = fmt.Errorf("the last event did not come within %v: a proxy may hold it back", proofTime)

// errAgain says that the server ended a stream, to have it opened anew.
var errAgain = errors.New("it ended with the word to open another")

// listen holds the stream open and says whether it ever carried what it should.
func (a *Agent) listen(ctx context.Context) (worked bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var proof *time.Timer // nil where the server gives none
	open := func() {
		worked, a.noStream = true, ""
		a.link.ForceHTTP1(a.oldHTTP != "")
		a.climb(rungStream, a.oldHTTP)
	}
	_, err = a.link.Listen(ctx, a.oldHTTP != "", func(event string, data []byte) {
		switch event {
		case api.StreamOpening:
			proof = time.AfterFunc(proofTime, func() { cancel(errHeldBack) })
		case api.StreamOpen:
			if proof != nil && proof.Stop() {
				open()
			}
		case api.StreamCursors:
			var cursors api.Cursors
			if json.Unmarshal(data, &cursors) != nil {
				return // what a proxy made of it is no event of ours
			}
			if proof == nil {
				open()
			}
			a.notice(cursors)
		case api.StreamReconnect:
			cancel(errAgain)
		case api.StreamReplaced:
			a.streamAt, a.noStream = time.Now().Add(replacedPause), "another process of this node has the stream"
		case api.StreamRevoked:
			a.beatNow.raise() // the answer says it in words that count
		}
	})
	if proof != nil {
		proof.Stop()
	}
	if cause := context.Cause(ctx); errors.Is(cause, errAgain) || errors.Is(cause, errHeldBack) {
		err = cause
	}
	return worked, err
}

// poll waits at the server until the cursors change, and returns when the
// stream is to be tried again. An error means that not even that works. reason
// is why it is no stream.
func (a *Agent) poll(ctx context.Context, reason string) error {
	tag := ""
	for ctx.Err() == nil && (a.cfg.Wake == rungLongPoll || time.Now().Before(a.streamAt)) {
		asked := time.Now()
		// Polls that a server ended together must not end together for ever.
		wait := a.cfg.Intervals.Poll - rand.N(a.cfg.Intervals.Poll/4)
		req := api.CursorsRequest{WaitS: int(wait.Seconds()), IfNoneMatch: tag}
		res, err := link.Call(ctx, a.link, api.GetCursors, req, a.cfg.Intervals.Poll)
		pause := 50 * time.Millisecond // what a forging proxy may cost
		switch {
		case errors.Is(err, client.ErrNotModified):
			if time.Since(asked) < time.Duration(req.WaitS-1)*time.Second { // a server that stops lets all go at once
				pause = rand.N(comeBack)
			}
		case err != nil:
			if tag != "" {
				rest(ctx, rand.N(comeBack)) // it worked: others may have lost it at the same moment
			}
			if soon := time.Now().Add(downAgain); a.streamAt.After(soon) {
				a.streamAt = soon
			}
			a.pollsFail = true
			a.climb(rungInterval, fmt.Sprintf("%s; no long poll: %v", reason, err))
			return err
		default:
			tag = res.ETag()
			a.notice(res.Cursors)
		}
		if a.pollsFail && req.IfNoneMatch == "" {
			continue // that one had no need to wait, and proves nothing
		}
		a.climb(rungLongPoll, reason)
		a.streamed = false // the next one that fails does so on a way that works
		if a.pollsFail {
			a.pollsFail = false
			if soon := time.Now().Add(downAgain); a.streamAt.After(soon) { // it failed in a time when nothing worked
				a.streamAt = soon
			}
			return nil // so that this counts as a success
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	return nil
}

// climb notes the rung, why it is no better one, and since when. The next process
// begins with what has worked.
func (a *Agent) climb(rung, reason string) {
	now := a.link.Now().UTC()
	a.mu.Lock()
	w := &a.noticed.wake
	if w.Transport != rung {
		*w = api.WakeStatus{Transport: rung, Since: &now}
	}
	w.Reason = api.Truncate(reason, 255)
	known, next := a.memo.Wake, state.WakeFallback{HTTP1Reason: a.oldHTTP}
	a.mu.Unlock()
	if rung == rungLongPoll {
		next = state.WakeFallback{PollReason: a.noStream}
	}
	if rung != rungInterval && known != next && a.cfg.Wake == wakeAuto {
		a.remember(func(m *state.CachedState) { m.Wake = next })
	}
}
