package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func operatorCommand() *urfave.Command {
	tokens := list[api.ListOperatorTokensRequest, api.OperatorToken]{
		usage:    "List operator tokens, newest first",
		endpoint: api.ListOperatorTokens,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListOperatorTokensRequest {
			return api.ListOperatorTokensRequest{PageRequest: pageReq}
		},
		header: "NAME | SCOPE | APPS | STATE | EXPIRES | LAST USED | ID",
		row: func(inv *invocation, t api.OperatorToken) []string {
			expires := "never"
			if t.ExpiresAt != nil {
				expires = inv.relativeTime(t.ExpiresAt)
			}
			return []string{
				t.Name, string(t.Scope), formatAllowedApps(t.Apps), string(t.State), expires,
				inv.relativeTime(t.LastUsedAt), t.ID,
			}
		},
		emptyMessage: "no operator tokens",
	}
	return &urfave.Command{
		Name:  "operator",
		Usage: "Manage operator tokens (API tokens for people and automation)",
		Subcommands: []*urfave.Command{
			{
				Name:      "create",
				Usage:     "Create an operator token",
				ArgsUsage: "NAME",
				Description: `The token is printed to stdout and cannot be retrieved later. Scopes are listed from
least to most privileged, and each includes the permissions of the previous one:

  read     View nodes, apps, logs and secret metadata, but not the audit log
  operate  Start, stop and restart apps, cancel commands and approve nodes
  deploy   Create, update and deploy apps
  admin    Full access, including apps with host access, such as privileged containers`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name:     "scope",
						Required: true,
						Usage:    "Token `SCOPE`: read, operate, deploy or admin",
					},
					&urfave.StringSliceFlag{
						Name:  "app",
						Usage: "Limit the token to the app `NAME`, which does not have to exist yet",
					},
					&urfave.StringFlag{
						Name:        "expires",
						Usage:       "Expire the token after `DURATION`, such as 30d or 8h",
						DefaultText: "never",
					},
				},
				Action: apiAction(createOperator),
			},
			tokens.command(),
			{
				Name:      "revoke",
				Usage:     "Revoke an operator token",
				ArgsUsage: "NAME",
				Action:    apiAction(revokeOperator),
			},
		},
	}
}

func createOperator(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	expires, err := inv.expiresFlag(api.MaxOperatorTokenTTL)
	if err != nil {
		return err
	}
	req := api.CreateOperatorTokenRequest{
		WriteOptions: writeOptions(0),
		Name:         name,
		Scope:        api.Scope(inv.String("scope")),
		Apps:         inv.StringSlice("app"),
	}
	if expires > 0 {
		req.ExpiresInS = &expires
	}
	res, err := call(ctx, inv, api.CreateOperatorToken, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		t, expiry := res.Value, "never expires"
		if t.ExpiresAt != nil {
			expiry = "expires " + inv.relativeTime(t.ExpiresAt)
		}
		scope := string(t.Scope)
		if len(t.Apps) > 0 {
			scope += " (limited to " + formatAllowedApps(t.Apps) + ")"
		}
		inv.infof("Token %s has scope %s and %s. It will not be shown again. Set BECKON_TOKEN to use it.",
			t.Name, scope, expiry)
		return inv.printf("%s", t.Token)
	})
}

func revokeOperator(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeOperatorToken, api.RevokeOperatorTokenRequest{
		WriteOptions: writeOptions(0), Token: name,
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("operator token %s revoked", cmp.Or(res.Value.Name, res.Value.ID))
	})
}

// formatAllowedApps formats an allow-list of apps. An empty one allows all.
func formatAllowedApps(apps []string) string { return cmp.Or(strings.Join(apps, ", "), "all") }
