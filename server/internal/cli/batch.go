package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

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
				b.ID, b.Kind, fmt.Sprint(b.Nodes), batchState(b), inv.relativeTime(&b.CreatedAt), batchSummary(b),
			}
		},
		emptyMessage: "no batches",
	}
	return &urfave.Command{
		Name:        "batch",
		Usage:       "Manage commands sent to many nodes at once",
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
			Name: "late-joiners",
			Usage: "Also send the command to nodes that start to match --label while the batch " +
				"is running, such as newly approved or relabeled nodes",
		},
	}
}

func sendBatch(ctx context.Context, inv *invocation, payload json.RawMessage, limit waitLimit) error {
	labels, err := inv.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := inv.expiresFlag(api.MaxCommandTTL)
	if err != nil {
		return err
	}
	return inv.runBatch(ctx, limit, api.CreateBatchRequest{
		Labels:      labels,
		Kind:        inv.String("kind"),
		Payload:     payload,
		ExpiresInS:  expires,
		MaxParallel: inv.Int("max-parallel"),
		MaxFailures: inv.Int("max-failures"),
		LateJoiners: inv.Bool("late-joiners"),
	})
}

// runBatch creates a batch, waits for it and prints the result.
func (inv *invocation) runBatch(ctx context.Context, limit waitLimit, req api.CreateBatchRequest) error {
	req.WriteOptions = writeOptions(limit.firstRequestWait())
	b, err := call(ctx, inv, api.Endpoint[api.CreateBatchRequest, api.Batch](api.CreateBatch), req)
	if err != nil {
		return withInterruptHint(ctx, err, "beckon batch list")
	}
	if err := inv.awaitBatch(ctx, limit, &b, inv.reportBatch); err != nil {
		return err
	}
	if err := inv.print(b, func() error { return inv.printBatch(ctx, b.Value) }); err != nil {
		return err
	}
	return batchError(b.Value, b.Value.Kind, limit)
}

// awaitBatch refreshes b and passes it to report until the batch finishes or
// pauses, or the wait times out.
func (inv *invocation) awaitBatch(
	ctx context.Context, limit waitLimit, b *withRawJSON[api.Batch], report func(api.Batch),
) error {
	if limit.timeout == 0 || batchStopped(b.Value) {
		return nil
	}
	report(b.Value)
	_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		latest, err := call(ctx, inv, api.GetBatch, api.BatchRequest{ID: b.Value.ID, Wait: longPollWait(time.Now())})
		if err == nil {
			*b = latest
			report(latest.Value)
		}
		return batchStopped(b.Value), err
	})
	return cmdline.WithHint(err, backgroundHint("beckon batch show "+b.Value.ID))
}

// batchError returns an error if the batch did not succeed on every node or the
// wait timed out.
func batchError(b api.Batch, operation string, limit waitLimit) error {
	nodes, resume := pluralize(b.Nodes, "node"), "resume it with: beckon batch resume "+b.ID
	switch {
	case b.PausedByRestore:
		return cmdline.WithHint(cmdline.Failedf("batch paused after a restore: %s", batchSummary(b)), resume)
	case b.State == api.BatchPaused:
		return cmdline.WithHint(cmdline.Failedf("batch paused: %d of %s failed", b.Failures(), nodes), resume)
	case b.Failures() > 0:
		return cmdline.Failedf("%s failed on %d of %s", operation, b.Failures(), nodes)
	case !b.State.Terminal():
		return limit.timeoutError("the batch: "+batchSummary(b), "beckon batch show "+b.ID)
	case b.Commands[api.Succeeded] < b.Nodes:
		return cmdline.Failedf("%s did not run on every node: %s", operation, batchSummary(b))
	}
	return nil
}

// unsuccessfulCommands returns a sample of the batch's commands that have not
// succeeded. Finished commands are listed before unfinished ones.
func (inv *invocation) unsuccessfulCommands(
	ctx context.Context, b api.Batch,
) ([]withRawJSON[api.CommandStatus], error) {
	commands := []withRawJSON[api.CommandStatus]{}
	for _, state := range slices.Backward(api.States) {
		if state == api.Succeeded || b.Commands[state] == 0 {
			continue
		}
		request := func(pageReq api.PageRequest) api.ListCommandsRequest {
			return api.ListCommandsRequest{PageRequest: pageReq, Batch: b.ID, State: state}
		}
		page, err := collect(ctx, inv, api.ListCommands, request, "", maxResultItems-len(commands))
		if err != nil {
			return nil, err
		}
		commands = append(commands, page.Items...)
	}
	return commands, nil
}

// batchStopped reports whether the batch has finished or paused.
func batchStopped(b api.Batch) bool { return b.State != api.BatchRunning || b.PausedByRestore }

// batchState returns the batch's state, or "paused after a restore".
func batchState(b api.Batch) string {
	if b.PausedByRestore {
		return "paused after a restore"
	}
	return string(b.State)
}

// reportBatch reports progress, as a progress bar on a terminal or otherwise as
// one line per change.
func (inv *invocation) reportBatch(b api.Batch) {
	if inv.bar == nil || batchStopped(b) {
		inv.bar.Clear()
		inv.reportIfChanged(b.ID, batchSummary(b), batchSummary(b))
		return
	}
	finished := 0
	for state, n := range b.Commands {
		if state.Terminal() {
			finished += n
		}
	}
	inv.bar.Set(int64(finished), int64(b.Nodes), batchSummary(b))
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

// formatBatchLimit formats a limit such as "2 nodes". It returns noLimitText if n
// is 0.
func formatBatchLimit(n int, unit, noLimitText string) string {
	if n == 0 {
		return noLimitText
	}
	return pluralize(n, unit)
}

// printBatch prints a batch and its failed commands.
func (inv *invocation) printBatch(ctx context.Context, b api.Batch) error {
	target := field{"labels", formatPairs(b.Labels, ", ")}
	if b.App != "" {
		target = field{"app", b.App}
	}
	err := inv.printFields(
		field{"id", b.ID},
		field{"kind", b.Kind},
		target,
		field{"state", batchState(b)},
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
	commands, err := inv.unsuccessfulCommands(ctx, b)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, c := range commands {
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
	if more := b.Failures() - len(rows); more > 0 {
		defer inv.infof("and %d more; see: beckon command list --batch %s", more, b.ID)
	}
	return inv.printTable(commandHeader, rows)
}
