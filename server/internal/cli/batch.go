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
		request: func(_ *operator, at api.PageRequest) api.ListBatchesRequest {
			return api.ListBatchesRequest{PageRequest: at}
		},
		head: "BATCH | KIND | NODES | STATE | CREATED | PROGRESS",
		row: func(op *operator, b api.Batch) []string {
			return []string{b.ID, b.Kind, fmt.Sprint(b.Nodes), string(b.State), op.ago(&b.CreatedAt), standings(b)}
		},
		none: "no batches",
	}
	return &urfave.Command{
		Name:        "batch",
		Usage:       "Manage batches of commands",
		Description: `A batch runs one command on many nodes. Create one with "beckon command send --label".`,
		Subcommands: []*urfave.Command{
			batches.command(),
			{Name: "show", Usage: "Show a batch's progress and failures", ArgsUsage: "ID", Action: verb(showBatch)},
			{Name: "resume", Usage: "Resume a batch that paused after failures", ArgsUsage: "ID", Action: verb(changeBatch(api.ResumeBatch))},
			{Name: "cancel", Usage: "Cancel a batch; acknowledged commands keep running", ArgsUsage: "ID", Action: verb(changeBatch(api.CancelBatch))},
		},
	}
}

// batchFlags returns the "command send" flags that apply to batches.
func batchFlags() []urfave.Flag {
	return []urfave.Flag{
		labelFlag("Send a batch to active nodes that match every `KEY=VALUE` label", "selector"),
		&urfave.IntFlag{Name: "max-parallel", Usage: "Run on at most `N` nodes at a time", DefaultText: "all"},
		&urfave.IntFlag{Name: "max-failures", Usage: "Pause the batch after `N` failures", DefaultText: "never"},
		&urfave.BoolFlag{Name: "late-joiners", Usage: "Include nodes that join while the batch is running"},
	}
}

func sendBatch(ctx context.Context, op *operator, payload json.RawMessage, p patience) error {
	labels, err := op.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := op.seconds("expires")
	if err != nil {
		return err
	}
	e := api.Endpoint[api.CreateBatchRequest, api.Batch](api.CreateBatch)
	b, err := call(ctx, op, e, api.CreateBatchRequest{
		WriteOptions: write(p.first()), Labels: labels, Kind: op.String("kind"), Payload: payload, ExpiresInS: expires,
		MaxParallel: op.Int("max-parallel"), MaxFailures: op.Int("max-failures"), LateJoiners: op.Bool("late-joiners"),
	})
	if err != nil {
		return cutOff(ctx, err, "beckon batch list")
	}
	see := "beckon batch show " + b.Value.ID
	if p.timeout > 0 && !rests(b.Value) {
		bar := op.bar()
		bar(b.Value)
		_, err = op.await(ctx, p, func(ctx context.Context) (bool, error) {
			now, err := call(ctx, op, api.GetBatch, api.BatchRequest{ID: b.Value.ID})
			if err == nil {
				b = now
				bar(now.Value)
			}
			return err == nil && rests(now.Value), err
		})
		if err != nil {
			return cmdline.WithHint(err, goesOn(see))
		}
	}
	if err := op.print(b, func() error { return op.batch(ctx, b.Value) }); err != nil {
		return err
	}
	switch b := b.Value; {
	case b.State == api.BatchPaused:
		return cmdline.WithHint(cmdline.Failedf("batch paused: %d of %d nodes failed", b.Failures(), b.Nodes), "resume it with: beckon batch resume "+b.ID)
	case b.Failures() > 0:
		return cmdline.Failedf("%s failed on %d of %d nodes", b.Kind, b.Failures(), b.Nodes)
	case p.timeout > 0 && !b.State.Terminal():
		return cmdline.WithHint(cmdline.TimedOutf("timed out after %s waiting for the batch: %s", cmdline.TrimDuration(p.timeout.String()), standings(b)), goesOn(see))
	}
	return nil
}

// batchStopped reports whether the batch has finished or paused.
func rests(b api.Batch) bool { return b.State != api.BatchRunning }

// batchProgress returns a function that reports progress, as a progress bar on
// a terminal or otherwise as one line per change.
func (op *operator) bar() func(api.Batch) {
	if cmdline.IsTerminal(op.note) {
		return func(b api.Batch) {
			end := ""
			if rests(b) {
				end = "\n"
			}
			fmt.Fprintf(op.note, "\r%s %s\x1b[K%s", gauge(b, 30), standings(b), end)
		}
	}
	return func(b api.Batch) { op.progress(b.ID, standings(b), standings(b)) }
}

// progressBar renders the fraction of finished commands, such as [####----].
func gauge(b api.Batch, width int) string {
	over := 0
	for state, n := range b.Commands {
		if state.Terminal() {
			over += n
		}
	}
	full := width * over / max(b.Nodes, 1)
	return "[" + strings.Repeat("#", full) + strings.Repeat("-", width-full) + "]"
}

// batchSummary counts a batch's nodes by command state.
func standings(b api.Batch) string {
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

func showBatch(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	b, err := call(ctx, op, api.GetBatch, api.BatchRequest{ID: id})
	if err != nil {
		return err
	}
	return op.print(b, func() error { return op.batch(ctx, b.Value) })
}

func changeBatch(e api.Endpoint[api.ChangeBatchRequest, api.Batch]) func(context.Context, *operator) error {
	return func(ctx context.Context, op *operator) error {
		id, err := op.subject()
		if err != nil {
			return err
		}
		b, err := call(ctx, op, e, api.ChangeBatchRequest{WriteOptions: write(0), ID: id})
		if err != nil {
			return err
		}
		return op.print(b, func() error { return op.say("batch %s is %s: %s", id, b.Value.State, standings(b.Value)) })
	}
}

// formatBatchLimit formats a limit such as "2 nodes". It returns unlimited if n
// is 0.
func bound(n int, what, without string) string {
	if n == 0 {
		return without
	}
	return several(n, what)
}

// printBatch prints a batch and its failed commands.
func (op *operator) batch(ctx context.Context, b api.Batch) error {
	err := op.fields(
		field{"id", b.ID}, field{"kind", b.Kind}, field{"labels", pairs(b.Labels, ", ")}, field{"state", string(b.State)},
		field{"nodes", standings(b)}, field{"max parallel", bound(b.MaxParallel, "node", "all")}, field{"pauses after", bound(b.MaxFailures, "failure", "never")},
		field{"created", op.moment(&b.CreatedAt)}, field{"finished", op.moment(b.EndedAt)}, field{"payload", string(b.Payload)},
	)
	if err != nil || b.Failures() == 0 {
		return err
	}
	request := func(at api.PageRequest) api.ListCommandsRequest {
		return api.ListCommandsRequest{PageRequest: at, Batch: b.ID}
	}
	page, err := collect(ctx, op, api.ListCommands, request, "", 1000)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, c := range page.Items {
		if c.Value.State.Failure() {
			rows = append(rows, commandRow(op, c.Value))
		}
	}
	slices.SortFunc(rows, func(a, b []string) int { return cmp.Compare(a[1], b[1]) })
	if len(rows) == 0 {
		return nil
	}
	if err := op.say(""); err != nil {
		return err
	}
	return op.table(commandHead, rows)
}
