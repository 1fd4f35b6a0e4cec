package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func batchCommand() *urfave.Command {
	batches := list[api.ListBatchesRequest, api.Batch]{
		usage:    "List batches, newest first",
		endpoint: api.ListBatches,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListBatchesRequest {
			return api.ListBatchesRequest{PageRequest: pageReq}
		},
		header: "BATCH | KIND | NODES | STATE | CREATED | PROGRESS",
		row: func(inv *invocation, b api.Batch) []string {
			return []string{
				b.ID, b.Kind, fmt.Sprint(b.Nodes), string(b.State), inv.relativeTime(&b.CreatedAt), batchSummary(b),
			}
		},
		emptyMessage: "no batches",
	}
	return &urfave.Command{
		Name:        "batch",
		Usage:       "Manage batches of commands",
		Description: `A batch runs one command on many nodes. Create one with "beckon command send --label".`,
		Subcommands: []*urfave.Command{
			batches.command(),
			{
				Name:      "show",
				Usage:     "Show a batch's progress and failures",
				ArgsUsage: "ID",
				Action:    apiAction(showBatch),
			},
			{
				Name:      "resume",
				Usage:     "Resume a batch that paused after failures",
				ArgsUsage: "ID",
				Action:    apiAction(changeBatch(api.ResumeBatch)),
			},
			{
				Name:      "cancel",
				Usage:     "Cancel a batch; commands that nodes have already acknowledged keep running",
				ArgsUsage: "ID",
				Action:    apiAction(changeBatch(api.CancelBatch)),
			},
		},
	}
}

// batchFlags returns the "command send" flags that apply to batches.
func batchFlags() []urfave.Flag {
	return []urfave.Flag{
		labelFlag("Send a batch to active nodes that match every `KEY=VALUE` label"),
		&urfave.IntFlag{
			Name:        "max-parallel",
			Usage:       "Run on at most `N` nodes at a time",
			DefaultText: "no limit",
		},
		&urfave.IntFlag{
			Name:        "max-failures",
			Usage:       "Pause the batch after `N` failures",
			DefaultText: "no limit",
		},
		&urfave.BoolFlag{
			Name:  "late-joiners",
			Usage: "Also send the command to matching nodes that join while the batch is running",
		},
	}
}

func sendBatch(ctx context.Context, inv *invocation, payload json.RawMessage, limit waitLimit) error {
	labels, err := inv.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := inv.secondsFlag("expires")
	if err != nil {
		return err
	}
	e := api.Endpoint[api.CreateBatchRequest, api.Batch](api.CreateBatch)
	b, err := call(ctx, inv, e, api.CreateBatchRequest{
		WriteOptions: writeOptions(limit.initial()),
		Labels:       labels,
		Kind:         inv.String("kind"),
		Payload:      payload,
		ExpiresInS:   expires,
		MaxParallel:  inv.Int("max-parallel"),
		MaxFailures:  inv.Int("max-failures"),
		LateJoiners:  inv.Bool("late-joiners"),
	})
	if err != nil {
		return withInterruptHint(ctx, err, "beckon batch list")
	}
	statusCmd := "beckon batch show " + b.Value.ID
	if limit.timeout > 0 && !batchStopped(b.Value) {
		report := inv.batchProgress()
		report(b.Value)
		_, err = inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
			latest, err := call(ctx, inv, api.GetBatch, api.BatchRequest{ID: b.Value.ID})
			if err == nil {
				b = latest
				report(latest.Value)
			}
			return err == nil && batchStopped(latest.Value), err
		})
		if err != nil {
			return cmdline.WithHint(err, backgroundHint(statusCmd))
		}
	}
	if err := inv.print(b, func() error { return inv.printBatch(ctx, b.Value) }); err != nil {
		return err
	}
	switch b := b.Value; {
	case b.State == api.BatchPaused:
		return cmdline.WithHint(cmdline.Failedf("batch paused: %d of %s failed", b.Failures(), pluralize(b.Nodes, "node")),
			"resume it with: beckon batch resume "+b.ID)
	case b.Failures() > 0:
		return cmdline.Failedf("%s failed on %d of %s", b.Kind, b.Failures(), pluralize(b.Nodes, "node"))
	case limit.timeout > 0 && !b.State.Terminal():
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for the batch: %s",
			cmdline.TrimDuration(limit.timeout.String()), batchSummary(b)), backgroundHint(statusCmd))
	}
	return nil
}

