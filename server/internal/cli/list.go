package cli

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// list describes a "list" subcommand for a paginated endpoint.
type list[Req, T any] struct {
	usage        string
	flags        []urfave.Flag
	endpoint     api.Endpoint[Req, api.Page[T]]
	request      func(inv *invocation, pageReq api.PageRequest) Req
	header       string // column names separated by " | "; trailing columns that no row has are omitted
	row          func(inv *invocation, item T) []string
	emptyMessage string // shown when there are no items
}

func (l list[Req, T]) command() *urfave.Command {
	return &urfave.Command{
		Name:   "list",
		Usage:  l.usage,
		Flags:  append(l.flags, pageFlags()...),
		Action: apiAction(l.run),
	}
}

func pageFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.IntFlag{Name: "limit", Value: 100, Usage: "Show at most `N` results"},
		cmdline.AllowEmpty(&urfave.StringFlag{
			Name:  "after",
			Usage: "Continue from the `CURSOR` returned with the previous page; \"\" starts at the beginning",
		}),
	}
}

// appCommand is like command, for a list that takes an app as its argument.
func (l list[Req, T]) appCommand(name string) *urfave.Command { return l.commandWithArgs(name, "APP") }

// commandWithArgs is like command, but returns a subcommand with the given name
// whose first argument is a resource name.
func (l list[Req, T]) commandWithArgs(name, argsUsage string) *urfave.Command {
	c := l.command()
	c.Name, c.ArgsUsage = name, argsUsage
	c.Action = apiAction(func(ctx context.Context, inv *invocation) error {
		if _, err := inv.nameArg(); err != nil && inv.Args().Present() {
			return err
		}
		return l.run(ctx, inv)
	})
	return c
}

func (l list[Req, T]) run(ctx context.Context, inv *invocation) error {
	limit, err := inv.limit()
	if err != nil {
		return err
	}
	page, err := l.collect(ctx, inv, inv.String("after"), limit)
	if err != nil {
		return err
	}
	return l.print(inv, page)
}

// runLatest prints the latest items in chronological order. The request must
// ask for the newest items first.
func (l list[Req, T]) runLatest(ctx context.Context, inv *invocation) error {
	limit, err := inv.limit()
	if err != nil {
		return err
	}
	page, err := l.collect(ctx, inv, "", limit)
	if err != nil {
		return err
	}
	slices.Reverse(page.Items)
	page.Next = ""
	return l.print(inv, page)
}

func (l list[Req, T]) collect(
	ctx context.Context, inv *invocation, after string, limit int,
) (api.Page[withRawJSON[T]], error) {
	request := func(pageReq api.PageRequest) Req { return l.request(inv, pageReq) }
	return collect(ctx, inv, l.endpoint, request, after, limit)
}

func (l list[Req, T]) print(inv *invocation, page api.Page[withRawJSON[T]]) error {
	return inv.print(page, func() error { return l.printTable(inv, page) })
}

// emptyResultMessage distinguishes an empty list from filters that match
// nothing.
func (l list[Req, T]) emptyResultMessage(inv *invocation) string {
	if inv.anySet(l.flags) {
		return "no matching results"
	}
	return l.emptyMessage
}

func (inv *invocation) limit() (int, error) {
	n := inv.Int("limit")
	if n < 1 {
		return 0, cmdline.Usagef("--limit must be positive, got %d", n)
	}
	return n, nil
}

// collect fetches up to limit items, page by page, starting at the given
// cursor.
func collect[Req, T any](
	ctx context.Context, inv *invocation, e api.Endpoint[Req, api.Page[T]], request func(api.PageRequest) Req,
	after string, limit int,
) (api.Page[withRawJSON[T]], error) {
	endpoint := api.Endpoint[Req, api.Page[withRawJSON[T]]](e)
	result := api.Page[withRawJSON[T]]{Items: []withRawJSON[T]{}, Next: after}
	for len(result.Items) < limit {
		pageReq := api.PageRequest{Limit: min(api.MaxPage, limit-len(result.Items)), After: result.Next}
		page, err := call(ctx, inv, endpoint, request(pageReq))
		if err != nil {
			return result, err
		}
		result.Items = append(result.Items, page.Value.Items...)
		if result.Next = page.Value.Next; result.Next == "" || result.Next == pageReq.After {
			result.Next = "" // last page, or a repeated cursor that would loop forever
			break
		}
	}
	return result, nil
}

// collectAll fetches every item.
func collectAll[Req, T any](
	ctx context.Context, inv *invocation, e api.Endpoint[Req, api.Page[T]], request func(api.PageRequest) Req,
) ([]T, error) {
	page, err := collect(ctx, inv, e, request, "", math.MaxInt)
	return values(page.Items), err
}

func (l list[Req, T]) printTable(inv *invocation, page api.Page[withRawJSON[T]]) error {
	if len(page.Items) == 0 {
		inv.infof("%s", l.emptyResultMessage(inv))
		return nil
	}
	var rows [][]string
	columns := 0
	for _, item := range page.Items {
		row := l.row(inv, item.Value)
		rows, columns = append(rows, row), max(columns, len(row))
	}
	for i, row := range rows { // fill in the optional columns that other rows have
		rows[i] = append(row, make([]string, columns-len(row))...)
	}
	header := strings.Split(l.header, " | ")
	if err := inv.printTable(strings.Join(header[:min(columns, len(header))], " | "), rows); err != nil {
		return err
	}
	if page.Next != "" {
		inv.infof("more results available; raise --limit or continue with --after %s", page.Next)
	}
	return nil
}
