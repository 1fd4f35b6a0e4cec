package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func commandCommand() *urfave.Command {
	commands := list[api.ListCommandsRequest, api.CommandStatus]{
		usage: "List commands, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "state", Usage: "Filter by `STATE`, such as queued, acked or failed"},
		},
		endpoint: api.ListCommands,
		request: func(op *operator, at api.PageRequest) api.ListCommandsRequest {
			return api.ListCommandsRequest{PageRequest: at, Node: op.String("node"), App: op.String("app"), State: api.State(op.String("state"))}
		},
		head: commandHead,
		row:  commandRow,
		none: "no commands",
	}
	return &urfave.Command{
		Name:  "command",
		Usage: "Manage commands queued for nodes",
		Subcommands: []*urfave.Command{
			commands.command(),
			{Name: "show", Usage: "Show details of a command", ArgsUsage: "ID", Action: verb(showCommand)},
			{Name: "cancel", Usage: "Cancel a command that has not been acknowledged", ArgsUsage: "ID", Action: verb(cancelCommand)},
			{
				Name: "abandon", Usage: "Stop waiting for an acknowledged command, leaving its outcome unknown", ArgsUsage: "ID",
				Flags:  []urfave.Flag{&urfave.StringFlag{Name: "reason", Required: true, Usage: "`REASON` to record with the command"}},
				Action: verb(abandonCommand),
			},
			{
				Name:  "send",
				Usage: "Send a command to one or more nodes",
				Flags: append(batchFlags(),
					&urfave.StringFlag{Name: "node", Usage: "Send the command to `NODE`"},
					&urfave.StringFlag{Name: "kind", Required: true, Usage: "Command `KIND`: " + kinds()},
					&urfave.StringFlag{Name: "app", Usage: "Target `APP` of a restart, stop or remove command"},
					&urfave.StringFlag{Name: "payload", Usage: "Command payload as `JSON`, @FILE, or @- for stdin"},
					&urfave.StringFlag{Name: "expires", Usage: "Expire the command if it is not acknowledged within `DURATION`", DefaultText: "15m"},
					&urfave.DurationFlag{Name: "wait", Usage: "Wait up to `DURATION` for the result"},
				),
				Action: verb(sendCommand),
			},
		},
	}
}

func kinds() string {
	var names []string
	for _, k := range api.Kinds {
		names = append(names, k.Name())
	}
	return strings.Join(names, ", ")
}

func showCommand(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetCommand, api.CommandRequest{ID: id})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.fields(commandFields(op, res.Value)...) })
}

func cancelCommand(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.CancelCommand, api.CancelCommandRequest{WriteOptions: write(0), ID: id})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.sayState(res.Value) })
}

func abandonCommand(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.AbandonCommand, api.AbandonCommandRequest{WriteOptions: write(0), ID: id, Reason: op.String("reason")})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.sayState(res.Value) })
}

func (op *operator) sayState(c api.CommandStatus) error {
	return op.say("command %s (%s on %s) is %s", c.ID, c.Kind, nodeOf(c), commandState(c))
}

func sendCommand(ctx context.Context, op *operator) error {
	if op.IsSet("node") == op.IsSet("label") {
		return cmdline.Usagef("specify exactly one of --node and --label")
	}
	p, err := op.patienceOf("wait")
	if err != nil {
		return err
	}
	payload, err := op.payload(ctx)
	if err != nil {
		return err
	}
	if op.IsSet("label") {
		return sendBatch(ctx, op, payload, p)
	}
	expires, err := op.seconds("expires")
	if err != nil {
		return err
	}
	e := api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand)
	sent, err := call(ctx, op, e, api.SendCommandRequest{
		WriteOptions: write(p.first()), Node: op.String("node"), Kind: op.String("kind"), Payload: payload, ExpiresInS: expires,
	})
	if err != nil {
		return cutOff(ctx, err, "beckon command list --node "+op.String("node"))
	}
	one := []document[api.CommandStatus]{sent}
	hint := goesOn("beckon command show " + sent.Value.ID)
	if err := op.awaitCommands(ctx, p, one); err != nil {
		return cmdline.WithHint(err, hint)
	}
	if err := op.print(one[0], func() error { return op.fields(commandFields(op, one[0].Value)...) }); err != nil {
		return err
	}
	return op.verdict(p, "command "+sent.Value.ID, hint, one)
}

