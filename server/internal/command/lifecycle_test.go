package command_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Exactly one of a concurrent cancel and ack succeeds, and the other returns an
// error that explains why it failed.
func TestCancelRacesAck(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		wins := map[api.State]int{}
		for range 15 {
			id := a.SendStop(t).ID
			a.Fetch(t)
			var acked, canceled error
			var wg sync.WaitGroup
			wg.Go(func() { acked = a.Ack(t, id) })
			wg.Go(func() { _, canceled = f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id}) })
			wg.Wait()
			state := f.CommandStatus(t, id).State
			wins[state]++
			switch {
			case state == api.Acked && acked == nil && errors.Is(canceled, api.CommandAcked):
			case state == api.Canceled && canceled == nil && errors.Is(acked, api.CommandCanceled):
			default:
				t.Errorf("inconsistent outcome: state = %s, Ack() = %v, Cancel() = %v", state, acked, canceled)
			}
			if n := len(f.EventKinds(t, id)); n != 3 {
				t.Errorf("got %d events, want 3", n)
			}
		}
		t.Log(wins)
	})
}

func TestTwoProcessesRaceForAnAck(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		id := a.SendStop(t).ID
		var mu sync.Mutex
		var codes []api.Code
		var wg sync.WaitGroup
		for _, random := range []string{"r1", "r2", "r3", "r4", "r5", "r6"} {
			wg.Go(func() {
				var code api.Code
				if err := a.WithSession("e1", 1, random).Ack(t, id); err != nil {
					code = api.AsError(err).Code
				}
				mu.Lock()
				defer mu.Unlock()
				codes = append(codes, code)
			})
		}
		wg.Wait()
		slices.Sort(codes)
		want := slices.Concat([]api.Code{""}, slices.Repeat([]api.Code{api.AckedElsewhere}, 5))
		if !slices.Equal(codes, want) {
			t.Errorf("error codes = %v, want %v", codes, want)
		}
	})
}

// An agent process may repeat the ack of an earlier process that used the same
// journal, but not that of a later one. A session ID identifies the process. It
// consists of the journal's ID (epoch), the agent's start count and a random value.
func TestRestartedAgentCanRepeatAck(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		id := a.SendStop(t).ID
		a.Fetch(t)
		for _, c := range []struct {
			epoch  string
			starts int64
			random string
			want   api.Code
		}{
			{"e1", 2, "r2", ""},
			{"e1", 2, "r2", ""},
			{"e1", 2, "clone", api.AckedElsewhere},
			{"e1", 1, "r1", api.AckedElsewhere},
			{"e2", 3, "r3", api.AckedElsewhere},
			{"e1", 3, "r3", ""},
			{"e1", 2, "r2", api.AckedElsewhere}, // superseded by start 3
			{"e1", 3, "r3", ""},
			{"", 0, "", api.Invalid},
		} {
			var code api.Code
			agent := a.WithSession(c.epoch, c.starts, c.random)
			if err := agent.Ack(t, id); err != nil {
				code = api.AsError(err).Code
			}
			if code != c.want {
				t.Errorf("Ack() by %s = %q, want %q", agent.Session, code, c.want)
			}
		}
		if n := len(f.EventKinds(t, id)); n != 3 {
			t.Errorf("got %d events, want 3; repeated acks should record none", n)
		}
	})
}

// Ack checks expiry itself and stores it even though the request fails. The
// expiry job does not expire that command a second time.
func TestAckChecksExpiry(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		onTime, late, swept := a.SendStop(t).ID, a.SendStop(t).ID, a.SendStop(t).ID
		a.Fetch(t)
		f.Clock.Advance(api.DefaultCommandTTL - time.Millisecond)
		if err := a.Ack(t, onTime); err != nil {
			t.Errorf("Ack() just before expiry = %v, want nil", err)
		}
		f.Clock.Advance(time.Millisecond)
		servertest.WantCode(t, "ack at expiry", a.Ack(t, late), api.CommandExpired)
		if s := f.CommandStatus(t, late); s.State != api.Expired || !s.NeverRan || s.Reason != "not_delivered" {
			t.Errorf("status = %+v, want expired with reason not_delivered", s)
		}
		for range 2 {
			if err := f.Commands.Expire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for id, want := range map[string]api.State{onTime: api.Acked, late: api.Expired, swept: api.Expired} {
			if s := f.CommandStatus(t, id); s.State != want {
				t.Errorf("state = %s, want %s", s.State, want)
			}
		}
		if n := f.Count(t, `FROM events WHERE kind = 'command_expired'`); n != 2 {
			t.Errorf("got %d command_expired events, want 2", n)
		}
		if n := len(a.Fetch(t).Commands); n != 0 {
			t.Errorf("fetched %d commands, want 0", n)
		}
	})
}

