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
		Usage: "the keys that the fleet knows its server by",
		Subcommands: []*urfave.Command{
			{Name: "status", Usage: "say which CA is in use, and which nodes lack the next one", Action: verb(showCA)},
			{
				Name:  "rotate",
				Usage: "change CA, signing key and sealing key; no node has to join again",
				Description: "First --stage: all nodes that call learn to trust the next keys, within a minute. Then, when\n" +
					"`beckon ca status` names no node any more, --finish: the old keys are worth nothing from then on.",
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "stage", Usage: "make the next keys"},
					&urfave.BoolFlag{Name: "finish", Usage: "drop the old keys"},
					&urfave.BoolFlag{Name: "force", Usage: "finish, and shut out the nodes that lack the next keys"},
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
		return cmdline.Usagef("say either --stage or --finish")
	case stage && force:
		return cmdline.Usagef("--force goes with --finish only")
	case stage:
		res, err := call(ctx, op, api.StageCA, api.StageCARequest{WriteOptions: write(0)})
		if err != nil {
			return err
		}
		op.tell("Back up keys.json in the server's data folder now: an older copy shuts out the nodes that follow.")
		return op.print(res, func() error { return op.ca(res.Value) })
	}
	before, err := call(ctx, op, api.GetCA, api.CARequest{})
	if err != nil {
		return err
	}
	if before.Value.OldSHA256 == "" {
		op.tell("There is nothing to finish: begin with --stage. The keys stay as they are.")
		return op.print(before, func() error { return op.ca(before.Value) })
	}
	res, err := call(ctx, op, api.FinishCA, api.FinishCARequest{WriteOptions: write(0), Force: force})
	if err != nil {
		return err
	}
	op.tell("Back up keys.json in the server's data folder now: no node trusts an older copy.")
	return op.print(res, func() error { return op.ca(res.Value) })
}

// ca shows the CA, and the nodes that lack it, or that its rotation shut out.
func (op *operator) ca(ca api.CA) error {
	all := []field{{"pin of new nodes", ca.SHA256}}
	lack := "nodes shut out"
	if ca.OldSHA256 != "" {
		all = append(all, field{"pin before", ca.OldSHA256 + ", in use until `beckon ca rotate --finish`"})
		lack = "nodes that lack it"
	}
	all = append(all, field{"since", op.moment(&ca.ChangedAt)}, field{"expires", op.moment(&ca.ExpiresAt)})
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
	return op.table("NODE | PRESENCE | SEEN | CERTIFICATE ENDS", rows)
}
