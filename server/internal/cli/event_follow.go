package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/eventstream"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
)

// followEvents prints one page of events and then every later event, until ctx
// is canceled or the output is closed.
func followEvents(ctx context.Context, inv *invocation, events list[api.ListEventsRequest, api.Event]) error {
	if inv.Bool("watch") {
		return cmdline.Usagef("--follow and --watch cannot be used together")
	}
	limit, err := inv.limit()
	if err != nil {
		return err
	}
	req := events.request(inv, api.PageRequest{After: inv.String("after")})
	page, err := events.collect(ctx, inv, req.After, limit)
	if err != nil {
		return err
	}
	if req.NewestFirst {
		slices.Reverse(page.Items)
	}
	printEvent := startEventOutput(inv, events, values(page.Items))
	for _, e := range page.Items {
		if !printEvent(e.Value, e.raw) {
			return nil
		}
	}
	stream := eventstream.New(inv.client, req, values(page.Items))
	var delay time.Duration // zero while connected
	for {
		err := stream.Read(ctx, func() {
			if delay > 0 {
				inv.infof("reconnected")
			}
			delay = 0
		}, printEvent)
		switch {
		case err == nil, ctx.Err() != nil:
			return nil
		case !isTransient(err):
			return err
		case delay == 0:
			inv.infof("%v; retrying", err)
		}
		delay = min(max(2*delay, initialRetryDelay), 5*time.Second)
		select {
		case <-ctx.Done():
		case <-time.After(delay):
		}
	}
}

// startEventOutput prints a table header whose columns are wide enough for the
// sample events. The returned function prints an event and reports whether the
// output is still writable. [cmdline.Run] reports write errors.
func startEventOutput(
	inv *invocation, events list[api.ListEventsRequest, api.Event], sample []api.Event,
) func(api.Event, json.RawMessage) bool {
	write := func(line string) bool {
		_, err := fmt.Fprintln(inv.out, line)
		return err == nil && !cmdline.PipeClosed(inv.out)
	}
	if inv.json {
		return func(_ api.Event, raw json.RawMessage) bool {
			line, err := json.Marshal(raw) // compacts it
			return err == nil && write(cmdline.PrintableJSON(string(line)))
		}
	}
	row := func(e api.Event) []string {
		row := cells(events.row(inv, e))
		row[0] = e.At.UTC().Format(timestampLayout) // a relative time would go stale on screen
		return row
	}
	// Leave room for typical values in later events.
	name := strings.Repeat("x", 12)
	rows := [][]string{row(api.Event{Kind: name + name, App: name, Node: name})}
	for _, e := range sample {
		rows = append(rows, row(e))
	}
	table := terminal.NewTable(inv.style, strings.Split(events.header, " | "), rows)
	write(table.Header())
	return func(e api.Event, _ json.RawMessage) bool { return write(table.Row(row(e))) }
}
