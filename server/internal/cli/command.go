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
	return &urfave.Command{
		Name:  "command",
		Usage: "Manage commands queued for nodes",
		Description: `A command is an instruction for one node, such as to deploy or restart an app. The
node acknowledges a command before running it. Until then, the command can expire or
be canceled.`,
		Subcommands: []*urfave.Command{
			listSubcommand(),
			{
				Name:      "show",
				Usage:     "Show details of a command",
				ArgsUsage: "ID",
				Action:    apiAction(showCommand),
			},
			{
				Name:      "cancel",
				Usage:     "Cancel a command that has not been acknowledged",
				ArgsUsage: "ID",
				Action:    apiAction(cancelCommand),
			},
			{
				Name:      "abandon",
				Usage:     "Stop waiting for the result of an acknowledged command; it may still run",
				ArgsUsage: "ID",
				Flags: []urfave.Flag{&urfave.StringFlag{
					Name:     "reason",
					Required: true,
					Usage:    "`REASON` to record with the command",
				}},
				Action: apiAction(abandonCommand),
			},
			sendSubcommand(),
		},
	}
}

// listSubcommand returns "beckon command list".
func listSubcommand() *urfave.Command {
	return list[api.ListCommandsRequest, api.CommandStatus]{
		usage: "List commands, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "batch", Usage: "Filter by batch `ID`"},
			&urfave.StringFlag{
				Name:  "state",
				Usage: "Filter by `STATE`, such as queued, acked or failed",
			},
		},
		endpoint: api.ListCommands,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListCommandsRequest {
			return api.ListCommandsRequest{
				PageRequest: pageReq,
				Batch:       inv.String("batch"),
				Node:        inv.String("node"),
				App:         inv.String("app"),
				State:       api.State(inv.String("state")),
			}
		},
		header:       commandHeader,
		row:          commandRow,
		emptyMessage: "no commands",
	}.command()
}

// sendSubcommand returns "beckon command send".
func sendSubcommand() *urfave.Command {
	return &urfave.Command{
		Name:  "send",
		Usage: "Send a command to one or more nodes",
		Flags: append(batchFlags(),
			&urfave.StringFlag{Name: "node", Usage: "Send the command to `NODE`"},
			&urfave.StringFlag{
				Name:     "kind",
				Required: true,
				Usage:    "Command `KIND`: " + kindNames(),
			},
			&urfave.StringFlag{
				Name:  "app",
				Usage: "Apply a start, stop, restart or remove command to `APP`",
			},
			&urfave.StringFlag{
				Name:  "payload",
				Usage: "Command payload as `JSON`, @FILE, or @- for stdin",
			},
			&urfave.StringFlag{
				Name:        "expires",
				Usage:       "Expire the command if it is not acknowledged within `DURATION`",
				DefaultText: "15m",
			},
			&urfave.DurationFlag{Name: "wait", Usage: "Wait up to `DURATION` for the result"},
		),
		Action: apiAction(sendCommand),
	}
}

func kindNames() string {
	var names []string
	for _, k := range api.Kinds {
		names = append(names, k.Name())
	}
	return strings.Join(names, ", ")
}

func showCommand(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetCommand, api.CommandRequest{ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printFields(commandFields(inv, res.Value)...) })
}

func cancelCommand(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.CancelCommand, api.CancelCommandRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printCommandState(res.Value) })
}

func abandonCommand(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.AbandonCommand, api.AbandonCommandRequest{
		WriteOptions: writeOptions(0), ID: id, Reason: inv.String("reason"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printCommandState(res.Value) })
}

func (inv *invocation) printCommandState(c api.CommandStatus) error {
	verb := "is"
	if c.State == api.Succeeded || c.State == api.Failed {
		verb = "has"
	}
	return inv.printf("command %s (%s on %s) %s %s", c.ID, c.Kind, commandNode(c), verb, commandState(c))
}

func sendCommand(ctx context.Context, inv *invocation) error {
	if inv.IsSet("node") == inv.IsSet("label") {
		return cmdline.Usagef("specify exactly one of --node and --label")
	}
	for _, f := range batchFlags() {
		if name := f.Names()[0]; inv.IsSet("node") && inv.IsSet(name) {
			return cmdline.Usagef("--%s applies only to batches; use --label instead of --node", name)
		}
	}
	limit, err := inv.optionalWaitLimit("wait")
	if err != nil {
		return err
	}
	payload, err := inv.payload(ctx)
	if err != nil {
		return err
	}
	if inv.IsSet("label") {
		return sendBatch(ctx, inv, payload, limit)
	}
	expires, err := inv.expiresFlag(api.MaxCommandTTL)
	if err != nil {
		return err
	}
	req := api.SendCommandRequest{
		Node: inv.String("node"), Kind: inv.String("kind"), Payload: payload, ExpiresInS: expires,
	}
	return inv.runCommand(ctx, limit, req, func(c api.CommandStatus) error {
		return inv.printFields(commandFields(inv, c)...)
	})
}

