package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func caCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "ca",
		Usage: "Manage the fleet certificate authority",
		Subcommands: []*urfave.Command{
			{
				Name:   "status",
				Usage:  "Show the current CA and the progress of a rotation",
				Action: apiAction(showCA),
			},
			{
				Name:  "rotate",
				Usage: "Rotate the CA and the keys that sign commands and decrypt join requests",
				Description: `Rotation has two steps and does not require nodes to rejoin. First run with --stage.
Online nodes trust the new keys within a minute. "beckon ca status" lists the nodes
that do not have them yet. When none remain, run with --finish to retire the old
keys.

To rotate the key that encrypts secrets, use "beckon secret rekey".`,
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "stage", Usage: "Generate and distribute new keys"},
					&urfave.BoolFlag{Name: "finish", Usage: "Retire the old keys"},
					&urfave.BoolFlag{
						Name:  "force",
						Usage: "With --finish, proceed even if some nodes lack the new keys; they must join again",
					},
				},
				Action: apiAction(rotateCA),
			},
		},
	}
}

func showCA(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.GetCA, api.CARequest{})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printCA(res.Value) })
}

func rotateCA(ctx context.Context, inv *invocation) error {
	stage, finish, force := inv.Bool("stage"), inv.Bool("finish"), inv.Bool("force")
	switch {
	case stage == finish:
		return cmdline.Usagef("specify exactly one of --stage and --finish")
	case stage && force:
		return cmdline.Usagef("--force requires --finish")
	case stage:
		res, err := call(ctx, inv, api.StageCA, api.StageCARequest{WriteOptions: writeOptions(0)})
		if err != nil {
			return err
		}
		inv.infof("Take a new backup now with `beckon backup`. " +
			"Restoring an older one could lock out updated nodes.")
		return inv.print(res, func() error { return inv.printCA(res.Value) })
	}
	before, err := call(ctx, inv, api.GetCA, api.CARequest{})
	if err != nil {
		return err
	}
	if before.Value.OldSHA256 == "" {
		inv.infof("No rotation is in progress. Start one with --stage.")
		return inv.print(before, func() error { return inv.printCA(before.Value) })
	}
	res, err := call(ctx, inv, api.FinishCA, api.FinishCARequest{WriteOptions: writeOptions(0), Force: force})
	if err != nil {
		return err
	}
	inv.infof("Take a new backup now with `beckon backup`. Nodes no longer trust the old keys.")
	return inv.print(res, func() error { return inv.printCA(res.Value) })
}

// printCA prints the CA and the nodes that do not trust it yet. If the rotation was
// finished with --force, those nodes are locked out and must join again.
func (inv *invocation) printCA(ca api.CA) error {
	fields := []field{{"fingerprint", ca.SHA256}}
	pendingLabel := "locked-out nodes"
	if ca.OldSHA256 != "" {
		fields = append(fields, field{"old fingerprint", ca.OldSHA256 + ", in use until `beckon ca rotate --finish`"})
		pendingLabel = "pending nodes"
	}
	fields = append(fields, field{"updated", inv.timestamp(&ca.ChangedAt)},
		field{"expires", inv.timestamp(&ca.ExpiresAt)})
	if ca.OldSHA256 != "" || ca.PendingCount > 0 {
		fields = append(fields, field{pendingLabel, fmt.Sprint(ca.PendingCount)})
	}
	if err := inv.printFields(fields...); err != nil || ca.PendingCount == 0 {
		return err
	}
	fmt.Fprintln(inv.out)
	var rows [][]string
	for _, n := range ca.PendingNodes {
		rows = append(rows, []string{
			cmp.Or(n.Node, n.NodeID), string(n.Presence),
			inv.relativeTime(n.LastSeenAt), inv.relativeTime(n.CertificateExpiresAt),
		})
	}
	return inv.printTable("NODE | PRESENCE | LAST SEEN | CERTIFICATE EXPIRES", rows)
}
