package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func accessCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "access",
		Usage: "Manage SSH access to nodes",
		Description: `A grant allows one SSH public key to log in to selected nodes as a local user until
it expires.`,
		Subcommands: []*urfave.Command{
			grantCommand(),
			listGrantsCommand(),
			{
				Name:      "revoke",
				Usage:     "Revoke a grant, or all grants for a local user",
				ArgsUsage: "GRANT|USER",
				Action:    apiAction(revokeGrant),
				Description: `Online nodes apply the change immediately. An offline node applies it when it
reconnects. A node that has not reached the server for a week rejects all granted keys.
Existing SSH sessions stay open.`,
			},
			accessLogCommand(),
		},
	}
}

func grantCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "grant",
		Usage: "Grant an SSH key access to nodes as a local user",
		Description: `Each node checks the expiry time itself, so access ends on time even if the node cannot
reach the server. On each node, the account USER must already exist, and sshd must be
configured as described in "beckon-agent authorized-keys --help".`,
		ArgsUsage: "USER",
		Flags: []urfave.Flag{
			&urfave.StringFlag{
				Name:     "key",
				Required: true,
				Usage:    "Public `KEY`, or @FILE to read it from a file",
			},
			&urfave.StringSliceFlag{Name: "node", Usage: "Grant access to `NODE`"},
			labelFlag("Grant access to nodes that match every given `KEY=VALUE` label"),
			&urfave.BoolFlag{Name: "all", Usage: "Grant access to all current and future nodes"},
			&urfave.StringFlag{
				Name:        "expires",
				Usage:       "Expire the grant after `DURATION`, up to 365d",
				DefaultText: cmdline.TrimDuration(api.DefaultGrantTTL.String()),
			},
			&urfave.StringSliceFlag{
				Name:  "option",
				Usage: "Add an authorized_keys `OPTION`, such as no-pty or from=10.0.0.0/8",
			},
		},
		Action: apiAction(grant),
	}
}

func grant(ctx context.Context, inv *invocation) error {
	user, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.CreateGrantRequest{
		WriteOptions: writeOptions(0), User: user, Key: inv.String("key"), Options: inv.StringSlice("option"),
	}
	if path, isFile := strings.CutPrefix(req.Key, "@"); isFile {
		text, err := inv.readInput(path)
		if err != nil {
			return err
		}
		req.Key = string(text)
	}
	req.Nodes, req.AllNodes = inv.StringSlice("node"), inv.Bool("all")
	if req.Labels, err = inv.keyValues("label"); err != nil {
		return err
	}
	if req.ExpiresInS, err = inv.expiresFlag(api.MaxGrantTTL); err != nil {
		return err
	}
	if req.IsEmpty() {
		return cmdline.Usagef("access grant: specify --node, --label or --all")
	}
	// Validate locally so that a private key passed by mistake is never sent.
	if err := req.Validate(); err != nil {
		return err
	}
	res, err := call(ctx, inv, api.CreateGrant, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		g := res.Value
		err := inv.printf("granted %s access as %s on %s; expires %s",
			keyName(g.Comment, g.Fingerprint), g.User, grantNodes(g), inv.timestamp(&g.ExpiresAt))
		if err != nil {
			return err
		}
		inv.infof("to revoke it, run: beckon access revoke %s", g.ID)
		return nil
	})
}

func keyName(comment, fingerprint string) string {
	return nameWithID(cmp.Or(comment, fingerprint), fingerprint)
}

// grantNodes describes the nodes that a grant applies to.
func grantNodes(g api.Grant) string {
	names, count := strings.Join(g.Nodes, " "), fmt.Sprintf(" (%d matching)", g.AssignedCount)
	switch {
	case g.AllNodes:
		return "all nodes" + count
	case len(g.Labels) > 0:
		return strings.TrimSpace(names + " " + formatPairs(g.Labels, ",") + count)
	}
	return names
}

func listGrantsCommand() *urfave.Command {
	return list[api.ListGrantsRequest, api.Grant]{
		usage: "List access grants, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "user", Usage: "Filter by local `USER`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.BoolFlag{
				Name:  "include-inactive",
				Usage: "Include grants that expired or were revoked in the last 30 days",
			},
		},
		endpoint: api.ListGrants,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListGrantsRequest {
			return api.ListGrantsRequest{
				PageRequest:     pageReq,
				User:            inv.String("user"),
				Node:            inv.String("node"),
				IncludeInactive: inv.Bool("include-inactive"),
			}
		},
		header: "GRANT | USER | KEY | NODES | STATE | EXPIRES | LAST USED",
		row: func(inv *invocation, g api.Grant) []string {
			used := inv.relativeTime(g.LastUsedAt)
			if g.LastUsedAt != nil {
				used += " on " + g.LastUsedNode
			}
			return []string{
				g.ID, g.User, cmp.Or(g.Comment, g.Fingerprint), grantNodes(g),
				string(g.State), inv.relativeTime(&g.ExpiresAt), used,
			}
		},
		emptyMessage: "no access grants; create one with: beckon access grant USER --key @FILE --node NODE",
	}.command()
}

func accessLogCommand() *urfave.Command {
	uses := list[api.ListAccessLogRequest, api.GrantUse]{
		usage: "List SSH login attempts with granted keys, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "user", Usage: "Filter by local `USER`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
		},
		endpoint: api.ListAccessLog,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListAccessLogRequest {
			return api.ListAccessLogRequest{
				PageRequest: pageReq,
				User:        inv.String("user"),
				Node:        inv.String("node"),
			}
		},
		header: "TIME | NODE | USER | KEY | GRANT",
		row: func(inv *invocation, u api.GrantUse) []string {
			return []string{inv.relativeTime(&u.At), u.Node, u.User, keyName(u.Comment, u.Fingerprint), u.GrantID}
		},
		emptyMessage: "no access log entries",
	}
	c := uses.command()
	c.Name = "log"
	c.Description = `An entry means that sshd asked the agent whether a granted key was authorized. It
does not prove that the login succeeded.`
	return c
}

func revokeGrant(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeGrant, api.RevokeGrantRequest{WriteOptions: writeOptions(0), Grant: name})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		for _, g := range res.Value.Revoked {
			if err := inv.printf("revoked access for %s as %s", keyName(g.Comment, g.Fingerprint), g.User); err != nil {
				return err
			}
		}
		return nil
	})
}
