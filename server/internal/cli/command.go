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
		usage: "list the commands, the newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "node", Usage: "only for `NODE`"},
			&urfave.StringFlag{Name: "app", Usage: "only about `APP`"},
			&urfave.StringFlag{Name: "state", Usage: "only those that are `STATE`, as queued, acked or failed"},
		},
		endpoint: api.ListCommands,
		request: func(op *operator, at api.PageRequest) api.ListCommandsRequest {
			return api.ListCommandsRequest{PageRequest: at, Node: op.String("node"), App: op.String("app"), State: api.State(op.String("state"))}
		},
		head: commandHead,
		row:  commandRow,
		none: "there are no commands",
	}
	return &urfave.Command{
		Name:  "command",
		Usage: "commands: work in the queue of a node",
		Subcommands: []*urfave.Command{
			commands.command(),
			{Name: "show", Usage: "show all that is known of a command", ArgsUsage: "ID", Action: verb(showCommand)},
			{Name: "cancel", Usage: "cancel a command that its agent has not acked", ArgsUsage: "ID", Action: verb(cancelCommand)},
			{
				Name: "abandon", Usage: "wait no longer for what an agent has acked; its outcome stays unknown", ArgsUsage: "ID",
				Flags:  []urfave.Flag{&urfave.StringFlag{Name: "reason", Required: true, Usage: "`WORDS` for whoever looks at it later"}},
				Action: verb(abandonCommand),
			},
			{
				Name:  "send",
				Usage: "put a command of any kind into the queue of a node, or of many",
				Flags: append(batchFlags(),
					&urfave.StringFlag{Name: "node", Usage: "for `NODE`"},
					&urfave.StringFlag{Name: "kind", Required: true, Usage: "of the kind `KIND`: " + kinds()},
					&urfave.StringFlag{Name: "app", Usage: "about `APP`: the payload of a restart, stop or remove"},
					&urfave.StringFlag{Name: "payload", Usage: "with the payload `JSON`, @FILE or @- for stdin"},
					&urfave.StringFlag{Name: "expires", Usage: "it expires when nobody acked it within `TIME`", DefaultText: "15m"},
					&urfave.DurationFlag{Name: "wait", Usage: "wait for the outcome at most `TIME`"},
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
		return cmdline.Usagef("a command needs a place: either --node or --label")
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

// payload is what --payload says: the JSON itself, or where it stands. --app is short
// for one that names an app.
func (op *operator) payload(ctx context.Context) (json.RawMessage, error) {
	if op.String("kind") == api.Diagnostics.Name() && !op.IsSet("payload") && !op.IsSet("app") {
		return json.RawMessage("{}"), nil
	}
	if op.IsSet("payload") == op.IsSet("app") {
		return nil, cmdline.Usagef("say what the command is about: either --app APP or --payload JSON")
	}
	if op.IsSet("app") {
		a, err := call(ctx, op, api.GetApp, api.AppRequest{App: op.String("app")})
		if err != nil {
			return nil, err
		}
		return json.Marshal(api.StopPayload{AppID: a.Value.ID, App: a.Value.Name}) // restart and remove have the same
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
		return nil, cmdline.Usagef("--payload is not JSON")
	}
	return json.RawMessage(text), nil
}

// read reads a file that goes into a request, or stdin where its name is "-".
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
		return nil, cmdline.Usagef("%s is longer than %s, the most that a request may have", path, size(api.MaxBody))
	}
	return data, nil
}

const commandHead = "COMMAND | NODE | KIND | STATE | CREATED | NOTE"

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
		{"asked by", c.RequestedBy},
		{"created", op.moment(&c.CreatedAt)},
		{"expires", op.moment(&c.ExpiresAt)},
		{"delivered", op.moment(c.DeliveredAt)},
		{"acked", op.moment(c.AckedAt)},
		{"ended", op.moment(c.EndedAt)},
		{"payload", string(c.Payload)},
	}
	for _, f := range []field{{"in the queue", number(c.Position)}, {"batch", c.BatchID}, {"trace", c.TraceParent}} {
		if cell(f.value) != nothing {
			all = append(all, f)
		}
	}
	if c.Result != nil {
		all = append(all, field{"result", string(c.Result.Status)}, field{"output", string(c.Result.Output)}, field{"error", c.Result.Error})
	}
	return all
}

// commandState is the state in words, with what follows from it.
func commandState(c api.CommandStatus) string {
	switch {
	case c.State == api.Lost, c.State == api.Abandoned:
		return string(c.State) + ", outcome unknown"
	case c.NeverRan && c.State.Terminal():
		return string(c.State) + ", never ran"
	}
	return string(c.State)
}

// why is what there is to say beside the state.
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
