package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func alertCommand() *urfave.Command {
	alerts := list[api.ListAlertsRequest, api.Alert]{
		usage: "List firing alerts, newest first",
		flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "all", Usage: "Include resolved alerts"},
			&urfave.StringFlag{Name: "app", Usage: "Show only the alerts of `APP`"},
		},
		endpoint: api.ListAlerts,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListAlertsRequest {
			req := api.ListAlertsRequest{PageRequest: pageReq, App: inv.String("app")}
			if !inv.Bool("all") {
				req.State = api.AlertFiring
			}
			return req
		},
		header: "STATE | KIND | STARTED | NODES | SUMMARY",
		row: func(inv *invocation, a api.Alert) []string {
			nodes := formatNodes(a.Nodes, a.NodeCount)
			return []string{string(a.State), string(a.Kind), inv.relativeTime(&a.StartedAt), nodes, a.Summary}
		},
		emptyMessage: "no alerts are firing",
	}
	return &urfave.Command{
		Name:        "alert",
		Usage:       "List alerts and manage their rules and notification channels",
		Subcommands: []*urfave.Command{alerts.command(), alertRuleCommand(), alertChannelCommand()},
	}
}

const alertRuleHeader = "KIND | STATUS | DELAY | THRESHOLD"

func alertRuleRow(_ *invocation, r api.AlertRule) []string {
	status, threshold := "disabled", ""
	if r.Enabled {
		status = "enabled"
	}
	if r.ThresholdPercent > 0 {
		threshold = fmt.Sprintf("%d%%", r.ThresholdPercent)
	}
	return []string{string(r.Kind), status, (time.Duration(r.DelayS) * time.Second).String(), threshold}
}

func alertRuleCommand() *urfave.Command {
	rules := list[api.ListAlertRulesRequest, api.AlertRule]{
		usage:    "List alert rules",
		endpoint: api.ListAlertRules,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListAlertRulesRequest {
			return api.ListAlertRulesRequest{PageRequest: pageReq}
		},
		header:       alertRuleHeader,
		row:          alertRuleRow,
		emptyMessage: "no alert rules",
	}
	return &urfave.Command{
		Name:  "rule",
		Usage: "Configure when alerts fire",
		Subcommands: []*urfave.Command{
			rules.command(),
			{
				Name:        "set",
				Usage:       "Change an alert rule",
				Description: `KIND identifies the rule, as shown by "beckon alert rule list".`,
				ArgsUsage:   "KIND",
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "enable", Usage: "Enable the rule"},
					&urfave.BoolFlag{Name: "disable", Usage: "Disable the rule and resolve its alerts"},
					&urfave.DurationFlag{
						Name: "delay", DefaultText: "unchanged", Usage: "Fire once a problem has lasted `DURATION`",
					},
					&urfave.IntFlag{
						Name: "threshold", DefaultText: "unchanged",
						Usage: "Fire when disk usage reaches `PERCENT`",
					},
				},
				Action: apiAction(setAlertRule),
			},
		},
	}
}

func setAlertRule(ctx context.Context, inv *invocation) error {
	var req api.UpdateAlertRuleRequest
	switch enable, disable := inv.Bool("enable"), inv.Bool("disable"); {
	case enable && disable:
		return cmdline.Usagef("--enable and --disable cannot be used together")
	case enable || disable:
		req.Enabled = &enable
	}
	if inv.IsSet("delay") {
		delay := inv.Duration("delay")
		if delay < 0 || delay%time.Second != 0 {
			return cmdline.Usagef("--delay must be zero or more whole seconds (example: 5m)")
		}
		req.DelayS = new(int(delay / time.Second))
	}
	if inv.IsSet("threshold") {
		req.ThresholdPercent = new(inv.Int("threshold"))
	}
	if req == (api.UpdateAlertRuleRequest{}) {
		return cmdline.Usagef("specify --enable, --disable, --delay or --threshold")
	}
	kind, err := inv.nameArg()
	if err != nil {
		return err
	}
	req.WriteOptions, req.Kind = writeOptions(0), api.AlertKind(kind)
	res, err := call(ctx, inv, api.UpdateAlertRule, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printTable(alertRuleHeader, [][]string{alertRuleRow(inv, res.Value)})
	})
}

