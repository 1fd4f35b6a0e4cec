// Package command connects the dispatcher to the server: it fetches commands,
// acknowledges them and delivers their results. See PROTOCOL.md, "Commands".
package command

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// FetcherConfig holds the dependencies of a Fetcher.
type FetcherConfig struct {
	Interval   time.Duration // refetch this often even if the cursor is unchanged
	Node       *state.Node
	NodeConfig *docsync.Syncer
	Dispatcher *dispatch.Dispatcher
	Journal    *journal.Journal
	Client     *serverclient.Client
	Runner     *loop.Runner
}

// Fetcher fetches pending commands and passes them to the dispatcher. It syncs the
// node's configuration first, because the configuration may forbid some commands.
// Until the node is approved it syncs only the configuration.
type Fetcher struct {
	cfg      FetcherConfig
	wakeup   loop.Signal
	throttle loop.Throttle // applies to fetches that return no commands
	cursor   atomic.Int64  // cursor of the last complete fetch, or -1
}

// NewFetcher returns a Fetcher.
func NewFetcher(cfg FetcherConfig) *Fetcher {
	f := &Fetcher{cfg: cfg, wakeup: loop.NewSignal()}
	f.cursor.Store(-1)
	return f
}

// Run fetches commands until ctx is done or the node is revoked.
func (f *Fetcher) Run(ctx context.Context) error {
	return f.cfg.Runner.Run(ctx, "commands", f.wakeup, f.step)
}

// ObserveCursors triggers a fetch if the config or commands cursor has changed.
// A cursor is a version that the server changes when there is new data to fetch.
// It is safe for concurrent use.
func (f *Fetcher) ObserveCursors(c api.Cursors) {
	configStale := f.cfg.NodeConfig.ObserveCursor(c.Config)
	if configStale || c.Commands != nil && *c.Commands != f.cursor.Load() {
		f.wakeup.Notify()
	}
}

func (f *Fetcher) step(ctx context.Context) (time.Duration, error) {
	if err := f.cfg.NodeConfig.Sync(ctx); err != nil {
		return 0, err
	}
	select {
	case <-f.cfg.Node.Approved():
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(time.Second):
		// The node is not approved yet. The delay limits the rate of config fetches
		// that forged change notifications can cause.
		return f.cfg.Interval, nil
	}
	found, err := f.fetch(ctx)
	if err != nil {
		return 0, err
	}
	if err := f.cfg.Journal.Prune(); err != nil {
		return 0, err
	}
	if !found {
		f.throttle.Wait(ctx)
	}
	return f.cfg.Interval, nil
}

// fetch dispatches every page of commands and reports whether there were any.
func (f *Fetcher) fetch(ctx context.Context) (found bool, err error) {
	for after := int64(0); ; {
		res, err := serverclient.Call(ctx, f.cfg.Client, api.FetchCommands, api.CommandsRequest{After: after}, 0)
		if err != nil {
			return false, err
		}
		if len(res.Commands) > 0 {
			found = true
			fault.CrashPoint("received")
		}
		if err := f.cfg.Dispatcher.Receive(ctx, res.Commands); err != nil {
			return false, err
		}
		last := lastSeq(res.Commands)
		if !res.More || last <= after {
			f.cursor.Store(res.Cursor)
			return found, nil
		}
		after = last
	}
}

// lastSeq returns the sequence number after which the next page starts. It is not
// verified: a forged value only defers commands to the next fetch.
func lastSeq(items []json.RawMessage) int64 {
	for _, raw := range slices.Backward(items) {
		var item struct {
			Seq int64 `json:"seq"`
		}
		if json.Unmarshal(raw, &item) == nil {
			return item.Seq
		}
	}
	return 0
}
