package access

import (
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
)

// timeAnchor pairs a server time with the local clock and uptime at that
// instant.
type timeAnchor struct {
	Server    time.Time `json:"server"`
	LocalTime time.Time `json:"clock"`
	Boot      string    `json:"boot,omitempty"`
	UptimeMS  int64     `json:"uptime_ms,omitempty"`
}

func newTimeAnchor(server, localTime time.Time) timeAnchor {
	boot, up := hostinfo.Uptime()
	return timeAnchor{Server: server.UTC(), LocalTime: localTime.UTC().Round(0), Boot: boot, UptimeMS: up.Milliseconds()}
}

// estimateServerTime estimates the server's time from the local time. The result is never
// earlier than the anchor's server time plus the uptime elapsed since the anchor was
// created, so setting the local clock back cannot revive an expired SSH access grant.
func (anchor timeAnchor) estimateServerTime(localTime time.Time) time.Time {
	earliest := anchor.Server
	if boot, up := hostinfo.Uptime(); boot != "" && boot == anchor.Boot {
		earliest = earliest.Add(max(0, up-time.Duration(anchor.UptimeMS)*time.Millisecond))
	}
	if now := anchor.Server.Add(localTime.Round(0).Sub(anchor.LocalTime)); now.After(earliest) {
		return now
	}
	return earliest
}
