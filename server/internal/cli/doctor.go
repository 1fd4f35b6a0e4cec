package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func doctorCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "doctor",
		Usage: "Diagnose a node's connectivity to the server and to its mesh peers",
		Description: `The node must be online. Otherwise, run "beckon-agent doctor" on the node, or use
--last to see its latest report.`,
		ArgsUsage: "NODE",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "last", Usage: "Show the latest report without running new checks"},
			&urfave.DurationFlag{
				Name: "stream-duration",
				Usage: "Keep test connections open for `DURATION` (at most 1m) to detect " +
					"proxies that close long-lived connections",
				DefaultText: "20s",
			},
			&urfave.DurationFlag{
				Name:  "timeout",
				Value: 2 * time.Minute,
				Usage: "Wait up to `DURATION` for the report",
			},
		},
		Action: apiAction(doctor),
	}
}

func doctor(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	if !inv.Bool("last") {
		if err := runDiagnostics(ctx, inv, name); err != nil {
			return err
		}
	}
	report, err := call(ctx, inv, api.GetDiagnosis, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	var output any = report
	if inv.Bool("last") {
		inv.infof("report created: %s", inv.relativeTime(&report.Value.TakenAt))
	} else if mesh := inv.checkMesh(ctx, name); len(mesh) > 0 {
		report.Value.Findings = append(report.Value.Findings, mesh...)
		output = report.Value
	}
	if err := inv.print(output, func() error { return cmdline.PrintFindings(inv.out, report.Value) }); err != nil {
		return err
	}
	return cmdline.FindingsError(report.Value)
}

// runDiagnostics sends a diagnostics command to the node and waits for it.
func runDiagnostics(ctx context.Context, inv *invocation, node string) error {
	duration := inv.Duration("stream-duration")
	if duration < 0 || duration > time.Minute {
		return cmdline.Usagef("--stream-duration must be at most 1m")
	}
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	hint := fmt.Sprintf("see the previous report with: beckon node doctor %s --last", node)
	current, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: node})
	if err != nil {
		return err
	}
	if current.Value.Presence == api.Offline {
		return cmdline.WithHint(cmdline.Failedf("node %s is offline", node),
			"run `beckon-agent doctor` on the node, or "+hint)
	}
	payload, err := json.Marshal(api.DiagnosticsPayload{StreamDurationS: int(duration.Seconds())})
	if err != nil {
		return err
	}
	e := api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand)
	sent, err := call(ctx, inv, e, api.SendCommandRequest{
		WriteOptions: writeOptions(limit.firstRequestWait()),
		Node:         node,
		Kind:         api.Diagnostics.Name(),
		Payload:      payload,
	})
	if err != nil {
		return err
	}
	commands := []withRawJSON[api.CommandStatus]{sent}
	if err := inv.awaitCommands(ctx, limit, commands); err != nil {
		return cmdline.WithHint(err, hint)
	}
	// A result that was truncated has no output. The server then still stores an earlier
	// report, which the caller must not show as the new one.
	if r := commands[0].Value.Result; r != nil && r.Status == api.OutcomeSucceeded && len(r.Output) == 0 {
		return cmdline.WithHint(fmt.Errorf("node %s returned no report %s", node, r.Error), hint)
	}
	return inv.commandsError(limit, "diagnostics", hint, commands)
}