// batchStopped reports whether the batch has finished or paused.
func batchStopped(b api.Batch) bool { return b.State != api.BatchRunning }

// batchProgress returns a function that reports progress, as a progress bar on
// a terminal or otherwise as one line per change.
func (inv *invocation) batchProgress() func(api.Batch) {
	if cmdline.IsTerminal(inv.info) {
		return func(b api.Batch) {
			end := ""
			if batchStopped(b) {
				end = "\n"
			}
			fmt.Fprintf(inv.info, "\r%s %s\x1b[K%s", progressBar(b, 30), batchSummary(b), end)
		}
	}
	return func(b api.Batch) { inv.progress(b.ID, batchSummary(b), batchSummary(b)) }
}

// progressBar renders the fraction of finished commands, such as [####----].
func progressBar(b api.Batch, width int) string {
	finished := 0
	for state, n := range b.Commands {
		if state.Terminal() {
			finished += n
		}
	}
	filled := width * finished / max(b.Nodes, 1)
	return "[" + strings.Repeat("#", filled) + strings.Repeat("-", width-filled) + "]"
}

// batchSummary counts a batch's nodes by command state.
func batchSummary(b api.Batch) string {
	var parts []string
	for _, state := range api.States {
		if n := b.Commands[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	if b.Waiting > 0 {
		parts = append(parts, fmt.Sprintf("%d waiting", b.Waiting))
	}
	return fmt.Sprintf("%s of %d", strings.Join(parts, ", "), b.Nodes)
}

func showBatch(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	b, err := call(ctx, inv, api.GetBatch, api.BatchRequest{ID: id})
	if err != nil {
		return err
	}
	return inv.print(b, func() error { return inv.printBatch(ctx, b.Value) })
}

func changeBatch(e api.Endpoint[api.ChangeBatchRequest, api.Batch]) func(context.Context, *invocation) error {
	return func(ctx context.Context, inv *invocation) error {
		id, err := inv.nameArg()
		if err != nil {
			return err
		}
		b, err := call(ctx, inv, e, api.ChangeBatchRequest{WriteOptions: writeOptions(0), ID: id})
		if err != nil {
			return err
		}
		return inv.print(b, func() error {
			return inv.printf("batch %s is %s: %s", id, b.Value.State, batchSummary(b.Value))
		})
	}
}

// formatBatchLimit formats a limit such as "2 nodes". It returns unlimited if n
// is 0.
func formatBatchLimit(n int, unit, unlimited string) string {
	if n == 0 {
		return unlimited
	}
	return pluralize(n, unit)
}

// printBatch prints a batch and its failed commands.
func (inv *invocation) printBatch(ctx context.Context, b api.Batch) error {
	err := inv.printFields(
		field{"id", b.ID},
		field{"kind", b.Kind},
		field{"labels", formatPairs(b.Labels, ", ")},
		field{"state", string(b.State)},
		field{"nodes", batchSummary(b)},
		field{"max parallel", formatBatchLimit(b.MaxParallel, "node", "all")},
		field{"pauses after", formatBatchLimit(b.MaxFailures, "failure", "never")},
		field{"created", inv.timestamp(&b.CreatedAt)},
		field{"finished", inv.timestamp(b.EndedAt)},
		field{"payload", string(b.Payload)},
	)
	if err != nil || b.Failures() == 0 {
		return err
	}
	request := func(pageReq api.PageRequest) api.ListCommandsRequest {
		return api.ListCommandsRequest{PageRequest: pageReq, Batch: b.ID}
	}
	page, err := collect(ctx, inv, api.ListCommands, request, "", 1000)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, c := range page.Items {
		if c.Value.State.Failure() {
			rows = append(rows, commandRow(inv, c.Value))
		}
	}
	slices.SortFunc(rows, func(a, b []string) int { return cmp.Compare(a[1], b[1]) })
	if len(rows) == 0 {
		return nil
	}
	if err := inv.printf(""); err != nil {
		return err
	}
	return inv.printTable(commandHeader, rows)
}
