package nudge

import (
	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// A CursorObserver wakes the loops that are specific to one kind of agent.
// ObserveCursors must not block and must be safe for concurrent use.
type CursorObserver interface{ ObserveCursors(api.Cursors) }

// Router passes the cursors from streams, polls and heartbeats to the loops that
// act on them. A cursor is the version of a resource that the node syncs from the
// server. All fields are required. See PROTOCOL.md, "Cursors".
type Router struct {
	Node      *state.Node
	Heartbeat *status.HeartbeatTrigger
	Trust     *enroll.Renewer
	Loops     CursorObserver
}

// Route wakes each loop whose cursor has changed. It does not block and is safe
// for concurrent use.
func (r Router) Route(c api.Cursors) {
	if c.Trust != nil {
		r.Trust.ObserveCursor(*c.Trust)
	}
	r.Loops.ObserveCursors(c)

	// Only approved nodes get a commands cursor. Stream events can be forged, so
	// confirm the approval with a hello (a heartbeat that includes the host's
	// details), whose response is authenticated.
	if c.Commands != nil && r.Node.Identity().ApprovalCode != "" && !r.Heartbeat.HelloPending() {
		r.Heartbeat.RequestHello()
		r.Heartbeat.Wakeup.Notify()
	}
}
