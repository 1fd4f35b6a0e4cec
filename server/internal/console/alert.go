package console

import (
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadAlerts(r *request) api.Page[api.Alert] {
	return get(r, api.ListAlerts, api.ListAlertsRequest{
		PageRequest: r.pageRequest(), State: api.AlertState(r.FormValue("state")),
	})
}

// alertLink returns a link to the page that shows the cause of an alert. It
// returns nil if the cause is on the page of the alert's app or nodes.
func alertLink(a api.Alert) *link {
	switch a.Kind {
	case api.AlertBuildFailed: // the build ID appears only in the alert's Remedy text
		return &link{Label: "Build", URL: strings.TrimSuffix("/builds/"+idPattern.FindString(a.Remedy), "/")}
	case api.AlertRolloutFailed:
		if a.App == "" {
			return &link{Label: "Agent upgrades", URL: "/upgrades"}
		}
	case api.AlertCertificateFailing:
		return &link{Label: "Routes", URL: "/routes"}
	case api.AlertMeshDown:
		return &link{Label: "Mesh", URL: "/mesh"}
	case api.AlertBackupFailed:
		return &link{Label: "Backups", URL: "/backups"}
	case api.AlertBackupOverdue:
		return &link{Label: "Schedules", URL: "/backups/schedules"}
	case api.AlertDatabaseDown, api.AlertDatabaseReadOnly:
		return &link{Label: "Databases", URL: "/databases"}
	}
	return nil
}

type alertSettingsPage struct {
	Rules    []api.AlertRule
	Channels *api.Page[api.AlertChannel] // nil unless the user is an admin
}

func loadAlertSettings(r *request) alertSettingsPage {
	return alertSettingsPage{
		Rules:    get(r, api.ListAlertRules, api.ListAlertRulesRequest{}).Items,
		Channels: getOptional(r, api.ListAlertChannels, api.ListAlertChannelsRequest{PageRequest: r.pageRequest()}),
	}
}

func targetChannel(v *form.Values) api.AlertChannelRequest {
	return api.AlertChannelRequest{Name: v.String("name")}
}

var alertActions = map[string]anyAction{
	"alert-rule/edit": action[api.UpdateAlertRuleRequest, api.AlertRule]{
		endpoint: api.UpdateAlertRule, prepare: fillAlertRule,
		label: "Edit", submitLabel: "Save", message: "Rule saved",
		fields: []form.Field{
			{Name: "enabled", Label: "Enabled", Type: "checkbox"},
			{Name: "delay", Label: "Seconds that the problem must last", Type: "number", Required: true},
		},
		build: func(v *form.Values) api.UpdateAlertRuleRequest {
			return api.UpdateAlertRuleRequest{
				Kind: api.AlertKind(v.String("kind")), Enabled: new(v.Bool("enabled")),
				DelayS: v.OptionalInt("delay"), ThresholdPercent: v.OptionalInt("threshold"),
			}
		},
	},
	"alert-channel/add": action[api.PutAlertChannelRequest, api.AlertChannel]{
		endpoint: api.PutAlertChannel,
		label:    "Add channel", title: "Add a notification channel", message: "Saved $name",
		help: "The URL is stored encrypted and cannot be displayed again.",
		fields: []form.Field{
			{Name: "name", Label: "Name", Help: nameHelp + " An existing name replaces that channel.", Required: true},
			{Name: "url", Label: "URL", Required: true, Help: "Webhook: generic+https://example.com/hook\n" +
				"Slack: slack://hook:T000-B000-XXXX@webhook\n" +
				"ntfy: ntfy://ntfy.sh/topic\n" +
				"Email: smtp://user:password@host:587/?from=a@example.com&to=b@example.com"},
		},
		build: func(v *form.Values) api.PutAlertChannelRequest {
			return api.PutAlertChannelRequest{Name: v.String("name"), URL: strings.TrimSpace(v.Secret("url"))}
		},
	},
	"alert-channel/test": action[api.AlertChannelRequest, api.AlertChannelTest]{
		endpoint: api.TestAlertChannel, build: targetChannel, resultTemplate: "channel-test",
		label: "Send test", title: "Send a test notification to $name?",
	},
	"alert-channel/remove": action[api.AlertChannelRequest, api.AlertChannel]{
		endpoint: api.DeleteAlertChannel, build: targetChannel, destructive: true,
		label: "Remove", title: "Remove the channel $name?", message: "Removed $name",
		help: "Its undelivered notifications are discarded.",
	},
}

func fillAlertRule(r *request, d *dialog) {
	for _, rule := range get(r, api.ListAlertRules, api.ListAlertRulesRequest{}).Items {
		if string(rule.Kind) != r.FormValue("kind") {
			continue
		}
		d.Title, d.Help = rule.Title, rule.Description
		d.set("enabled", rule.Enabled)
		d.set("delay", rule.DelayS)
		if rule.ThresholdPercent > 0 {
			d.Fields = append(d.Fields, form.Field{
				Name: "threshold", Label: "Threshold (%)", Type: "number", Required: true,
			})
			d.set("threshold", rule.ThresholdPercent)
		}
	}
}
