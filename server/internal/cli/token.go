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
		request: func(_ *invocation, pageReq api.PageRequest) api.ListJoinTokensRequest {
			return api.ListJoinTokensRequest{PageRequest: pageReq}
		},
		header: "TOKEN | NODE | STATE | CREATED | EXPIRES | USED",
		row: func(inv *invocation, t api.JoinToken) []string {
			expires := inv.relativeTime(&t.ExpiresAt)
			if t.State == api.TokenStateUsed || t.State == api.TokenStateRevoked {
				expires = placeholder
			}
			return []string{
				t.ID, cmp.Or(t.Node, t.NodeID), string(t.State),
				inv.relativeTime(&t.CreatedAt), expires, inv.relativeTime(t.UsedAt),
			}
		},
		emptyMessage: "no join tokens; create one with: beckon token create --name NODE",
	}
	return &urfave.Command{
		Name:  "token",
		Usage: "Manage join tokens, which add machines to the fleet",
		Subcommands: []*urfave.Command{
			{
				Name:  "create",
				Usage: "Create a join token and print the install command",
				Description: `The install command downloads the agent from the server, verifies it, installs it as
a systemd service and joins. It needs only curl. The join command is for a machine
that already has the agent.

Only the install command is written to stdout, or the join command if the server
has no agent release. The token can be used once and cannot be retrieved later.`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name:  "name",
						Usage: "Node `NAME` (default: the machine's host name)",
					},
					&urfave.StringSliceFlag{Name: "label", Usage: "Set the node label `KEY=VALUE`"},
					&urfave.StringFlag{
						Name:        "expires",
						Usage:       "`DURATION` until the token expires",
						DefaultText: "1h",
					},
					&urfave.StringFlag{
						Name:  "replaces",
						Usage: "Revoke `NODE` when the token is used, such as after reinstalling a machine",
					},
					&urfave.BoolFlag{
						Name:  "allow-machine-reuse",
						Usage: "Allow the join even if the machine is already an active node",
					},
					&urfave.BoolFlag{
						Name: "allow-signed",
						Usage: "Allow the node to use request signatures instead of mutual TLS, for " +
							"TLS-intercepting proxies",
					},
					&urfave.BoolFlag{
						Name:  "auto-approve",
						Usage: "Skip approval, so that anyone with the token can join",
					},
				},
				Action: apiAction(createToken),
			},
			tokens.command(),
			{
				Name:  "revoke",
				Usage: "Revoke an unused join token",
				Description: `This also removes the placeholder node that was created with the token, which
"beckon node list" shows as pending.`,
				ArgsUsage: "TOKEN-ID",
				Action:    apiAction(revokeToken),
			},
		},
	}
}

func createToken(ctx context.Context, inv *invocation) error {
	labels, err := inv.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := inv.secondsFlag("expires")
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.CreateJoinToken, api.CreateJoinTokenRequest{
		WriteOptions:      writeOptions(0),
		Name:              inv.String("name"),
		Labels:            labels,
		ExpiresInS:        expires,
		Replaces:          inv.String("replaces"),
		AllowMachineReuse: inv.Bool("allow-machine-reuse"),
		AutoApprove:       inv.Bool("auto-approve"),
		AllowSigned:       inv.Bool("allow-signed"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		t := res.Value
		inv.infof("Run this command on the machine. The token is single-use and expires %s.",
			inv.relativeTime(&t.ExpiresAt))
		if err := inv.printf("%s", cmp.Or(t.InstallCommand, t.Command)); err != nil {
			return err
		}
		if t.InstallCommand == "" {
			inv.infof("It needs beckon-agent. For a command that also installs it, first run: beckon release add FILE")
		} else {
			inv.infof("")
			inv.infof("Behind a proxy, append --proxy URL or set HTTPS_PROXY. If the machine already has the agent:")
			inv.infof("  %s", t.Command)
			inv.infof("")
		}
		joinsAs := nameWithID(t.Node, t.NodeID)
		if replaced := inv.String("replaces"); replaced != "" && inv.String("name") == "" {
			joinsAs = "the replacement for " + replaced // t.Node is only a placeholder
		}
		if t.AutoApprove {
			inv.infof("The machine will join as %s. Check its status with: beckon node list", joinsAs)
			return nil
		}
		inv.infof("The machine will join as %s and print an approval code. Approve it with:", joinsAs)
		// Without --name, use the ID, because the node is renamed when it
		// joins.
		inv.infof("  beckon node approve %s --code CODE", cmp.Or(inv.String("name"), t.NodeID))
		return nil
	})
}

func revokeToken(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeJoinToken, api.RevokeJoinTokenRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("token %s for node %s revoked", res.Value.ID, cmp.Or(res.Value.Node, res.Value.NodeID))
	})
}

// nameWithID returns "name (id)", or only the ID if there is no distinct name.
func nameWithID(name, id string) string {
	if name == "" || name == id {
		return id
	}
	return name + " (" + id + ")"
}
