package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func statusCommand() *urfave.Command {
	return &urfave.Command{
		Name:   "status",
		Usage:  "Show server and fleet status",
		Action: apiAction(showStatus),
	}
}

func showStatus(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.GetStatus, api.StatusRequest{})
	if err != nil {
		return err
	}
	s := res.Value
	return inv.print(res, func() error {
		apps, err := collectAll(ctx, inv, api.ListApps, func(pageReq api.PageRequest) api.ListAppsRequest {
			return api.ListAppsRequest{PageRequest: pageReq}
		})
		if err != nil {
			return err
		}
		states, problems := summarizeApps(apps)
		fields := []field{
			{"server", inv.client.Base},
			{"version", s.Version},
			{"protocol", protocolRange(s)},
			{"started", inv.timestamp(&s.StartedAt)},
			{"agent URL", s.AgentURL},
			{"CA fingerprint", s.CASHA256},
			{"active nodes", formatCounts(s.Nodes)},
			{"transports", formatTransportCounts(s.ByTransport)},
			{"heartbeat interval", fmt.Sprintf("%ds", s.HeartbeatIntervalS)},
			{"apps", formatCounts(states)},
			{"deployments", formatCounts(s.Deployments)},
			{"unfinished commands", formatCounts(s.Commands)},
		}
		if s.AwaitingApproval > 0 {
			fields = append(fields, field{
				"awaiting approval",
				formatNonzero(s.AwaitingApproval) + ", see: beckon node list --status awaiting_approval",
			})
		}
		if s.Orphans > 0 {
			fields = append(fields, field{"orphans", formatNonzero(s.Orphans) + ", see: beckon orphan list"})
		}
		paused, err := inv.pausedFields(ctx, s)
		if err != nil {
			return err
		}
		fields = append(fields, paused...)
		return cmp.Or(inv.printFields(fields...), printSection(inv, "APP | STATUS | READY | MESSAGE", problems))
	})
}

// pausedFields describes the work that is waiting for an operator to resume it.
func (inv *invocation) pausedFields(ctx context.Context, s api.Status) (fields []field, err error) {
	if s.FleetPausedAt != nil {
		fields = append(fields, field{"automatic changes", "paused after a restore, see: beckon fleet diff"})
	}
	rollouts, err := collectAll(ctx, inv, api.ListRollouts, func(pageReq api.PageRequest) api.ListRolloutsRequest {
		return api.ListRolloutsRequest{PageRequest: pageReq, State: api.RolloutPaused}
	})
	for _, r := range rollouts {
		fields = append(fields, field{"paused rollout", fmt.Sprintf("%s (%s), see: %s",
			rolloutTitle(r), rolloutSummary(r), rolloutStatusCmd(rolloutRef(r)))})
	}
	return fields, err
}

// summarizeApps counts apps by state and returns a table row for each one that
// needs attention.
func summarizeApps(apps []api.App) (states map[api.AppState]int, problems [][]string) {
	states = map[api.AppState]int{}
	for _, a := range apps {
		s := a.Status
		states[s.State]++
		if s.State == api.AppDegraded || s.State == api.AppFailed || s.State == api.AppUnknown {
			problems = append(problems, []string{
				a.Name, string(s.State), formatFraction(s.Ready, s.Desired), truncate(s.Message, 80),
			})
		}
	}
	return states, problems
}

func protocolRange(s api.Status) string {
	if s.ProtocolMin == s.ProtocolMax {
		return formatNonzero(s.ProtocolMax)
	}
	return fmt.Sprintf("%d to %d", s.ProtocolMin, s.ProtocolMax)
}

// formatTransportCounts returns text such as "2 using long polling".
func formatTransportCounts(counts map[string]int) string {
	names := map[string]string{
		"stream":    "using an event stream",
		"long_poll": "using long polling",
		"interval":  "using periodic polling",
	}
	named := map[string]int{}
	for transport, n := range counts {
		named[cmp.Or(names[transport], transport)] = n
	}
	return formatCounts(named)
}
