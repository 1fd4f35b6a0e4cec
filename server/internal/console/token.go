package console

import (
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadOperatorTokens(r *request) api.Page[api.OperatorToken] {
	return get(r, api.ListOperatorTokens, api.ListOperatorTokensRequest{PageRequest: r.pageRequest()})
}

func loadSessions(r *request) api.Page[api.Session] {
	return get(r, api.ListSessions, api.ListSessionsRequest{PageRequest: r.pageRequest()})
}

var tokenActions = map[string]anyAction{
	"token/create": action[api.CreateOperatorTokenRequest, api.CreatedOperatorToken]{
		endpoint: api.CreateOperatorToken, resultTemplate: "created-token",
		label: "Create token", title: "Create an operator token",
		fields: []form.Field{
			{Name: "name", Label: "Name", Help: nameHelp + " Shown in the audit log.", Required: true},
			{Name: "scope", Label: "Scope", Options: form.Options(
				"read", "Read: view status and logs",
				"operate", "Operate: also restart apps and approve nodes",
				"deploy", "Deploy: also change apps",
				"admin", "Admin: full control",
			)},
			{Name: "apps", Label: "Limit to these apps", Placeholder: "All apps"},
			{
				Name: "lifetime", Label: "Expires in", Value: "2592000",
				Options: slices.Concat(lifetimes, form.Options("", "Never")),
			},
		},
		build: func(v *form.Values) api.CreateOperatorTokenRequest {
			return api.CreateOperatorTokenRequest{
				Name: v.String("name"), Scope: api.Scope(v.String("scope")),
				Apps: v.List("apps"), ExpiresInS: v.OptionalInt("lifetime"),
			}
		},
	},
	"token/revoke": action[api.RevokeOperatorTokenRequest, api.OperatorToken]{
		endpoint: api.RevokeOperatorToken, destructive: true,
		label: "Revoke", title: "Revoke the token $name?", message: "Revoked $name",
		help: "Browsers that used it are signed out. Its open streams close within seconds.",
		build: func(v *form.Values) api.RevokeOperatorTokenRequest {
			return api.RevokeOperatorTokenRequest{Token: v.String("id")}
		},
	},
	"session/revoke": action[api.RevokeSessionRequest, api.Session]{
		endpoint: api.RevokeSession, destructive: true,
		label: "Revoke", title: "Revoke this session of $name?", message: "Session revoked",
		help:  "That browser is signed out. Its open streams close within seconds.",
		build: func(v *form.Values) api.RevokeSessionRequest { return api.RevokeSessionRequest{ID: v.String("id")} },
	},
}
