package logs

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
)

const (
	// room is the text that waits for one reader of one node, and a post at most
	// on top.
	room = 256 << 10
	// hold is how long a post waits for a slow reader. It is below what an agent
	// waits for its answer.
	hold = 15 * time.Second
)

// part is a node's share of what somebody reads: what was written before, and
// then what is being written. Service.mu guards it.
type part struct {
	node  node.Row
	began time.Time     // by the server's clock
	news  chan struct{} // wakes the reader
	taken chan struct{} // wakes who waits for room

	past   *lease               // nil once all of it is here
	follow *lease               // nil without follow
	ready  buffer               // for the reader
	held   buffer               // of follow, until the past is over
	spilt  bool                 // held had no room for all: what is missing there is past by now
	known  map[string]time.Time // by deployment, where the past ended: follow may say some of it again
	missed int                  // lines that the reader was too slow for
	said   string               // the last note
	heard  time.Time            // when the node last sent something
	looked time.Time            // when the reader last asked how it is
}

// buffer is lines that wait.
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

// receive takes in a post of one of the part's leases.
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

// unknown leaves out what the past held already. The first line behind it ends
// the search, so that a clock that is set back hides nothing for long.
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

// note tells the reader something, but not the same twice in a row.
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

// take is what there is for the reader.
func (p *part) take() []api.AppLogLine {
	if p.missed > 0 {
		p.ready.add(api.AppLogLine{Node: p.node.Name, Note: fmt.Sprintf(
			"%s: %d lines are left out here: they came faster than they were read", p.node.Name, p.missed)})
		p.missed = 0
	}
	lines := p.ready.lines
	if len(lines) > 0 {
		p.ready, p.heard = buffer{}, time.Now() // a node that had to wait was not silent
		select {
		case p.taken <- struct{}{}:
		default:
		}
	}
	return lines
}

// pastOver goes on with what is being written. Where too much of that came
// meanwhile, it has become past, and is read as such.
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

// look asks the node of a part for the past.
func (s *Service) look(p *part, ask api.LogLease) {
	p.past, p.heard = s.add(p.node.ID, ask), time.Now()
	p.past.parts[p] = true
}

// awaitRoom holds a post of the past back until its reader has taken what came
// before. It lets go of mu meanwhile.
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
