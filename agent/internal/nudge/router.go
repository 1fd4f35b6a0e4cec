package nudge

import (
	"strconv"

	"github.com/beckon-fleet/beckon/agent/internal/command"
	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// Router passes the cursors from streams, polls and heartbeats to the loops that
// act on them. All fields are required. See PROTOCOL.md, "Cursors".
type Router struct {
	Node      *state.Node
	Heartbeat *status.HeartbeatTrigger
	Commands  *command.Fetcher
	Secrets   *docsync.Syncer
	Access    *docsync.Syncer
	Routes    *docsync.RoutesSyncer
	Peers     *docsync.Syncer
	Upgrade   *docsync.UpgradeSyncer
	Logs      *logs.LeasePoller
	Trust     *enroll.Renewer
}

// Route wakes each loop whose cursor has changed. It does not block and is safe
// for concurrent use.
func (r Router) Route(c api.Cursors) {
	if c.Logs != nil {
		r.Logs.ObserveCursor(*c.Logs)
	}
	if c.Trust != nil {
		r.Trust.ObserveCursor(*c.Trust)
	}
	if c.Secrets != nil {
		r.Secrets.ObserveCursor(strconv.FormatInt(*c.Secrets, 10))
	}
	if c.Access != nil {
		r.Access.ObserveCursor(strconv.FormatInt(*c.Access, 10))
	}
	if c.Routes != nil {
		r.Routes.ObserveCursor(strconv.FormatInt(*c.Routes, 10))
	}
	if c.Peers != nil {
		r.Peers.ObserveCursor(strconv.FormatInt(*c.Peers, 10))
	}
	if c.Upgrade != nil {
		r.Upgrade.ObserveCursor(strconv.FormatInt(*c.Upgrade, 10))
	}
	r.Commands.ObserveCursors(c)

	// Only approved nodes get a commands cursor. Stream events can be forged, so
	// confirm the approval with a hello (a heartbeat that includes the host's
	// details), whose response is authenticated.
	if c.Commands != nil && r.Node.Identity().ApprovalCode != "" && !r.Heartbeat.HelloPending() {
		r.Heartbeat.RequestHello()
		r.Heartbeat.Wakeup.Notify()
	}
}
