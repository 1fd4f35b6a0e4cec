package console

import (
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type settingsPage struct {
	Status   api.Status
	Servers  api.Page[api.Server]
	Settings api.Settings
	CA       api.CA
	Logins   api.Page[api.RegistryLogin]
}

func loadSettings(r *request) settingsPage {
	return settingsPage{
		Status:   get(r, api.GetStatus, api.StatusRequest{}),
		Servers:  get(r, api.ListServers, api.ListServersRequest{}),
		Settings: get(r, api.GetSettings, api.SettingsRequest{}),
		CA:       get(r, api.GetCA, api.CARequest{}),
		Logins:   get(r, api.ListRegistryLogins, api.ListRegistryLoginsRequest{PageRequest: r.pageRequest()}),
	}
}

// tiers are the privilege levels that limit which commands a node accepts.
var tiers = form.Options(
	"0", "0: observe (read-only)", "1", "1: operate (start and stop apps)",
	"2", "2: deploy (no host access)", "3", "3: manage (full control)")

func describeTier(tier *int) string {
	if tier == nil || *tier < 0 || *tier >= len(tiers) {
		return "No limit"
	}
	return tiers[*tier].Label
}

var settingsFields = []form.Field{
	{
		Name: "tier", Label: "Maximum tier", Options: append(form.Options("", "Default"), tiers...),
		Help: "Can lower, but not raise, the tier that a node chose when it joined.",
	},
	{Name: "interval", Label: "Seconds between metrics samples", Type: "number", Placeholder: "Default"},
	{Name: "level", Label: "Log level", Options: form.Options(
		"", "Default", "debug", "Debug", "info", "Info", "warn", "Warn", "error", "Error")},
	{Name: "servers", Label: "Fallback URLs", Type: "textarea", Help: "One per line, in failover order."},
}

func fillSettings(d *dialog, s api.Settings) {
	if s.Tier != nil {
		d.set("tier", *s.Tier)
	}
	if s.MetricsIntervalS != 0 {
		d.set("interval", s.MetricsIntervalS)
	}
	d.set("level", s.LogLevel)
	d.set("servers", strings.Join(s.Servers, "\n"))
}

func parseSettings(v *form.Values) api.Settings {
	return api.Settings{
		Tier: v.OptionalInt("tier"), LogLevel: api.LogLevel(v.String("level")),
		MetricsIntervalS: v.Int("interval"), Servers: v.Lines("servers"),
	}
}

var settingsActions = map[string]anyAction{
	"settings/edit": action[api.PutSettingsRequest, api.Settings]{
		endpoint: api.PutSettings, fields: settingsFields,
		label: "Edit settings", submitLabel: "Save", title: "Agent settings", message: "Settings saved",
		help:    "These apply to every node that does not override them.",
		prepare: func(r *request, d *dialog) { fillSettings(d, get(r, api.GetSettings, api.SettingsRequest{})) },
		build: func(v *form.Values) api.PutSettingsRequest {
			return api.PutSettingsRequest{Settings: parseSettings(v)}
		},
	},
	"registry/login": action[api.PutRegistryLoginRequest, api.RegistryLogin]{
		endpoint: api.PutRegistryLogin,
		label:    "Add login", title: "Add a registry login", message: "Saved the login for $host",
		fields: []form.Field{
			{Name: "host", Label: "Registry", Placeholder: "registry.example.com", Required: true},
			{Name: "username", Label: "Username", Required: true},
			{Name: "password", Label: "Password or access token", Type: "password", Required: true},
		},
		build: func(v *form.Values) api.PutRegistryLoginRequest {
			return api.PutRegistryLoginRequest{
				Host: v.String("host"), Username: v.String("username"), Password: v.Secret("password"),
			}
		},
	},
	"registry/logout": action[api.DeleteRegistryLoginRequest, api.RegistryLogin]{
		endpoint: api.DeleteRegistryLogin, destructive: true,
		label: "Remove", title: "Remove the login for $host?", message: "Removed the login for $host",
		help: "Later deploys cannot pull private images from this registry.",
		build: func(v *form.Values) api.DeleteRegistryLoginRequest {
			return api.DeleteRegistryLoginRequest{Host: v.String("host")}
		},
	},
}
