package cli

import (
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func serverListCommand() *urfave.Command {
	c := list[api.ListServersRequest, api.Server]{
		usage:    "List the servers that share the database",
		endpoint: api.ListServers,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListServersRequest {
			return api.ListServersRequest{PageRequest: pageReq}
		},
		header:       "NAME | STATE | ROLE | VERSION | NOTIFICATIONS | STARTED | LAST SEEN | ID | WARNINGS",
		row:          serverRow,
		emptyMessage: "no servers",
	}.command()
	// This command only calls the API, so it must not inherit the flags of "beckon server".
	c.Category = cmdline.Standalone
	return c
}

func serverRow(inv *invocation, s api.Server) []string {
	var role, notifications string
	if s.State.Running() {
		role, notifications = "follower", "disconnected"
	}
	if s.Leader {
		role = "leader"
	}
	if s.NotificationsConnected {
		notifications = "connected"
	}
	row := []string{
		s.Name, string(s.State), role, s.Version, notifications,
		inv.relativeTime(&s.StartedAt), inv.relativeTime(&s.LastSeenAt), s.ID,
	}
	if len(s.Warnings) > 0 {
		row = append(row, strings.Join(s.Warnings, "; "))
	}
	return row
}
