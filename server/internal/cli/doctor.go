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
		Usage: "have a node look at its way to the server, and show what it found",
		Description: "A node that does not answer cannot be asked: run `beckon-agent doctor` there, or see what it found\n" +
			"last, with --last.",
		ArgsUsage: "NODE",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "last", Usage: "ask nobody, and show what was found last"},
			&urfave.DurationFlag{Name: "stream-duration", Usage: "have it watch streams for `TIME`, at most 1m: what cuts them later is not seen", DefaultText: "20s"},
			&urfave.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "wait for the node at most `TIME`"},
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
			op.tell("this was found: %s", op.ago(&found.Value.TakenAt))
		}
		return cmdline.PrintFindings(op.out, found.Value)
	}); err != nil {
		return err
	}
	return cmdline.FindingsError(found.Value)
}

// examine has the node look, and waits for it.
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
	hint := fmt.Sprintf("`beckon node doctor %s --last` shows what it found before", node)
	if err := op.awaitCommands(ctx, p, one); err != nil {
		return cmdline.WithHint(err, hint)
	}
	return op.verdict(p, "the look at the way", hint, one)
}