func TestResultForUnknownCommand(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		id := other.SendStop(t).ID
		other.Fetch(t)
		for _, id := range []string{"cmd_unknown", id, "", strings.Repeat("x", 30_000)} {
			state, err := a.Result(t, id, api.Result{Status: api.OutcomeSucceeded})
			if err != nil || state != "" {
				t.Errorf("Result(%q) = %q, %v; want no state and no error", id, state, err)
			}
		}
		page, err := f.Events.List(t.Context(), api.ListEventsRequest{Node: a.ID, Subject: "cmd_unknown"})
		if err != nil || len(page.Items) != 1 || page.Items[0].Kind != "result_for_unknown_command" ||
			!strings.Contains(page.Items[0].Message, "succeeded") {
			t.Errorf("events = %+v, %v; want one result_for_unknown_command", page.Items, err)
		}
		if n := f.Count(t, `FROM events WHERE LENGTH(subject) > 64`); n > 0 {
			t.Errorf("%d events have an oversized subject, want none", n)
		}
		if s := f.CommandStatus(t, id); s.State != api.Delivered || s.Result != nil {
			t.Errorf("other node's command = %+v, want it unchanged", s)
		}
		servertest.WantCode(t, "ack of another node's command", a.Ack(t, id), api.NotFound)
		servertest.WantCode(t, "ack of an unknown command", a.Ack(t, "cmd_unknown"), api.NotFound)
	})
}

