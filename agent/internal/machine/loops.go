// Package machine holds the parts of joining, heartbeats and nudges that are
// specific to machines. Packages enroll, heartbeat and nudge hold the parts that
// are shared with the Kubernetes agent.
package machine

import (
	"strconv"

	"github.com/beckon-fleet/beckon/agent/internal/command"
	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/api"
)

// Loops are the loops that fetch data when its cursor changes. All fields are
// required.
type Loops struct {
	Commands *command.Fetcher
	Secrets  *docsync.Syncer
	Access   *docsync.Syncer
	Routes   *docsync.RoutesSyncer
	Peers    *docsync.Syncer
	Upgrade  *docsync.UpgradeSyncer
	Logs     *logs.LeasePoller
}

// ObserveCursors wakes each loop whose cursor has changed.
func (l Loops) ObserveCursors(c api.Cursors) {
	if c.Logs != nil {
		l.Logs.ObserveCursor(*c.Logs)
	}
	if c.Secrets != nil {
		l.Secrets.ObserveCursor(strconv.FormatInt(*c.Secrets, 10))
	}
	if c.Access != nil {
		l.Access.ObserveCursor(strconv.FormatInt(*c.Access, 10))
	}
	if c.Routes != nil {
		l.Routes.ObserveCursor(strconv.FormatInt(*c.Routes, 10))
	}
	if c.Peers != nil {
		l.Peers.ObserveCursor(strconv.FormatInt(*c.Peers, 10))
	}
	if c.Upgrade != nil {
		l.Upgrade.ObserveCursor(strconv.FormatInt(*c.Upgrade, 10))
	}
	l.Commands.ObserveCursors(c)
}
