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
		Usage: "who may log in to nodes by SSH, with which key and until when",
		Subcommands: []*urfave.Command{
			grantCommand(),
			grantsCommand(),
			{
				Name: "revoke", Usage: "end a grant, or all of a local user", ArgsUsage: "GRANT|USER", Action: verb(revokeGrant),
				Description: "Nodes learn it at once; one that is offline, when it comes back, or a week after it was\n" +
					"heard last. Who is logged in stays so.",
			},
			accessLogCommand(),
		},
	}
}

func grantCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "grant",
		Usage: "let a key log in to nodes as the local user USER",
		Description: "It ends by itself, also where the node is offline then. On each node sshd must ask the agent\n" +
			"and the user must be there: see the README.",
		ArgsUsage: "USER",
		Flags: []urfave.Flag{
			&urfave.StringFlag{Name: "key", Required: true, Usage: "the public key, or `@FILE` that holds it, as @id_ed25519.pub"},
			&urfave.StringSliceFlag{Name: "node", Usage: "on `NODE`; repeatable"},
			labelFlag("on every node with the label `K=V`; repeatable, for nodes that have all of them"),
			&urfave.BoolFlag{Name: "all", Usage: "on all nodes, those to come included"},
			&urfave.StringFlag{Name: "expires", Usage: "for `TIME`, at most 365d", DefaultText: api.DefaultGrantTTL.String()},
			&urfave.StringSliceFlag{Name: "option", Usage: "with `OPTION` of sshd's authorized_keys, as no-pty or from=10.0.0.0/8; repeatable"},
		},
		Action: verb(grant),
	}
}

func grant(ctx context.Context, op *operator) error {
	user, err := op.subject()
	if err != nil {
		return err
	}
	req := api.CreateGrantRequest{WriteOptions: write(0), User: user, Key: op.String("key"), Options: op.StringSlice("option")}
	if path, isFile := strings.CutPrefix(req.Key, "@"); isFile {
		text, err := op.read(path)
		if err != nil {
			return err
		}
		req.Key = string(text)
	}
	req.Nodes, req.AllNodes = op.StringSlice("node"), op.Bool("all")
	if req.Labels, err = op.keyValues("label"); err != nil {
		return err
	}
	if req.ExpiresInS, err = op.seconds("expires"); err != nil {
		return err
	}
	if req.IsEmpty() {
		return cmdline.Usagef("access grant: say where: --node, --label or --all")
	}
	if err := req.Validate(); err != nil { // a private key does not leave this machine
		return err
	}
	res, err := call(ctx, op, api.CreateGrant, req)
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		g := res.Value
		if err := op.say("%s may log in as %s on %s; it ends %s", keyOf(g.Comment, g.Fingerprint), g.User, where(g), op.moment(&g.ExpiresAt)); err != nil {
			return err
		}
		op.tell("end it before with: beckon access revoke %s", g.ID)
		return nil
	})
}

func keyOf(comment, fingerprint string) string {
	return named(cmp.Or(comment, fingerprint), fingerprint)
}

// where is for which nodes a grant is.
func where(g api.Grant) string {
	all, now := strings.Join(g.Nodes, " "), fmt.Sprintf(" (%d now)", g.AssignedCount)
	switch {
	case g.AllNodes:
		return "all nodes" + now
	case len(g.Labels) > 0:
		return strings.TrimSpace(all + " " + pairs(g.Labels, ",") + now)
	}
	return all
}

func grantsCommand() *urfave.Command {
	return list[api.ListGrantsRequest, api.Grant]{
		usage: "list who may log in where, the newest grant first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "user", Usage: "only as the local `USER`"},
			&urfave.StringFlag{Name: "node", Usage: "only on `NODE`"},
			&urfave.BoolFlag{Name: "include-inactive", Usage: "those as well that have ended in the last 30 days"},
		},
		endpoint: api.ListGrants,
		request: func(op *operator, at api.PageRequest) api.ListGrantsRequest {
			return api.ListGrantsRequest{PageRequest: at, User: op.String("user"), Node: op.String("node"), IncludeInactive: op.Bool("include-inactive")}
		},
		head: "GRANT | USER | KEY | ON | STATE | ENDS | LAST USED",
		row: func(op *operator, g api.Grant) []string {
			used := op.ago(g.LastUsedAt)
			if g.LastUsedAt != nil {
				used += " on " + g.LastUsedNode
			}
			return []string{g.ID, g.User, cmp.Or(g.Comment, g.Fingerprint), where(g), string(g.State), op.ago(&g.ExpiresAt), used}
		},
		none: "nobody may log in by Beckon; let somebody with: beckon access grant USER --key @FILE --node NODE",
	}.command()
}

func accessLogCommand() *urfave.Command {
	uses := list[api.ListAccessLogRequest, api.GrantUse]{
		usage: "list when sshd asked for a key that may log in, the newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "user", Usage: "only as the local `USER`"},
			&urfave.StringFlag{Name: "node", Usage: "only on `NODE`"},
		},
		endpoint: api.ListAccessLog,
		request: func(op *operator, at api.PageRequest) api.ListAccessLogRequest {
			return api.ListAccessLogRequest{PageRequest: at, User: op.String("user"), Node: op.String("node")}
		},
		head: "TIME | NODE | USER | KEY | GRANT",
		row: func(op *operator, u api.GrantUse) []string {
			return []string{op.ago(&u.At), u.Node, u.User, keyOf(u.Comment, u.Fingerprint), u.GrantID}
		},
		none: "no use of a grant is known",
	}
	c := uses.command()
	c.Name = "log"
	return c
}

func revokeGrant(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.RevokeGrant, api.RevokeGrantRequest{WriteOptions: write(0), Grant: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		for _, g := range res.Value.Revoked {
			if err := op.say("%s may no longer log in as %s", keyOf(g.Comment, g.Fingerprint), g.User); err != nil {
				return err
			}
		}
		return nil
	})
}
