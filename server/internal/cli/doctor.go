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
		Usage: "Diagnose a node's connectivity to the server",
		Description: `The node must be online. Otherwise, run "beckon-agent doctor" on the node, or use
--last to see its latest report.`,
		ArgsUsage: "NODE",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "last", Usage: "Show the latest report without running new checks"},
			&urfave.DurationFlag{Name: "stream-duration", Usage: "`DURATION` to hold test streams open to detect proxy timeouts, up to 1m", DefaultText: "20s"},
			&urfave.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "Maximum `DURATION` to wait for the report"},
		},
		Action: verb(doctor),
	}
}

func doctor(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	if !op.Bool("last") {
		if err := examine(ctx, op, name); err != nil {
			return err
		}
	}
	found, err := call(ctx, op, api.GetDiagnosis, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	if err := op.print(found, func() error {
		if op.Bool("last") {
			op.tell("report created: %s", op.ago(&found.Value.TakenAt))
		}
		return cmdline.PrintFindings(op.out, found.Value)
	}); err != nil {
		return err
	}
	return cmdline.FindingsError(found.Value)
}

// runDiagnostics sends a diagnostics command to the node and waits for it.
func examine(ctx context.Context, op *operator, node string) error {
	hold := op.Duration("stream-duration")
	if hold < 0 || hold > time.Minute {
		return cmdline.Usagef("--stream-duration must be at most 1m")
	}
	p, err := op.patience()
	if err != nil {
		return err
	}
	payload, err := json.Marshal(api.DiagnosticsPayload{StreamDurationS: int(hold.Seconds())})
	if err != nil {
		return err
	}
	e := api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand)
	sent, err := call(ctx, op, e, api.SendCommandRequest{
		WriteOptions: write(p.first()), Node: node, Kind: api.Diagnostics.Name(), Payload: payload,
	})
	if err != nil {
		return err
	}
	one := []document[api.CommandStatus]{sent}
	hint := fmt.Sprintf("see the previous report with: beckon node doctor %s --last", node)
	if err := op.awaitCommands(ctx, p, one); err != nil {
		return cmdline.WithHint(err, hint)
	}
	return op.verdict(p, "diagnostics", hint, one)
}
