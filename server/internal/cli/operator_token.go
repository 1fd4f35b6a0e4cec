package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func operatorCommand() *urfave.Command {
	tokens := list[api.ListOperatorTokensRequest, api.OperatorToken]{
		usage:    "List operator tokens, newest first",
		endpoint: api.ListOperatorTokens,
		request: func(_ *operator, at api.PageRequest) api.ListOperatorTokensRequest {
			return api.ListOperatorTokensRequest{PageRequest: at}
		},
		head: "NAME | SCOPE | STATE | EXPIRES | LAST USED | ID",
		row: func(op *operator, t api.OperatorToken) []string {
			expires := "never"
			if t.ExpiresAt != nil {
				expires = op.ago(t.ExpiresAt)
			}
			return []string{t.Name, string(t.Scope), string(t.State), expires, op.ago(t.LastUsedAt), t.ID}
		},
		none: "no operator tokens",
	}
	return &urfave.Command{
		Name:  "operator",
		Usage: "Manage operator tokens",
		Subcommands: []*urfave.Command{
			{
				Name:      "create",
				Usage:     "Create an operator token",
				ArgsUsage: "NAME",
				Description: `The token is printed to stdout and cannot be retrieved later. Each scope includes
the ones above it:

  read     View everything except secrets
  operate  Restart and stop apps, cancel commands and approve nodes
  deploy   Create, update and deploy apps
  admin    Full access`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{Name: "scope", Required: true, Usage: "Token `SCOPE`: read, operate, deploy or admin"},
					&urfave.StringFlag{Name: "expires", Usage: "`DURATION` until the token expires, such as 30d or 8h", DefaultText: "never"},
				},
				Action: verb(createOperator),
			},
			tokens.command(),
			{Name: "revoke", Usage: "Revoke an operator token", ArgsUsage: "NAME", Action: verb(revokeOperator)},
		},
	}
}

func createOperator(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	expires, err := op.seconds("expires")
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.CreateOperatorToken, api.CreateOperatorTokenRequest{
		WriteOptions: write(0), Name: name, Scope: api.Scope(op.String("scope")), ExpiresInS: expires,
	})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		t, end := res.Value, "never expires"
		if t.ExpiresAt != nil {
			end = "expires " + op.ago(t.ExpiresAt)
		}
		op.tell("Token %s has scope %s and %s. It will not be shown again. Set BECKON_TOKEN to use it.", t.Name, t.Scope, end)
		return op.say("%s", t.Token)
	})
}

func revokeOperator(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.RevokeOperatorToken, api.RevokeOperatorTokenRequest{WriteOptions: write(0), Token: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		return op.say("operator token %s revoked", cmp.Or(res.Value.Name, res.Value.ID))
	})
}
