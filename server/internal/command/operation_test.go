package command_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// operationOnAll returns an operation on the app "web" for every active node.
func operationOnAll(t *testing.T, f *servertest.Fleet, kind api.AnyKind) command.Operation {
	op := command.Operation{Kind: kind, Payload: api.ServicesPayload{AppID: "app_1", App: "web"}}
	noError(t, f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		op.Nodes, err = node.ListActiveMachines(tx)
		return err
	}))
	return op
}

func fixedPlan(op command.Operation) func(*store.Tx) (command.Operation, error) {
	return func(*store.Tx) (command.Operation, error) { return op, nil }
}

// insertNodes adds active nodes that have no agents.
func insertNodes(t *testing.T, f *servertest.Fleet, count int) {
	f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < $1)
		INSERT INTO nodes (id, name, status, labels, created_at)
		SELECT 'a_' || i, 'node-' || i, 'active', '{}', 1 FROM n`, count)
}

// wantQueue checks the kinds of an agent's commands, in the order they will run.
func wantQueue(t *testing.T, a *servertest.Agent, want ...string) {
	t.Helper()
	commands := fetchDelivered(t, a)
	slices.SortFunc(commands, func(a, b api.CommandStatus) int { return int(a.Seq - b.Seq) })
	var got []string
	for _, c := range commands {
		got = append(got, c.Kind)
	}
	if !slices.Equal(got, want) {
		t.Errorf("commands of %s = %v, want %v", a.Name, got, want)
	}
}

func TestLaterCommandsDoNotOvertakeOperation(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b := f.Join(t, "a"), f.Join(t, "b")
		wantPending := func(want bool) {
			t.Helper()
			noError(t, f.Store.View(t.Context(), func(tx *store.Tx) error {
				got, err := command.OperationPending(tx, "web")
				if got != want {
					t.Errorf("OperationPending() = %v, want %v", got, want)
				}
				return err
			}))
		}
		first, err := f.Commands.StartOperation(t.Context(), operationOnAll(t, f, api.Restart))
		noError(t, err)
		second, err := f.Commands.StartOperation(t.Context(), operationOnAll(t, f, api.Stop))
		noError(t, err)
		a.Send(t, api.SendCommandRequest{Kind: "start", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)})
		wantQueue(t, a, "restart", "stop", "start")
		wantQueue(t, b)
		wantPending(true)

		_, err = f.Commands.ResumeBatch(t.Context(), api.ChangeBatchRequest{ID: second}) // advances only this batch
		noError(t, errors.Join(err, f.Commands.Advance(t.Context())))
		wantQueue(t, a, "restart", "stop", "start")
		wantQueue(t, b, "restart", "stop")
		wantPending(false)
		runPending(t, a, api.OutcomeSucceeded)
		runPending(t, b, api.OutcomeSucceeded)
		wantBatch(t, getBatch(t, f, first), api.BatchDone, 0, map[api.State]int{api.Succeeded: 2})
	})
}

func TestOperationOnManyNodes(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		const idle = command.MaxNodesPerTx + 1
		insertNodes(t, f, idle)
		a := f.Join(t, "z")
		op := operationOnAll(t, f, api.Stop)
		op.Overrides = map[string]api.Payload{
			a.ID: api.ServicesPayload{AppID: "app_1", App: "web", Services: []string{"worker"}},
		}
		var res api.AppCommands
		done := make(chan error, 1)
		go func() {
			var err error
			res, err = f.Commands.RunOperation(servertest.Operator(t, api.ScopeOperate, "web"), 30, fixedPlan(op))
			done <- err
		}()
		synctest.Wait()
		runPending(t, a, api.OutcomeFailed)
		noError(t, <-done)
		wantBatch(t, *res.Batch, api.BatchRunning, 0, map[api.State]int{api.Queued: idle, api.Failed: 1})
		if len(res.Items) != 50 || res.HTTPStatus() != 202 {
			t.Fatalf("got %d items and status %d, want 50 and 202", len(res.Items), res.HTTPStatus())
		}
		if c := res.Items[0]; c.State != api.Failed || !strings.Contains(string(c.Payload), "worker") {
			t.Errorf("first item = %+v, want the failed command with its own payload", c)
		}
		_, err := f.Commands.GetBatch(servertest.Operator(t, api.ScopeRead, "shop"), api.BatchRequest{ID: res.Batch.ID})
		servertest.WantCode(t, "another app's batch", err, api.InsufficientScope)
		b, err := f.Commands.CancelBatch(t.Context(), api.ChangeBatchRequest{ID: res.Batch.ID})
		noError(t, err)
		wantBatch(t, b, api.BatchCanceled, 0, map[api.State]int{api.Canceled: idle, api.Failed: 1})
	})
}

// An operation on many nodes stores its node list over several transactions. If the
// final transaction fails, the rows that were already stored must not cause any
// commands, and must eventually be pruned.
func TestFailedOperationHasNoEffect(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		insertNodes(t, f, command.MaxNodesPerTx+1)
		op := operationOnAll(t, f, api.Stop)
		op.Commit = func(*store.Tx) error { return api.Errorf(api.Conflict, "the app changed") }
		_, err := f.Commands.RunOperation(t.Context(), 0, fixedPlan(op))
		servertest.WantCode(t, "RunOperation()", err, api.Conflict)
		if got := f.Count(t, `FROM batch_nodes`); got != command.MaxNodesPerTx {
			t.Errorf("staged %d nodes, want %d", got, command.MaxNodesPerTx)
		}
		noError(t, f.Commands.Advance(t.Context()))
		page, err := f.Commands.ListBatches(t.Context(), api.ListBatchesRequest{})
		if commands := f.Count(t, `FROM commands`); err != nil || len(page.Items) > 0 || commands > 0 {
			t.Errorf("ListBatches() = %+v, %v, with %d commands; want nothing", page.Items, err, commands)
		}
		f.Clock.Advance(2 * time.Hour)
		noError(t, f.Commands.Prune(t.Context(), store.Retention{Age: time.Hour, Rows: 100}))
		if got := f.Count(t, `FROM batches`) + f.Count(t, `FROM batch_nodes`); got > 0 {
			t.Errorf("%d rows remain after pruning, want 0", got)
		}
	})
}

func TestInterruptedCancelStillPreventsCommands(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := joinWebNodes(t, f, 3)[0]
		b := createStopBatch(t, f, api.CreateBatchRequest{})
		id := fetchDelivered(t, a)[0].ID
		f.Exec(t, `UPDATE batches SET state = 'canceled', ended_at = created_at`)
		servertest.WantCode(t, "Ack()", a.Ack(t, id), api.CommandCanceled)
		noError(t, f.Commands.Advance(t.Context()))
		wantBatch(t, getBatch(t, f, b.ID), api.BatchCanceled, 0, map[api.State]int{api.Canceled: 3})
	})
}

func TestBatchPrefersNodesThatAreOnlineNow(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		agents := joinWebNodes(t, f, 4)
		f.Exec(t, `UPDATE nodes SET online = name IN ('web-01', 'web-02')`)
		createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1})
		f.Exec(t, `UPDATE nodes SET online = name IN ('web-01', 'web-03')`)
		noError(t, f.Commands.Advance(t.Context()))
		for _, i := range []int{1, 3, 0, 2} {
			if runPending(t, agents[i], api.OutcomeSucceeded) != 1 {
				t.Fatalf("%s has no command, want it to be next", agents[i].Name)
			}
		}
	})
}

func TestRestoredBatchesWaitUntilResumed(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		agents := joinWebNodes(t, f, 2)
		restored := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1})
		resumed := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1})
		operation, err := f.Commands.StartOperation(t.Context(), operationOnAll(t, f, api.Restart))
		noError(t, err)
		noError(t, f.Store.Update(t.Context(), func(tx *store.Tx) error {
			return errors.Join(fleetpause.Set(tx), command.PauseBatchesAfterRestore(tx))
		}))
		runPending(t, agents[0], api.OutcomeSucceeded)
		noError(t, f.Commands.Advance(t.Context()))
		wantQueue(t, agents[1])
		wantBatch(t, getBatch(t, f, operation), api.BatchDone, 0, map[api.State]int{api.Lost: 3})

		// Explicit requests still take effect.
		_, err = f.Commands.ResumeBatch(t.Context(), api.ChangeBatchRequest{ID: resumed.ID})
		noError(t, err)
		createStopBatch(t, f, api.CreateBatchRequest{})
		wantQueue(t, agents[1], "stop", "stop")
		if !getBatch(t, f, restored.ID).PausedByRestore {
			t.Error("PausedByRestore = false, want true")
		}

		noError(t, f.Store.Update(t.Context(), fleetpause.Clear))
		noError(t, f.Commands.Advance(t.Context()))
		wantQueue(t, agents[1], "stop", "stop", "stop")
	})
}
