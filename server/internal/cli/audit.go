package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	urfave "github.com/urfave/cli/v2"
)

// listAudit is the verb that shows entries.
func listAudit() *urfave.Command {
	entries := list[api.ListAuditRequest, api.AuditEntry]{
		usage: "list the newest entries, the oldest of them first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "actor", Usage: "only what `NAME` did, an operator token or a node's id"},
			&urfave.BoolFlag{Name: "denied", Usage: "only what was refused"},
			&urfave.StringFlag{Name: "since", Usage: "only of the last `TIME`, as 7d or 1h"},
		},
		endpoint: api.ListAudit,
		head:     "SEQ | TIME | WHO | FROM | CALL | TARGET | OUTCOME | SUMMARY",
		row: func(op *operator, e api.AuditEntry) []string {
			return []string{
				strconv.FormatInt(e.Seq, 10), op.ago(&e.At), cmp.Or(e.Actor, e.ActorID), e.Address, e.Operation, e.Target, e.Outcome, brief(e.Summary, 100),
			}
		},
		none: "nobody has changed anything yet",
	}
	c := entries.command()
	c.Description = "With --after it goes on from there, and shows the oldest first up to --limit."
	c.Action = verb(func(ctx context.Context, op *operator) error {
		life, err := op.life("since")
		if err != nil {
			return err
		}
		entries.request = func(op *operator, at api.PageRequest) api.ListAuditRequest {
			req := api.ListAuditRequest{PageRequest: at, Actor: op.String("actor"), Denied: op.Bool("denied"), NewestFirst: !op.IsSet("after")}
			if life > 0 {
				req.Since = op.clock.now().Add(-life)
			}
			return req
		}
		if op.IsSet("after") {
			return entries.run(ctx, op)
		}
		return entries.newest(ctx, op)
	})
	return c
}

func auditCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "audit",
		Usage: "who changed what, and who was refused what",
		Subcommands: []*urfave.Command{
			listAudit(),
			{
				Name:        "export",
				Usage:       "write all of it, an object a line",
				Description: "The first line proves the others; `beckon audit verify FILE` looks through them, with no server.",
				Action: verb(func(ctx context.Context, op *operator) error {
					export, err := op.export(ctx)
					if err != nil {
						return err
					}
					defer export.Close()
					if _, err := io.Copy(op.out, export); err != nil {
						return cmdline.Unreachable(err)
					}
					return nil
				}),
			},
			{
				Name:      "verify",
				Usage:     "find entries that were changed, removed, inserted, moved or cut off",
				ArgsUsage: "[FILE]",
				Description: "It looks through the server's own audit, or without any server through an export in FILE. It ends\n" +
					"with a line to note: given as --checkpoint later, it finds what was cut off since.",
				Flags: []urfave.Flag{
					&urfave.StringFlag{Name: "ca-sha256", EnvVars: []string{apiclient.PinEnv}, Usage: "the `FINGERPRINT` of the CA that must vouch for it; else the one that does is shown"},
					&urfave.StringSliceFlag{Name: "checkpoint", Usage: "an entry that was noted before, as `SEQ:HASH`; repeatable"},
				},
				Action: verifyAudit,
			},
		},
	}
}

// export asks for the whole audit.
func (op *operator) export(ctx context.Context) (io.ReadCloser, error) {
	e := api.RawEndpoint{Method: api.ListAudit.Method, Path: api.ListAudit.Path}
	body, err := client.Stream(ctx, op.client, e, struct{}{}, "application/x-ndjson")
	if _, refused := errors.AsType[*api.Error](err); err != nil && !refused && ctx.Err() == nil {
		err = cmdline.Unreachable(err)
	}
	return body, err
}

func verifyAudit(c *urfave.Context) error {
	file := c.Args().First()
	if file == "" {
		return verb(func(ctx context.Context, op *operator) error {
			export, err := op.export(ctx)
			if err != nil {
				return err
			}
			defer export.Close()
			return op.verify(export)
		})(c)
	}
	export, err := os.Open(file)
	if err != nil {
		return cmdline.Usagef("%v", err)
	}
	defer export.Close()
	return printer(c).verify(export)
}

func (op *operator) verify(export io.Reader) error {
	var pin seal.Pin
	var err error
	if text := op.String("ca-sha256"); text != "" {
		if pin, err = seal.ParsePin(text); err != nil {
			return cmdline.Usagef("--ca-sha256: %s", api.AsError(err).Detail)
		}
	}
	var marks []api.AuditCheckpoint
	for _, text := range op.StringSlice("checkpoint") {
		mark, err := api.ParseAuditCheckpoint(text)
		if err != nil {
			return cmdline.Usagef("--checkpoint: %s", api.AsError(err).Detail)
		}
		marks = append(marks, mark)
	}
	report, err := seal.VerifyAudit(export, pin, marks...)
	if err != nil {
		return cmdline.Failedf("%v", err)
	}
	err = op.print(report, func() error {
		for _, problem := range report.Problems {
			if err := op.say("%s", problem); err != nil {
				return err
			}
		}
		if len(report.Problems) > 0 {
			return nil
		}
		if pin == "" {
			op.tell("The CA %s vouches for it: is that the one of your server?", report.CA)
		}
		op.tell("All %d entries are as they were written. To find out later whether the end was cut off, note the last one:", report.Entries)
		return op.say("%s", report.Head)
	})
	if err == nil && len(report.Problems) > 0 {
		err = cmdline.Failedf("the audit is not as it was written")
	}
	return err
}
