package command

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/report"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// Limits for a result that is sent again after an HTTP 413. Small output is retained
// because the server reads the instances of a deployment from it.
const (
	truncatedErrorBytes  = 256
	truncatedOutputBytes = 1 << 10
)

const truncationNote = "(result truncated because a proxy rejected it with HTTP 413)"

// ResultSenderConfig holds the dependencies of a ResultSender.
type ResultSenderConfig struct {
	Interval  time.Duration // check the journal this often even without a wakeup
	Wakeup    loop.Signal   // notified when the journal has a result to send
	Journal   *journal.Journal
	Events    *report.Events
	Heartbeat *status.HeartbeatTrigger
	Client    *serverclient.Client
	Runner    *loop.Runner
	Log       *slog.Logger
}

// ResultSender delivers journaled results in order, including those left by an
// earlier process. See PROTOCOL.md, "Result".
type ResultSender struct {
	cfg       ResultSenderConfig
	resending atomic.Bool // the next step was requested by Resend
}

// NewResultSender returns a ResultSender.
func NewResultSender(cfg ResultSenderConfig) *ResultSender { return &ResultSender{cfg: cfg} }

// Run sends results until ctx is done or the node is revoked.
func (s *ResultSender) Run(ctx context.Context) error {
	return s.cfg.Runner.Run(ctx, "results", s.cfg.Wakeup, s.step)
}

// Resend sends the results of the given commands again, if they are journaled.
func (s *ResultSender) Resend(commandIDs []string) error {
	found, err := s.cfg.Journal.RequeueResults(commandIDs)
	if found {
		s.resending.Store(true)
		s.cfg.Wakeup.Notify()
	}
	return err
}

func (s *ResultSender) step(ctx context.Context) (time.Duration, error) {
	unsent, err := s.cfg.Journal.List(journal.Finished)
	if err != nil {
		return 0, err
	}
	for _, e := range unsent {
		switch err := s.send(ctx, e.ID, *e.Result); {
		case err == nil:
			fault.CrashPoint("result sent")
		case retry.IsRejected(err): // for example, the server already has a different result
			s.cfg.Log.Error("the server rejected a result", "command", e.ID, "status", e.Result.Status, "err", err)
		default:
			return 0, err
		}
		if err := s.cfg.Journal.Confirm(e.ID); err != nil {
			return 0, err
		}
		fault.CrashPoint("result confirmed")
	}
	if len(unsent) > 0 {
		// Results change the server's list of this node's active deployments. The
		// agent does not report instances and volumes until it has the new list, which
		// the server sends in response to a hello (a heartbeat that includes the host's
		// details).
		s.cfg.Heartbeat.RequestHello()
		// Do not send that heartbeat immediately after a resend: the server's response
		// could ask for the same result again, causing a busy loop.
		if !s.resending.Swap(false) {
			s.cfg.Heartbeat.Wakeup.Notify()
		}
	}
	return s.cfg.Interval, nil
}

// send posts a result. If it is too large for a proxy, send posts a truncated copy
// so that it does not block later results. The journal retains the original.
func (s *ResultSender) send(ctx context.Context, id string, result api.Result) error {
	req := api.ResultRequest{ID: id, Result: result}
	_, err := serverclient.Call(ctx, s.cfg.Client, api.PostResult, req, 0)
	if !retry.IsTooLarge(err) {
		return err
	}
	s.cfg.Events.RecordTooLarge("the result of command " + id)
	if truncate(&req.Result) {
		_, err = serverclient.Call(ctx, s.cfg.Client, api.PostResult, req, 0)
	}
	return err
}

// truncate shortens r's error message, drops large output and appends a note. It
// returns false if r is already small. The status and reason never change.
func truncate(r *api.Result) bool {
	if len(r.Error) <= truncatedErrorBytes && len(r.Output) <= truncatedOutputBytes {
		return false
	}
	if len(r.Output) > truncatedOutputBytes {
		r.Output = nil // partial JSON would be invalid
	}
	r.Error = strings.TrimSpace(api.Truncate(r.Error, truncatedErrorBytes) + " " + truncationNote)
	return true
}
