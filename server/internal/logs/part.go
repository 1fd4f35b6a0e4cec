package logs

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
)

const (
	// bufferLimit is the size of a buffer in bytes. It can be exceeded by one
	// post.
	room = 256 << 10
	// maxPostWait is how long a post blocks for a slow reader. It must be less
	// than the agent's request timeout.
	hold = 15 * time.Second
)

// subscription is one reader's log from one node: first history, then live
// lines. It is guarded by Service.mu.
type part struct {
	node  node.Row
	began time.Time     // by the server's clock
	news  chan struct{} // wakes the reader
	taken chan struct{} // wakes a post that is waiting for buffer space

	past   *lease               // nil once history is complete
	follow *lease               // nil unless following
	ready  buffer               // lines for the reader
	held   buffer               // live lines held until history is complete
	spilt  bool                 // held overflowed; refetch its lines as history
	known  map[string]time.Time // last history timestamp by deployment, for deduplication
	missed int                  // lines dropped since the last read
	said   string
	heard  time.Time // when the node last sent something
	looked time.Time // when the node's status was last checked
}

// buffer is a queue of lines with an approximate size in bytes.
type buffer struct {
	lines []api.AppLogLine
	size  int
}

func (b *buffer) full() bool { return b.size >= room }

func (b *buffer) add(lines ...api.AppLogLine) {
	for _, l := range lines {
		b.size += 100 + len(l.Note)
		if l.LogLine != nil {
			b.size += len(l.Line)
		}
	}
	b.lines = append(b.lines, lines...)
}

// receive buffers a post from one of the subscription's leases.
func (p *part) receive(from *lease, post api.PostLogRequest) {
	p.heard = time.Now()
	lines := make([]api.AppLogLine, len(post.Lines))
	for i := range post.Lines {
		lines[i] = api.AppLogLine{Node: p.node.Name, DeploymentID: post.DeploymentID, LogLine: &post.Lines[i]}
	}
	switch {
	case from == p.past:
		p.ready.add(lines...)
	case p.past != nil && p.held.full():
		p.held, p.spilt = buffer{}, true
	case p.past != nil:
		p.held.add(lines...)
	case p.ready.full():
		p.missed += len(lines)
	default:
		p.ready.add(p.unknown(lines)...)
	}
	if post.Note != "" {
		p.note(p.node.Name + ": " + post.Note)
	}
	p.wake()
}

// dedupe drops live lines that history already delivered. It stops filtering a
// deployment at its first newer line, so that a later clock change hides
// nothing.
func (p *part) unknown(lines []api.AppLogLine) (rest []api.AppLogLine) {
	for _, l := range lines {
		if last, ok := p.known[l.DeploymentID]; ok && !l.At.After(last) {
			continue
		}
		delete(p.known, l.DeploymentID)
		rest = append(rest, l)
	}
	return rest
}

// note queues a status message for the reader, unless it repeats the last one.
func (p *part) note(text string) {
	if text != p.said {
		p.said = text
		p.ready.add(api.AppLogLine{Node: p.node.Name, Note: text})
	}
}

func (p *part) wake() {
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// drain removes and returns the lines that are ready for the reader.
func (p *part) take() []api.AppLogLine {
	if p.missed > 0 {
		p.ready.add(api.AppLogLine{Node: p.node.Name, Note: fmt.Sprintf(
			"%s: %d lines dropped because the client is reading too slowly", p.node.Name, p.missed)})
		p.missed = 0
	}
	lines := p.ready.lines
	if len(lines) > 0 {
		p.ready, p.heard = buffer{}, time.Now() // backpressure must not count toward nodeTimeout
		select {
		case p.taken <- struct{}{}:
		default:
		}
	}
	return lines
}

// finishHistory switches a subscription to live lines. If those overflowed in
// the meantime, it first requests them as history.
func (s *Service) pastOver(p *part) {
	past := p.past
	s.end(past)
	p.past = nil
	if p.spilt {
		p.held, p.spilt = buffer{}, false
		s.look(p, api.LogLease{AppID: past.AppID, Since: &p.began, After: past.After})
		return
	}
	p.known = past.After
	p.ready.add(p.unknown(p.held.lines)...)
	p.held = buffer{}
}

// requestHistory creates a history lease for a subscription.
func (s *Service) look(p *part, ask api.LogLease) {
	p.past, p.heard = s.add(p.node.ID, ask), time.Now()
	p.past.parts[p] = true
}

// waitForSpace blocks a history post until the reader drains its buffer or
// maxPostWait elapses. It releases s.mu while waiting.
func (s *Service) awaitRoom(ctx context.Context, p *part, l *lease) {
	end := time.NewTimer(hold)
	defer end.Stop()
	for waiting := true; waiting && p.past == l && p.ready.full(); {
		s.mu.Unlock()
		select {
		case <-p.taken:
		case <-end.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
		s.mu.Lock()
	}
}