// runCommand sends a command, waits for it and prints the result.
func (inv *invocation) runCommand(
	ctx context.Context, limit waitLimit, req api.SendCommandRequest, printText func(api.CommandStatus) error,
) error {
	req.WriteOptions = writeOptions(limit.firstRequestWait())
	sent, err := call(ctx, inv, api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand), req)
	if err != nil {
		return withInterruptHint(ctx, err, "beckon command list --node "+req.Node)
	}
	commands := []withRawJSON[api.CommandStatus]{sent}
	hint := backgroundHint("beckon command show " + sent.Value.ID)
	if err := inv.awaitCommands(ctx, limit, commands); err != nil {
		return cmdline.WithHint(err, hint)
	}
	err = inv.print(commands[0], func() error { return printText(commands[0].Value) })
	if err != nil {
		return err
	}
	return inv.commandsError(limit, "command "+sent.Value.ID, hint, commands)
}

// payload returns the command payload from --payload, or builds one from --app.
func (inv *invocation) payload(ctx context.Context) (json.RawMessage, error) {
	kind := inv.String("kind")
	if _, err := api.LookupKind(kind); err != nil {
		return nil, cmdline.Usagef("unknown command kind %q (available: %s)", kind, kindNames())
	}
	if (kind == api.Diagnostics.Name() || kind == api.SyncRoutes.Name()) && !inv.IsSet("payload") && !inv.IsSet("app") {
		return json.RawMessage("{}"), nil
	}
	if inv.IsSet("payload") == inv.IsSet("app") {
		return nil, cmdline.Usagef("specify exactly one of --app and --payload")
	}
	if inv.IsSet("app") {
		a, err := call(ctx, inv, api.GetApp, api.AppRequest{App: inv.String("app")})
		if err != nil {
			return nil, err
		}
		// ServicesPayload is the payload of start, stop and restart. It also works for
		// remove, whose payload identifies the app with the same fields.
		return json.Marshal(api.ServicesPayload{AppID: a.Value.ID, App: a.Value.Name})
	}
	text := inv.String("payload")
	if path, ok := strings.CutPrefix(text, "@"); ok {
		data, err := inv.readInput(path)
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
func (inv *invocation) readInput(path string) ([]byte, error) {
	r := inv.App.Reader
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, cmdline.Usagef("%v", err)
		}
		defer f.Close()
		r = f
	}
	data, err := io.ReadAll(io.LimitReader(r, api.MaxBody+1))
	if err != nil {
		return nil, cmdline.Usagef("read %s: %v", path, err)
	}
	if len(data) > api.MaxBody {
		return nil, cmdline.Usagef("%s exceeds the request size limit of %s", path, formatSize(api.MaxBody))
	}
	return data, nil
}

const commandHeader = "COMMAND | NODE | KIND | STATE | CREATED | DETAIL"

func commandRow(inv *invocation, c api.CommandStatus) []string {
	return []string{
		c.ID, commandNode(c), c.Kind, commandState(c), inv.relativeTime(&c.CreatedAt), truncate(commandDetail(c), 80),
	}
}

func commandFields(inv *invocation, c api.CommandStatus) []field {
	fields := []field{
		{"id", c.ID},
		{"kind", c.Kind},
		{"node", nameWithID(c.Node, c.NodeID)},
		{"state", commandState(c)},
		{"reason", c.Reason},
		{"waiting on", c.WaitingOn},
		{"requested by", c.RequestedBy},
		{"created", inv.timestamp(&c.CreatedAt)},
		{"expires", inv.timestamp(&c.ExpiresAt)},
		{"delivered", inv.timestamp(c.DeliveredAt)},
		{"acked", inv.timestamp(c.AckedAt)},
		{"finished", inv.timestamp(c.EndedAt)},
		{"payload", string(c.Payload)},
	}
	for _, f := range []field{
		{"queue position", formatNonzero(c.Position)}, {"batch", c.BatchID}, {"trace", c.TraceParent},
	} {
		if cell(f.value) != placeholder {
			fields = append(fields, f)
		}
	}
	if c.Result != nil {
		fields = append(fields, field{"result", string(c.Result.Status)},
			field{"output", string(c.Result.Output)}, field{"error", c.Result.Error})
	}
	return fields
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
func commandDetail(c api.CommandStatus) string {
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

func commandNode(c api.CommandStatus) string { return cmp.Or(c.Node, c.NodeID) }
