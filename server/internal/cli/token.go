package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func tokenCommand() *urfave.Command {
	tokens := list[api.ListJoinTokensRequest, api.JoinToken]{
		usage:    "List join tokens, newest first",
		endpoint: api.ListJoinTokens,
		request: func(_ *operator, at api.PageRequest) api.ListJoinTokensRequest {
			return api.ListJoinTokensRequest{PageRequest: at}
		},
		head: "TOKEN | NODE | STATE | CREATED | EXPIRES | USED",
		row: func(op *operator, t api.JoinToken) []string {
			expires := op.ago(&t.ExpiresAt)
			if t.State == api.TokenStateUsed || t.State == api.TokenStateRevoked {
				expires = nothing
			}
			return []string{t.ID, cmp.Or(t.Node, t.NodeID), string(t.State), op.ago(&t.CreatedAt), expires, op.ago(t.UsedAt)}
		},
		none: "no join tokens; create one with: beckon token create --name NODE",
	}
	return &urfave.Command{
		Name:  "token",
		Usage: "Manage join tokens",
		Subcommands: []*urfave.Command{
			{
				Name:  "create",
				Usage: "Create a join token and print the join command",
				Description: `Only the join command is written to stdout. The token can be used once and cannot
be retrieved later.`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{Name: "name", Usage: "Node `NAME` (default: the machine's host name)"},
					&urfave.StringSliceFlag{Name: "label", Usage: "Set the node label `KEY=VALUE`"},
					&urfave.StringFlag{Name: "expires", Usage: "`DURATION` until the token expires", DefaultText: "1h"},
					&urfave.StringFlag{Name: "replaces", Usage: "Revoke `NODE` when the token is used, such as after reinstalling a machine"},
					&urfave.BoolFlag{Name: "allow-machine-reuse", Usage: "Allow the join even if the machine is already an active node"},
					&urfave.BoolFlag{Name: "allow-signed", Usage: "Allow the node to connect through a TLS-intercepting proxy"},
					&urfave.BoolFlag{Name: "auto-approve", Usage: "Skip approval, so that anyone with the token can join"},
				},
				Action: verb(createToken),
			},
			tokens.command(),
			{Name: "revoke", Usage: "Revoke an unused join token and remove its pending node", ArgsUsage: "TOKEN-ID", Action: verb(revokeToken)},
		},
	}
}

func createToken(ctx context.Context, op *operator) error {
	labels, err := op.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := op.seconds("expires")
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.CreateJoinToken, api.CreateJoinTokenRequest{
		WriteOptions:      write(0),
		Name:              op.String("name"),
		Labels:            labels,
		ExpiresInS:        expires,
		Replaces:          op.String("replaces"),
		AllowMachineReuse: op.Bool("allow-machine-reuse"),
		AutoApprove:       op.Bool("auto-approve"),
		AllowSigned:       op.Bool("allow-signed"),
	})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		t := res.Value
		op.tell("Run this command on the machine. The token is single-use and expires %s.", op.ago(&t.ExpiresAt))
		if err := op.say("%s", t.Command); err != nil {
			return err
		}
		if t.AutoApprove {
			op.tell("The machine will join as %s. Check its status with: beckon node list", named(t.Node, t.NodeID))
			return nil
		}
		op.tell("The machine will join as %s and print an approval code. Approve it with:", named(t.Node, t.NodeID))
		// Without --name, use the ID, because the node is renamed when it
		// joins.
		op.tell("  beckon node approve %s --code CODE", cmp.Or(op.String("name"), t.NodeID))
		return nil
	})
}

func revokeToken(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.RevokeJoinToken, api.RevokeJoinTokenRequest{WriteOptions: write(0), ID: id})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		return op.say("token %s for node %s revoked", res.Value.ID, cmp.Or(res.Value.Node, res.Value.NodeID))
	})
}

// nameWithID returns "name (id)", or only the ID if there is no distinct name.
func named(name, id string) string {
	if name == "" || name == id {
		return id
	}
	return name + " (" + id + ")"
}
