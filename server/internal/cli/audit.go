package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	urfave "github.com/urfave/cli/v2"
)

func listAuditCommand() *urfave.Command {
	entries := list[api.ListAuditRequest, api.AuditEntry]{
		usage: "List recent audit entries in chronological order",
		flags: []urfave.Flag{
			&urfave.StringFlag{
				Name:  "actor",
				Usage: "Filter by `ACTOR` (an operator token name or a node ID)",
			},
			&urfave.BoolFlag{Name: "denied", Usage: "Show only denied requests"},
			&urfave.StringFlag{
				Name:  "since",
				Usage: "Show entries from the last `DURATION`, such as 7d or 1h",
			},
		},
		endpoint: api.ListAudit,
		header:   "SEQ | TIME | ACTOR | ADDRESS | OPERATION | TARGET | OUTCOME | SUMMARY",
		row: func(inv *invocation, e api.AuditEntry) []string {
			return []string{
				strconv.FormatInt(e.Seq, 10), inv.relativeTime(&e.At), cmp.Or(e.Actor, e.ActorID),
				e.Address, e.Operation, e.Target, e.Outcome, truncate(e.Summary, 100),
			}
		},
		emptyMessage: "no audit entries",
	}
	c := entries.command()
	c.Description = "With --after, list the entries that follow the cursor instead of the latest ones."
	c.Action = apiAction(func(ctx context.Context, inv *invocation) error {
		since, err := inv.durationFlag("since")
		if err != nil {
			return err
		}
		var cutoff time.Time
		if since > 0 {
			// Entries have server timestamps, so read the server's clock first.
			if _, err := call(ctx, inv, api.GetStatus, api.StatusRequest{}); err != nil {
				return err
			}
			cutoff = inv.clock.now().Add(-since)
		}
		entries.request = func(inv *invocation, pageReq api.PageRequest) api.ListAuditRequest {
			return api.ListAuditRequest{
				PageRequest: pageReq,
				Actor:       inv.String("actor"),
				Denied:      inv.Bool("denied"),
				Since:       cutoff,
				NewestFirst: !inv.IsSet("after"),
			}
		}
		if inv.IsSet("after") {
			return entries.run(ctx, inv)
		}
		return entries.runLatest(ctx, inv)
	})
	return c
}

func auditCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "audit",
		Usage: "Inspect and verify the audit log",
		Subcommands: []*urfave.Command{
			listAuditCommand(),
			{
				Name:  "export",
				Usage: "Export the audit log as newline-delimited JSON",
				Description: `The first line is a header with the public keys needed to verify the entries that
follow. To check an export for tampering offline, run "beckon audit verify FILE".`,
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					export, err := inv.exportAudit(ctx)
					if err != nil {
						return err
					}
					defer export.Close()
					if err := inv.copyJSONLines(export); err != nil {
						return cmdline.Unreachable(err)
					}
					return nil
				}),
			},
			{
				Name:      "verify",
				Usage:     "Check the audit log for tampering",
				ArgsUsage: "[FILE]",
				Description: `Detect modified, deleted, inserted or reordered entries in the server's audit log,
or offline in an exported FILE. On success, print a checkpoint: the sequence number
and hash of the last entry. Pass it to a later run with --checkpoint to also detect
entries removed from the end of the log.`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name:    "ca-sha256",
						EnvVars: []string{apiclient.PinEnv},
						Usage: "Fail unless the log's signing keys are certified by the fleet CA " +
							"with this SHA-256 `FINGERPRINT`",
					},
					&urfave.StringSliceFlag{
						Name:  "checkpoint",
						Usage: "Require the log to contain the checkpoint `SEQ:HASH`",
					},
				},
				Action: verifyAudit,
			},
		},
	}
}

// exportAudit streams the entire audit log. The caller closes the reader.
func (inv *invocation) exportAudit(ctx context.Context) (io.ReadCloser, error) {
	e := api.RawEndpoint{Method: api.ListAudit.Method, Path: api.ListAudit.Path}
	body, err := client.Stream(ctx, inv.client, e, struct{}{}, "application/x-ndjson")
	if _, isAPIError := errors.AsType[*api.Error](err); err != nil && !isAPIError && ctx.Err() == nil {
		err = cmdline.Unreachable(err)
	}
	return body, err
}

// copyJSONLines copies r to stdout. It escapes unprintable characters if stdout is
// a terminal, and otherwise copies the exact bytes.
func (inv *invocation) copyJSONLines(r io.Reader) error {
	if !cmdline.IsTerminal(inv.out) {
		_, err := io.Copy(inv.out, r)
		return err
	}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, api.MaxBody)
	for lines.Scan() {
		if err := inv.printf("%s", cmdline.PrintableJSON(lines.Text())); err != nil {
			return err
		}
	}
	return lines.Err()
}

func verifyAudit(c *urfave.Context) error {
	file := c.Args().First()
	if file == "" {
		return apiAction(func(ctx context.Context, inv *invocation) error {
			export, err := inv.exportAudit(ctx)
			if err != nil {
				return err
			}
			defer export.Close()
			return inv.verifyExport(export)
		})(c)
	}
	export, err := os.Open(file)
	if err != nil {
		return cmdline.Usagef("%v", err)
	}
	defer export.Close()
	return newLocalInvocation(c).verifyExport(export)
}

func (inv *invocation) verifyExport(export io.Reader) error {
	var pin seal.Pin
	var err error
	if text := cmp.Or(inv.String("ca-sha256"), inv.target.CASHA256); text != "" {
		if pin, err = seal.ParsePin(text); err != nil {
			return cmdline.Usagef("--ca-sha256: %s", api.AsError(err).Detail)
		}
	}
	var checkpoints []api.AuditCheckpoint
	for _, text := range inv.StringSlice("checkpoint") {
		checkpoint, err := api.ParseAuditCheckpoint(text)
		if err != nil {
			return cmdline.Usagef("--checkpoint: %s", api.AsError(err).Detail)
		}
		checkpoints = append(checkpoints, checkpoint)
	}
	report, err := seal.VerifyAudit(export, pin, checkpoints...)
	if err != nil {
		return cmdline.Failedf("%v", err)
	}
	err = inv.print(report, func() error {
		for _, problem := range report.Problems {
			if err := inv.printf("%s", problem); err != nil {
				return err
			}
		}
		if len(report.Problems) > 0 {
			return nil
		}
		if pin == "" {
			inv.infof("The log's signing keys are certified by CA %s. Confirm that this is your fleet CA.",
				report.CA)
		}
		inv.infof("Entries verified: %d. Save this checkpoint to detect truncation later:", report.Entries)
		return inv.printf("%s", report.Head)
	})
	if err == nil && len(report.Problems) > 0 {
		err = cmdline.Failedf("audit log verification failed")
	}
	return err
}
