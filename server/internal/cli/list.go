package cli

import (
	"context"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// list describes a "list" subcommand for a paginated endpoint.
type list[Req, T any] struct {
	usage    string
	flags    []urfave.Flag
	endpoint api.Endpoint[Req, api.Page[T]]
	request  func(op *operator, at api.PageRequest) Req
	head     string // column names separated by " | "
	row      func(op *operator, item T) []string
	none     string // shown when there are no items
}

func (l list[Req, T]) command() *urfave.Command {
	return &urfave.Command{
		Name:  "list",
		Usage: l.usage,
		Flags: append(l.flags,
			&urfave.IntFlag{Name: "limit", Value: 100, Usage: "Show at most `N` results"},
			&urfave.StringFlag{Name: "after", Usage: "Continue from the `CURSOR` returned with the previous page"},
		),
		Action: verb(l.run),
	}
}

func (l list[Req, T]) run(ctx context.Context, op *operator) error {
	limit, err := op.limit()
	if err != nil {
		return err
	}
	page, err := l.collect(ctx, op, op.String("after"), limit)
	if err != nil {
		return err
	}
	return l.print(op, page)
}

// runLatest prints the latest items in chronological order. The request must
// ask for the newest items first.
func (l list[Req, T]) newest(ctx context.Context, op *operator) error {
	limit, err := op.limit()
	if err != nil {
		return err
	}
	page, err := l.collect(ctx, op, "", limit)
	if err != nil {
		return err
	}
	slices.Reverse(page.Items)
	page.Next = ""
	return l.print(op, page)
}

func (l list[Req, T]) collect(ctx context.Context, op *operator, after string, limit int) (api.Page[document[T]], error) {
	return collect(ctx, op, l.endpoint, func(at api.PageRequest) Req { return l.request(op, at) }, after, limit)
}

func (l list[Req, T]) print(op *operator, page api.Page[document[T]]) error {
	return op.print(page, func() error { return l.table(op, page) })
}

// emptyResultMessage distinguishes an empty list from filters that match
// nothing.
func (l list[Req, T]) emptiness(op *operator) string {
	for _, f := range l.flags {
		if op.IsSet(f.Names()[0]) {
			return "no matching results"
		}
	}
	return l.none
}

func (op *operator) limit() (int, error) {
	n := op.Int("limit")
	if n < 1 {
		return 0, cmdline.Usagef("--limit must be positive, got %d", n)
	}
	return n, nil
}

// collect fetches up to limit items, page by page, starting from the cursor
// after.
func collect[Req, T any](ctx context.Context, op *operator, e api.Endpoint[Req, api.Page[T]], request func(api.PageRequest) Req,
	after string, limit int,
) (api.Page[document[T]], error) {
	kept := api.Endpoint[Req, api.Page[document[T]]](e)
	all := api.Page[document[T]]{Items: []document[T]{}, Next: after}
	for len(all.Items) < limit {
		at := api.PageRequest{Limit: min(api.MaxPage, limit-len(all.Items)), After: all.Next}
		page, err := call(ctx, op, kept, request(at))
		if err != nil {
			return all, err
		}
		all.Items = append(all.Items, page.Value.Items...)
		if all.Next = page.Value.Next; all.Next == "" || all.Next == at.After {
			all.Next = "" // last page, or a repeated cursor that would loop forever
			break
		}
	}
	return all, nil
}

func (l list[Req, T]) table(op *operator, page api.Page[document[T]]) error {
	if len(page.Items) == 0 {
		op.tell("%s", l.emptiness(op))
		return nil
	}
	var rows [][]string
	for _, item := range page.Items {
		rows = append(rows, l.row(op, item.Value))
	}
	if err := op.table(l.head, rows); err != nil {
		return err
	}
	if page.Next != "" {
		op.tell("more results available; raise --limit or continue with --after %s", page.Next)
	}
	return nil
}
