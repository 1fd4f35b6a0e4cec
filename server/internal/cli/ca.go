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
		Usage: "Manage the cluster certificate authority",
		Subcommands: []*urfave.Command{
			{Name: "status", Usage: "Show the current CA and the progress of a rotation", Action: verb(showCA)},
			{
				Name:  "rotate",
				Usage: "Rotate the CA, signing key and encryption key",
				Description: `Rotation has two steps and does not require nodes to rejoin. First run with --stage.
Online nodes trust the new keys within a minute. When "beckon ca status" lists no
pending nodes, run with --finish to retire the old keys.`,
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "stage", Usage: "Generate and distribute new keys"},
					&urfave.BoolFlag{Name: "finish", Usage: "Retire the old keys"},
					&urfave.BoolFlag{Name: "force", Usage: "With --finish, lock out nodes that do not have the new keys"},
				},
				Action: verb(rotateCA),
			},
		},
	}
}

func showCA(ctx context.Context, op *operator) error {
	res, err := call(ctx, op, api.GetCA, api.CARequest{})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.ca(res.Value) })
}

func rotateCA(ctx context.Context, op *operator) error {
	stage, finish, force := op.Bool("stage"), op.Bool("finish"), op.Bool("force")
	switch {
	case stage == finish:
		return cmdline.Usagef("specify exactly one of --stage and --finish")
	case stage && force:
		return cmdline.Usagef("--force requires --finish")
	case stage:
		res, err := call(ctx, op, api.StageCA, api.StageCARequest{WriteOptions: write(0)})
		if err != nil {
			return err
		}
		op.tell("Back up keys.json in the data directory now. Restoring an older copy would lock out updated nodes.")
		return op.print(res, func() error { return op.ca(res.Value) })
	}
	before, err := call(ctx, op, api.GetCA, api.CARequest{})
	if err != nil {
		return err
	}
	if before.Value.OldSHA256 == "" {
		op.tell("No rotation is in progress. Start one with --stage.")
		return op.print(before, func() error { return op.ca(before.Value) })
	}
	res, err := call(ctx, op, api.FinishCA, api.FinishCARequest{WriteOptions: write(0), Force: force})
	if err != nil {
		return err
	}
	op.tell("Back up keys.json in the data directory now. Nodes no longer trust the old keys.")
	return op.print(res, func() error { return op.ca(res.Value) })
}

// printCA prints the CA and the nodes that do not trust it yet. After a forced
// rotation, those nodes are locked out.
func (op *operator) ca(ca api.CA) error {
	all := []field{{"fingerprint", ca.SHA256}}
	lack := "locked-out nodes"
	if ca.OldSHA256 != "" {
		all = append(all, field{"old fingerprint", ca.OldSHA256 + ", in use until `beckon ca rotate --finish`"})
		lack = "pending nodes"
	}
	all = append(all, field{"updated", op.moment(&ca.ChangedAt)}, field{"expires", op.moment(&ca.ExpiresAt)})
	if ca.OldSHA256 != "" || ca.PendingCount > 0 {
		all = append(all, field{lack, fmt.Sprint(ca.PendingCount)})
	}
	if err := op.fields(all...); err != nil || ca.PendingCount == 0 {
		return err
	}
	fmt.Fprintln(op.out)
	var rows [][]string
	for _, n := range ca.PendingNodes {
		rows = append(rows, []string{cmp.Or(n.Node, n.NodeID), string(n.Presence), op.ago(n.LastSeenAt), op.ago(n.CertificateExpiresAt)})
	}
	return op.table("NODE | PRESENCE | LAST SEEN | CERTIFICATE EXPIRES", rows)
}