func alertChannelCommand() *urfave.Command {
	channels := list[api.ListAlertChannelsRequest, api.AlertChannel]{
		usage:    "List notification channels and their delivery status",
		endpoint: api.ListAlertChannels,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListAlertChannelsRequest {
			return api.ListAlertChannelsRequest{PageRequest: pageReq}
		},
		header: "NAME | SERVICE | PENDING | DROPPED | LAST SUCCESS | ERROR",
		row: func(inv *invocation, c api.AlertChannel) []string {
			return []string{
				c.Name, c.Service, strconv.Itoa(c.Pending), strconv.Itoa(c.Dropped),
				inv.relativeTime(c.LastSuccessAt), c.LastError,
			}
		},
		emptyMessage: "no notification channels; add one with: beckon alert channel set NAME",
	}
	return &urfave.Command{
		Name:  "channel",
		Usage: "Configure where notifications are sent",
		Subcommands: []*urfave.Command{
			{
				Name:  "set",
				Usage: "Create a notification channel or replace its URL",
				Description: `The URL is a secret, so it is read from a prompt or from stdin. It has one of these forms:

  generic+https://HOST/PATH
  slack://hook:TEAM-BOT-SECRET@webhook
  ntfy://HOST/TOPIC
  smtp://USER:PASSWORD@HOST:587/?from=ADDRESS&to=ADDRESS

For Slack, TEAM, BOT and SECRET are the last three path segments of the incoming
webhook's URL, https://hooks.slack.com/services/TEAM/BOT/SECRET.`,
				ArgsUsage: "NAME",
				Flags:     []urfave.Flag{&urfave.BoolFlag{Name: "url-stdin", Usage: "Read the URL from stdin"}},
				Action:    channelAction(setAlertChannel),
			},
			channels.command(),
			{
				Name:      "test",
				Usage:     "Send a test notification and report whether it was accepted",
				ArgsUsage: "NAME",
				Action:    channelAction(testAlertChannel),
			},
			{
				Name:      "remove",
				Usage:     "Delete a channel and its pending notifications",
				ArgsUsage: "NAME",
				Action:    channelAction(removeAlertChannel),
			},
		},
	}
}

// channelAction validates the channel name before it calls fn, so that a URL
// passed by mistake does not reach the server's audit log.
func channelAction(fn func(context.Context, *invocation, api.AlertChannelRequest) error) urfave.ActionFunc {
	return apiAction(func(ctx context.Context, inv *invocation) error {
		name := inv.Args().First()
		if !api.ValidName(name) {
			return cmdline.Usagef("invalid channel name: use lowercase letters, digits and hyphens")
		}
		return fn(ctx, inv, api.AlertChannelRequest{WriteOptions: writeOptions(0), Name: name})
	})
}

func setAlertChannel(ctx context.Context, inv *invocation, req api.AlertChannelRequest) error {
	url, err := inv.readSecret("url", "URL: ")
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutAlertChannel, api.PutAlertChannelRequest{
		WriteOptions: req.WriteOptions, Name: req.Name, URL: strings.TrimSpace(url),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("%s channel %s saved; test it with: beckon alert channel test %[2]s",
			res.Value.Service, req.Name)
	})
}

func testAlertChannel(ctx context.Context, inv *invocation, req api.AlertChannelRequest) error {
	res, err := call(ctx, inv, api.TestAlertChannel, req)
	if err != nil {
		return err
	}
	if !res.Value.Delivered {
		return cmdline.Failedf("delivery to %s failed: %s", req.Name, res.Value.Error)
	}
	return inv.print(res, func() error { return inv.printf("test notification sent to %s", req.Name) })
}

func removeAlertChannel(ctx context.Context, inv *invocation, req api.AlertChannelRequest) error {
	res, err := call(ctx, inv, api.DeleteAlertChannel, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("channel %s removed", req.Name) })
}
