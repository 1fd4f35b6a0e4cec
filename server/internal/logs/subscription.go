package logs

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/node"
)

const (
	// bufferLimit is the size of a buffer in bytes. It can be exceeded by the
	// lines of one agent request.
	bufferLimit = 256 << 10
	// maxPostWait is how long an agent's request to post lines blocks for a slow
	// reader. It must be less than the agent's request timeout.
	maxPostWait = 15 * time.Second
)

// subscription delivers one node's log lines to one reader: first the history (lines
// that were already logged), then live lines. Each part is requested from the agent
// with a [lease]. It is guarded by Service.mu.
type subscription struct {
	node      node.Row
	startedAt time.Time     // by the server's clock
	notify    chan struct{} // wakes the reader
	drained   chan struct{} // wakes an agent request that is waiting for buffer space

	history      *lease               // nil once history is complete
	follow       *lease               // nil unless following
	ready        buffer               // lines for the reader
	held         buffer               // live lines held until history is complete
	overflowed   bool                 // the held buffer overflowed; refetch its lines as history
	historyEnd   map[string]time.Time // last history timestamp by instance, for deduplication
	dropped      int                  // lines dropped since the last read
	lastNote     string
	lastActivity time.Time // when the node last sent something
	lastChecked  time.Time // when the node's status was last checked
}

// buffer is a queue of lines with an approximate size in bytes.
type buffer struct {
	lines []api.AppLogLine
	size  int
}

func (b *buffer) full() bool { return b.size >= bufferLimit }

func (b *buffer) add(lines ...api.AppLogLine) {
	for _, l := range lines {
		b.size += 100 + len(l.Note)
		if l.LogLine != nil {
			b.size += len(l.Line)
		}
	}
	b.lines = append(b.lines, lines...)
}

// receive buffers the lines that an agent posted for one of the subscription's leases.
func (sub *subscription) receive(from *lease, post api.PostLogRequest) {
	sub.lastActivity = time.Now()
	lines := make([]api.AppLogLine, len(post.Lines))
	for i := range post.Lines {
		lines[i] = api.AppLogLine{
			Node: sub.node.Name, InstanceID: post.InstanceID, Service: post.Service, Replica: post.Replica,
			LogLine: &post.Lines[i],
		}
	}
	switch {
	case from == sub.history:
		sub.ready.add(lines...)
	case sub.history != nil && sub.held.full():
		sub.held, sub.overflowed = buffer{}, true
	case sub.history != nil:
		sub.held.add(lines...)
	case sub.ready.full():
		sub.dropped += len(lines)
	default:
		sub.ready.add(sub.dedupe(lines)...)
	}
	if post.Note != "" {
		sub.note(sub.node.Name + ": " + post.Note)
	}
	sub.wake()
}

// dedupe drops live lines that history already delivered. It stops filtering an
// instance at the first line that is newer than that instance's history, so that no
// lines are dropped if the node's clock is later set back.
func (sub *subscription) dedupe(lines []api.AppLogLine) (rest []api.AppLogLine) {
	for _, l := range lines {
		if last, ok := sub.historyEnd[l.InstanceID]; ok && !l.At.After(last) {
			continue
		}
		delete(sub.historyEnd, l.InstanceID)
		rest = append(rest, l)
	}
	return rest
}

// note queues a status message for the reader, unless it repeats the last one.
func (sub *subscription) note(text string) {
	if text != sub.lastNote {
		sub.lastNote = text
		sub.ready.add(api.AppLogLine{Node: sub.node.Name, Note: text})
	}
}

func (sub *subscription) wake() {
	select {
	case sub.notify <- struct{}{}:
	default:
	}
}

// drain removes and returns the lines that are ready for the reader.
func (sub *subscription) drain() []api.AppLogLine {
	if sub.dropped > 0 {
		sub.ready.add(api.AppLogLine{Node: sub.node.Name, Note: fmt.Sprintf(
			"%s: %d lines dropped because the client is reading too slowly", sub.node.Name, sub.dropped)})
		sub.dropped = 0
	}
	lines := sub.ready.lines
	if len(lines) > 0 {
		sub.ready, sub.lastActivity = buffer{}, time.Now() // backpressure must not count toward nodeTimeout
		select {
		case sub.drained <- struct{}{}:
		default:
		}
	}
	return lines
}

// finishHistory switches a subscription to live lines. If the buffer of held live
// lines has overflowed, it first requests those lines as history.
func (s *Service) finishHistory(sub *subscription) {
	history := sub.history
	s.endLease(history)
	sub.history = nil
	if sub.overflowed {
		sub.held, sub.overflowed = buffer{}, false
		s.requestHistory(sub, api.LogLease{
			AppID: history.AppID, App: history.App, Services: history.Services,
			Since: &sub.startedAt, After: history.After,
		})
		return
	}
	sub.historyEnd = history.After
	sub.ready.add(sub.dedupe(sub.held.lines)...)
	sub.held = buffer{}
}

// requestHistory creates a history lease for a subscription.
func (s *Service) requestHistory(sub *subscription, spec api.LogLease) {
	sub.history, sub.lastActivity = s.addLease(sub.node.ID, spec), time.Now()
	sub.history.subs[sub] = true
}

// waitForSpace blocks an agent request that posts history lines until the reader
// drains its buffer or maxPostWait elapses. It releases s.mu while waiting.
func (s *Service) waitForSpace(ctx context.Context, sub *subscription, l *lease) {
	admission.ReleaseSlot(ctx)
	timer := time.NewTimer(maxPostWait)
	defer timer.Stop()
	for waiting := true; waiting && sub.history == l && sub.ready.full(); {
		s.mu.Unlock()
		select {
		case <-sub.drained:
		case <-timer.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
		s.mu.Lock()
	}
}
