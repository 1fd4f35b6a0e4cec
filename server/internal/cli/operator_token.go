package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func operatorCommand() *urfave.Command {
	tokens := list[api.ListOperatorTokensRequest, api.OperatorToken]{
		usage:    "list the operator tokens, the newest first",
		endpoint: api.ListOperatorTokens,
		request: func(_ *operator, at api.PageRequest) api.ListOperatorTokensRequest {
			return api.ListOperatorTokensRequest{PageRequest: at}
		},
		head: "NAME | SCOPE | STATE | EXPIRES | USED | TOKEN",
		row: func(op *operator, t api.OperatorToken) []string {
			expires := "never"
			if t.ExpiresAt != nil {
				expires = op.ago(t.ExpiresAt)
			}
			return []string{t.Name, string(t.Scope), string(t.State), expires, op.ago(t.LastUsedAt), t.ID}
		},
		none: "there are no operator tokens",
	}
	return &urfave.Command{
		Name:  "operator",
		Usage: "operator tokens: who may ask this server for what",
		Subcommands: []*urfave.Command{
			{
				Name:      "create",
				Usage:     "make a token for a person or a program, and print it",
				ArgsUsage: "NAME",
				Description: "Only the token goes to stdout; it is never shown again. Each scope includes those before it:\n" +
					"read sees everything but secrets; operate restarts, stops, cancels and approves; deploy changes\n" +
					"apps; admin does everything.",
				Flags: []urfave.Flag{
					&urfave.StringFlag{Name: "scope", Required: true, Usage: "the token is good for `SCOPE`: read, operate, deploy or admin"},
					&urfave.StringFlag{Name: "expires", Usage: "the token works for `TIME`, as 30d or 8h", DefaultText: "for ever"},
				},
				Action: verb(createOperator),
			},
			tokens.command(),
			{Name: "revoke", Usage: "make a token useless, at once", ArgsUsage: "NAME", Action: verb(revokeOperator)},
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
		t, end := res.Value, "has no end"
		if t.ExpiresAt != nil {
			end = "expires " + op.ago(t.ExpiresAt)
		}
		op.tell("The token of %s has scope %s, and %s. It is shown this once; it goes into BECKON_TOKEN.", t.Name, t.Scope, end)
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
		return op.say("the operator token %s is revoked", cmp.Or(res.Value.Name, res.Value.ID))
	})
}