func TestLostCommandAcceptsOneLateResult(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		id := a.SendStop(t).ID
		a.Fetch(t)
		if err := a.Ack(t, id); err != nil {
			t.Fatal(err)
		}
		a.LoseJournal(t)
		ended := f.CommandStatus(t, id).EndedAt
		f.Clock.Advance(time.Minute)
		late := api.Result{
			Status: api.OutcomeFailed, Error: "late", Attempt: 1, Output: json.RawMessage(`{"x": [1, 2]}`),
		}
		for range 2 {
			if state, err := a.Result(t, id, late); err != nil || state != api.Lost {
				t.Errorf("late Result() = %s, %v; want lost", state, err)
			}
		}
		_, err := a.Result(t, id, api.Result{Status: api.OutcomeSucceeded})
		servertest.WantCode(t, "different late result", err, api.ResultConflict)
		s := f.CommandStatus(t, id)
		if s.State != api.Lost || s.Result == nil || s.Result.Error != "late" ||
			!s.EndedAt.Equal(*ended) || s.NeverRan {
			t.Errorf("status = %+v, result = %+v; want lost with the late result", s, s.Result)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'command_late_result'`); n != 1 {
			t.Errorf("got %d command_late_result events, want 1", n)
		}
	})
}

// An abandoned command accepts a late result but stays abandoned.
func TestAbandon(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		abandon := func(id string) (api.CommandStatus, error) {
			return f.Commands.Abandon(t.Context(), api.AbandonCommandRequest{ID: id, Reason: "hardware failure"})
		}
		id := a.SendStop(t).ID
		_, err := abandon(id)
		servertest.WantCode(t, "before an ack", err, api.CommandNotAcked)
		a.Fetch(t)
		if err := a.Ack(t, id); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			s, err := abandon(id)
			if err != nil || s.State != api.Abandoned || s.Reason != "hardware failure" ||
				s.NeverRan || s.EndedAt == nil {
				t.Errorf("Abandon() = %+v, %v; want abandoned with the given reason", s, err)
			}
		}
		servertest.WantCode(t, "ack after abandon", a.Ack(t, id), api.CommandLost)
		state, err := a.Result(t, id, api.Result{Status: api.OutcomeSucceeded})
		if err != nil || state != api.Abandoned {
			t.Errorf("late Result() = %s, %v; want abandoned", state, err)
		}
		s := f.CommandStatus(t, id)
		if s.State != api.Abandoned || s.Result == nil || s.Result.Status != api.OutcomeSucceeded {
			t.Errorf("status = %+v, want abandoned with the late result", s)
		}
		done := a.SendStop(t).ID
		a.Run(t, done, api.Result{Status: api.OutcomeSucceeded})
		_, err = abandon(done)
		servertest.WantCode(t, "abandoning a finished command", err, api.CommandFinished)
	})
}

func TestAwait(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		type awaitResult struct {
			list    []api.CommandStatus
			err     error
			elapsed time.Duration
		}
		await := func(ctx context.Context, ids ...string) <-chan awaitResult {
			done, start := make(chan awaitResult, 1), time.Now()
			go func() {
				list, err := f.Commands.Await(ctx, ids, 30*time.Second)
				done <- awaitResult{list, err, time.Since(start)}
			}()
			synctest.Wait()
			return done
		}
		first, second := a.SendStop(t).ID, a.SendStop(t).ID
		a.Fetch(t)

		both := await(t.Context(), second, first)
		for _, id := range []string{first, second} {
			select {
			case got := <-both:
				t.Errorf("Await() returned before both commands finished: %+v", got)
			default:
			}
			a.Run(t, id, api.Result{Status: api.OutcomeSucceeded})
			synctest.Wait()
		}
		got := <-both
		if got.err != nil || got.elapsed != 0 || got.list[0].ID != second || got.list[1].State != api.Succeeded {
			t.Errorf("Await() = %+v, want both statuses immediately, in argument order", got)
		}

		third := a.SendStop(t).ID
		got = <-await(t.Context(), third)
		if got.err != nil || got.elapsed != 30*time.Second || got.list[0].State != api.Queued {
			t.Errorf("Await() = %+v, want queued after 30s", got)
		}
		canceled := await(t.Context(), third)
		if _, err := f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: third}); err != nil {
			t.Fatal(err)
		}
		if got := <-canceled; got.err != nil || got.elapsed != 0 || got.list[0].State != api.Canceled {
			t.Errorf("Await() = %+v, want canceled immediately", got)
		}
		if got := <-await(t.Context(), "cmd_none"); !errors.Is(got.err, api.NotFound) {
			t.Errorf("Await() for an unknown command = %+v, want not_found", got)
		}

		fourth := a.SendStop(t).ID
		ctx, cancel := context.WithCancel(t.Context())
		disconnected, waiting := await(ctx, fourth), await(t.Context(), fourth)
		cancel()
		// The status is still returned, so that it can be stored for an idempotent retry.
		if got := <-disconnected; got.err != nil || got.elapsed != 0 || len(got.list) != 1 {
			t.Errorf("Await() canceled while waiting = %+v, want the status immediately", got)
		}
		if got := <-await(ctx, fourth); got.err != nil || got.elapsed != 0 || len(got.list) != 1 {
			t.Errorf("Await() with a canceled context = %+v, want the status immediately", got)
		}
		f.Hub.Close()
		if got := <-waiting; got.err != nil || got.elapsed != 0 || got.list[0].State != api.Queued {
			t.Errorf("Await() at shutdown = %+v, want queued immediately", got)
		}
	})
}

func TestSendWaitsForTheOutcome(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		request := api.SendCommandRequest{Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`)}
		if res := a.Send(t, request); res.HTTPStatus() != 201 {
			t.Errorf("Send() without waiting = %d, want 201", res.HTTPStatus())
		}
		request.Wait = 5
		res := a.Send(t, request)
		if res.HTTPStatus() != 202 || res.State != api.Queued || res.Location() != "/api/v1/commands/"+res.ID {
			t.Errorf("Send() after the wait timed out = %d, %+v; want 202 and queued", res.HTTPStatus(), res)
		}
		go func() {
			synctest.Wait() // until Send blocks
			for _, raw := range a.Fetch(t).Commands {
				_, commands := decodeCommands(t, a, api.CommandsResponse{Commands: []json.RawMessage{raw}})
				a.Run(t, commands[0].ID, api.Result{Status: api.OutcomeFailed, Error: "no such app"})
			}
		}()
		res = a.Send(t, request)
		if res.HTTPStatus() != 200 || res.State != api.Failed || res.Result.Error != "no such app" {
			t.Errorf("Send() = %d, %+v; want 200 with the result", res.HTTPStatus(), res)
		}
	})
}

func TestCounts(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	for i := range 4 {
		id := a.SendStop(t).ID
		if i < 2 {
			a.Fetch(t)
		}
		if i < 1 {
			a.Ack(t, id)
		}
	}
	var counts map[api.State]int
	err := f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		counts, _, err = command.Counts(tx)
		return err
	})
	if err != nil || counts[api.Acked] != 1 || counts[api.Delivered] != 1 || counts[api.Queued] != 2 {
		t.Errorf("Counts() = %v, %v; want 1 acked, 1 delivered, 2 queued", counts, err)
	}
}
