package access

import (
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
)

// moment is a time by the server's clock, and what this machine's showed then.
type moment struct {
	Server   time.Time `json:"server"`
	Clock    time.Time `json:"clock"`
	Boot     string    `json:"boot,omitempty"`
	UptimeMS int64     `json:"uptime_ms,omitempty"`
}

func note(server, clock time.Time) moment {
	boot, up := hostinfo.Uptime()
	return moment{Server: server.UTC(), Clock: clock.UTC().Round(0), Boot: boot, UptimeMS: up.Milliseconds()}
}

// now is the server's time when this machine's clock shows clock. A clock that
// was set back revives nothing: it is never earlier than the moment, nor than that and
// how long the machine has run since.
func (m moment) now(clock time.Time) time.Time {
	least := m.Server
	if boot, up := hostinfo.Uptime(); boot != "" && boot == m.Boot {
		least = least.Add(max(0, up-time.Duration(m.UptimeMS)*time.Millisecond))
	}
	if now := m.Server.Add(clock.Round(0).Sub(m.Clock)); now.After(least) {
		return now
	}
	return least
}
