package console

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type accessPage struct {
	Grants api.Page[api.Grant]
	Uses   []api.GrantUse
}

func loadAccess(r *request) accessPage {
	return accessPage{
		Grants: get(r, api.ListGrants, api.ListGrantsRequest{PageRequest: r.pageRequest()}),
		Uses:   get(r, api.ListAccessLog, api.ListAccessLogRequest{}).Items,
	}
}

var nodeNamesField = form.Field{Name: "nodes", Label: "Nodes by name", Placeholder: "web-1, web-2"}

var selectorFields = []form.Field{
	nodeNamesField,
	{Name: "labels", Label: "Nodes by label", Placeholder: "site=berlin"},
	{Name: "all", Label: "All current and future nodes", Type: "checkbox"},
}

func parseSelector(v *form.Values) api.NodeSelector {
	return api.NodeSelector{Nodes: v.List("nodes"), Labels: v.Labels("labels"), AllNodes: v.Bool("all")}
}

// lifetimes are the choices for an expiry field, in seconds.
var lifetimes = form.Options(
	"3600", "1 hour", "28800", "8 hours", "604800", "7 days", "2592000", "30 days", "31536000", "1 year")

var accessActions = map[string]anyAction{
	"access/grant": action[api.CreateGrantRequest, api.Grant]{
		endpoint: api.CreateGrant,
		label:    "Grant access", title: "Grant SSH access", message: "Access granted",
		fields: append([]form.Field{
			{Name: "user", Label: "Local user", Help: "The user must exist on the nodes.", Required: true},
			{Name: "key", Label: "Public key", Type: "textarea", Placeholder: "ssh-ed25519 AAAA…", Required: true},
			{Name: "lifetime", Label: "Expires in", Options: lifetimes, Value: "28800"},
		}, selectorFields...),
		build: func(v *form.Values) api.CreateGrantRequest {
			return api.CreateGrantRequest{
				User: v.String("user"), Key: v.String("key"),
				NodeSelector: parseSelector(v), ExpiresInS: v.Int("lifetime"),
			}
		},
	},
	"access/revoke": action[api.RevokeGrantRequest, api.RevokeGrantResponse]{
		endpoint: api.RevokeGrant, destructive: true,
		label: "Revoke", title: "Revoke access for $name as $user?", message: "Access revoked",
		help:  "Open SSH sessions continue. An offline node accepts the key until it reconnects or the grant expires.",
		build: func(v *form.Values) api.RevokeGrantRequest { return api.RevokeGrantRequest{Grant: v.String("id")} },
	},
}