// payload returns the command payload from --payload, or builds one from --app.
func (op *operator) payload(ctx context.Context) (json.RawMessage, error) {
	if op.String("kind") == api.Diagnostics.Name() && !op.IsSet("payload") && !op.IsSet("app") {
		return json.RawMessage("{}"), nil
	}
	if op.IsSet("payload") == op.IsSet("app") {
		return nil, cmdline.Usagef("specify exactly one of --app and --payload")
	}
	if op.IsSet("app") {
		a, err := call(ctx, op, api.GetApp, api.AppRequest{App: op.String("app")})
		if err != nil {
			return nil, err
		}
		// Restart and remove payloads have the same fields as stop.
		return json.Marshal(api.StopPayload{AppID: a.Value.ID, App: a.Value.Name})
	}
	text := op.String("payload")
	if path, ok := strings.CutPrefix(text, "@"); ok {
		data, err := op.read(path)
		if err != nil {
			return nil, err
		}
		text = string(bytes.TrimSpace(data))
	}
	if !json.Valid([]byte(text)) {
		return nil, cmdline.Usagef("--payload is not valid JSON")
	}
	return json.RawMessage(text), nil
}

// readInput reads a file, or stdin if path is "-". It fails if the content
// would not fit in a request.
func (op *operator) read(path string) ([]byte, error) {
	from := op.App.Reader
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, cmdline.Usagef("%v", err)
		}
		defer f.Close()
		from = f
	}
	data, err := io.ReadAll(io.LimitReader(from, api.MaxBody+1))
	if err != nil {
		return nil, cmdline.Usagef("read %s: %v", path, err)
	}
	if len(data) > api.MaxBody {
		return nil, cmdline.Usagef("%s exceeds the request size limit of %s", path, size(api.MaxBody))
	}
	return data, nil
}

const commandHead = "COMMAND | NODE | KIND | STATE | CREATED | DETAIL"

func commandRow(op *operator, c api.CommandStatus) []string {
	return []string{c.ID, nodeOf(c), c.Kind, commandState(c), op.ago(&c.CreatedAt), brief(why(c), 80)}
}

func commandFields(op *operator, c api.CommandStatus) []field {
	all := []field{
		{"id", c.ID},
		{"kind", c.Kind},
		{"node", named(c.Node, c.NodeID)},
		{"state", commandState(c)},
		{"reason", c.Reason},
		{"waiting on", c.WaitingOn},
		{"requested by", c.RequestedBy},
		{"created", op.moment(&c.CreatedAt)},
		{"expires", op.moment(&c.ExpiresAt)},
		{"delivered", op.moment(c.DeliveredAt)},
		{"acked", op.moment(c.AckedAt)},
		{"finished", op.moment(c.EndedAt)},
		{"payload", string(c.Payload)},
	}
	for _, f := range []field{{"queue position", number(c.Position)}, {"batch", c.BatchID}, {"trace", c.TraceParent}} {
		if cell(f.value) != nothing {
			all = append(all, f)
		}
	}
	if c.Result != nil {
		all = append(all, field{"result", string(c.Result.Status)}, field{"output", string(c.Result.Output)}, field{"error", c.Result.Error})
	}
	return all
}

// commandState formats the state, noting if the command never ran or its
// outcome is unknown.
func commandState(c api.CommandStatus) string {
	switch {
	case c.State == api.Lost, c.State == api.Abandoned:
		return string(c.State) + ", outcome unknown"
	case c.NeverRan && c.State.Terminal():
		return string(c.State) + ", never ran"
	}
	return string(c.State)
}

// commandDetail returns the error or reason that explains the command's state,
// if any.
func why(c api.CommandStatus) string {
	if !c.State.Terminal() && c.WaitingOn != "" {
		return "waiting on " + c.WaitingOn
	}
	if c.Result != nil && c.Result.Error != "" {
		return c.Result.Error
	}
	if c.Reason == string(c.State) {
		return ""
	}
	return c.Reason
}

func nodeOf(c api.CommandStatus) string { return cmp.Or(c.Node, c.NodeID) }
