package cli

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func databaseLogsCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "logs",
		Usage: "Show a database's PostgreSQL log",
		Description: `The node sends new lines every 30 seconds. The server retains the last 5000 lines
for up to 14 days.`,
		ArgsUsage: "DATABASE",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "Follow log output"},
			&urfave.StringFlag{Name: "tail", Value: "200", Usage: "Show the last `N` lines, or \"all\""},
		},
		Action: databaseAction(showDatabaseLogs),
	}
}

func showDatabaseLogs(ctx context.Context, inv *invocation, name string) error {
	tail, err := strconv.Atoi(inv.String("tail"))
	if inv.String("tail") == "all" {
		tail = api.MaxStoredDatabaseLogLines
	} else if err != nil || tail < 0 {
		return cmdline.Usagef("--tail: invalid value %q (expected a number or \"all\")", inv.String("tail"))
	}
	req := api.DatabaseLogsRequest{DatabaseRequest: api.DatabaseRequest{Database: name}}
	printNewLines := func(ctx context.Context, tail int) error {
		req.Tail = min(max(tail, 1), api.MaxStoredDatabaseLogLines) // 0 selects the server's default
		res, err := call(ctx, inv, api.GetDatabaseLogs, req)
		if err != nil {
			return err
		}
		req.After = max(req.After, res.Value.Cursor)
		for _, l := range res.Value.Lines[max(len(res.Value.Lines)-tail, 0):] {
			text := l.At.UTC().Format(timestampLayout) + " " + l.Line
			if inv.json {
				data, _ := json.Marshal(l) // cannot fail: l was decoded from JSON
				text = cmdline.PrintableJSON(string(data))
			}
			if err := inv.printf("%s", text); err != nil {
				return err
			}
		}
		return nil
	}
	if err := printNewLines(ctx, tail); err != nil || !inv.Bool("follow") {
		return err
	}
	unlimited := waitLimit{deadline: time.Now().AddDate(100, 0, 0)}
	_, err = inv.poll(ctx, unlimited, func(ctx context.Context) (bool, error) {
		err := printNewLines(ctx, api.MaxStoredDatabaseLogLines)
		return cmdline.PipeClosed(inv.out), err
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}
