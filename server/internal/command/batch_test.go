package command_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// joinWebNodes joins and returns n nodes labeled role=web. It also joins one
// unlabeled node.
func joinWebNodes(t *testing.T, f *servertest.Fleet, n int) (agents []*servertest.Agent) {
	for i := range n {
		token := api.CreateJoinTokenRequest{Name: fmt.Sprintf("web-%02d", i), Labels: api.Labels{"role": "web"}}
		agents = append(agents, f.JoinWith(t, token, api.JoinRequest{}))
	}
	f.Join(t, "other")
	return agents
}

// createStopBatch creates a batch of stop commands for the nodes labeled
// role=web.
func createStopBatch(t *testing.T, f *servertest.Fleet, req api.CreateBatchRequest) api.Batch {
	t.Helper()
	req.Labels = api.Labels{"role": "web"}
	req.Kind = "stop"
	req.Payload = json.RawMessage(`{"app_id": "app_1", "app": "web"}`)
	b, err := f.Commands.CreateBatch(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return b.Batch
}

// fetchDelivered fetches the agent's commands and returns their statuses.
func fetchDelivered(t *testing.T, a *servertest.Agent) []api.CommandStatus {
	t.Helper()
	a.Fetch(t)
	page, err := a.Commands.List(t.Context(), api.ListCommandsRequest{Node: a.ID, State: api.Delivered})
	if err != nil {
		t.Fatal(err)
	}
	return page.Items
}

// runPending runs the agent's pending commands with the given outcome and
// returns how many there were.
func runPending(t *testing.T, a *servertest.Agent, status api.Outcome) int {
	t.Helper()
	commands := fetchDelivered(t, a)
	for _, c := range commands {
		a.Run(t, c.ID, api.Result{Status: status})
	}
	return len(commands)
}

func getBatch(t *testing.T, f *servertest.Fleet, id string) api.Batch {
	t.Helper()
	b, err := f.Commands.GetBatch(t.Context(), api.BatchRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func wantBatch(t *testing.T, b api.Batch, state api.BatchState, waiting int, commands map[api.State]int) {
	t.Helper()
	if b.State != state || b.Waiting != waiting ||
		fmt.Sprint(b.Commands) != fmt.Sprint(commands) || (b.EndedAt != nil) != state.Terminal() {
		t.Errorf("batch = %s, %d waiting, commands %v, ended at %v; want %s, %d, %v",
			b.State, b.Waiting, b.Commands, b.EndedAt, state, waiting, commands)
	}
}

func TestBatchRespectsMaxParallel(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		agents := joinWebNodes(t, f, 5)
		b := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 2})
		wantBatch(t, b, api.BatchRunning, 3, map[api.State]int{api.Queued: 2})
		for done := 0; done < len(agents); {
			for _, a := range agents {
				done += runPending(t, a, api.OutcomeSucceeded)
				current := getBatch(t, f, b.ID)
				open := current.Nodes - current.Waiting - current.Commands[api.Succeeded]
				if open > 2 || current.Nodes != 5 {
					t.Fatalf("got %d open commands and %d nodes, want at most 2 and exactly 5", open, current.Nodes)
				}
			}
		}
		wantBatch(t, getBatch(t, f, b.ID), api.BatchDone, 0, map[api.State]int{api.Succeeded: 5})
		page, err := f.Commands.List(t.Context(), api.ListCommandsRequest{Batch: b.ID})
		if err != nil || len(page.Items) != 5 || page.Items[0].BatchID != b.ID {
			t.Errorf("List() = %+v, %v; want the batch's 5 commands", page.Items, err)
		}
		_, err = f.Commands.CancelBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
		servertest.WantCode(t, "canceling a finished batch", err, api.BatchFinished)
	})
}

// Failures from before a batch was resumed do not count toward the next pause.
func TestBatchPausesAtMaxFailures(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		agents := joinWebNodes(t, f, 6)
		b := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1, MaxFailures: 2})
		runPending(t, agents[0], api.OutcomeFailed)
		runPending(t, agents[1], api.OutcomeRejected)
		wantBatch(t, getBatch(t, f, b.ID), api.BatchPaused, 4, map[api.State]int{api.Failed: 1, api.Rejected: 1})
		if n := runPending(t, agents[2], api.OutcomeSucceeded); n != 0 {
			t.Errorf("paused batch sent %d commands, want 0", n)
		}
		for range 2 {
			b, err := f.Commands.ResumeBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
			if err != nil {
				t.Fatal(err)
			}
			wantBatch(t, b, api.BatchRunning, 3, map[api.State]int{api.Failed: 1, api.Rejected: 1, api.Queued: 1})
		}
		runPending(t, agents[2], api.OutcomeFailed)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: agents[4].ID}); err != nil {
			t.Fatal(err)
		}
		runPending(t, agents[3], api.OutcomeSucceeded) // the revoked node is next
		wantBatch(t, getBatch(t, f, b.ID), api.BatchRunning, 1, map[api.State]int{
			api.Failed: 2, api.Rejected: 2, api.Succeeded: 1,
		})
		if err := f.Commands.Advance(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantBatch(t, getBatch(t, f, b.ID), api.BatchPaused, 1, map[api.State]int{
			api.Failed: 2, api.Rejected: 2, api.Succeeded: 1,
		})
	})
}

// Canceling a batch cancels its unacked commands. Acked ones still report
// results.
func TestCancelBatch(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		agents := joinWebNodes(t, f, 4)
		b := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 3})
		acked := fetchDelivered(t, agents[0])[0].ID
		if err := agents[0].Ack(t, acked); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			b, err := f.Commands.CancelBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
			if err != nil {
				t.Fatal(err)
			}
			wantBatch(t, b, api.BatchCanceled, 1, map[api.State]int{api.Acked: 1, api.Canceled: 2})
		}
		agents[0].Run(t, acked, api.Result{Status: api.OutcomeSucceeded})
		wantBatch(t, getBatch(t, f, b.ID), api.BatchCanceled, 1, map[api.State]int{api.Succeeded: 1, api.Canceled: 2})
	})
}

// With LateJoiners, nodes that join during a batch get the command too, even
// after a server restart.
func TestBatchIncludesLateJoiners(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		joinWebNodes(t, f, 2)
		with := createStopBatch(t, f, api.CreateBatchRequest{LateJoiners: true})
		without := createStopBatch(t, f, api.CreateBatchRequest{})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "late", Labels: api.Labels{"role": "web", "zone": "a"}},
			api.JoinRequest{})
		for range 2 {
			if err := f.Restarted().Commands.Advance(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		wantBatch(t, getBatch(t, f, with.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 3})
		wantBatch(t, getBatch(t, f, without.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 2})
		_, err := f.Commands.CreateBatch(t.Context(), api.CreateBatchRequest{
			Labels:  api.Labels{"role": "none"},
			Kind:    "stop",
			Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
		})
		servertest.WantCode(t, "no matching nodes", err, api.NoNodeMatches)
		page, err := f.Commands.ListBatches(t.Context(), api.ListBatchesRequest{PageRequest: api.PageRequest{Limit: 1}})
		if err != nil || len(page.Items) != 1 || page.Items[0].ID != without.ID || page.Next != without.ID {
			t.Errorf("ListBatches() = %+v, %v; want the newest batch and a cursor", page, err)
		}
	})
}

// A batch that finishes while Advance is running must not gain nodes, because
// their commands would never be sent.
func TestFinishedBatchIgnoresLateJoiners(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := joinWebNodes(t, f, 1)[0]
		b := createStopBatch(t, f, api.CreateBatchRequest{LateJoiners: true})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "late", Labels: api.Labels{"role": "web"}}, api.JoinRequest{})
		runPending(t, a, api.OutcomeSucceeded)
		if err := f.Commands.AddLateJoiners(t.Context(), b); err != nil {
			t.Fatal(err)
		}
		wantBatch(t, getBatch(t, f, b.ID), api.BatchDone, 0, map[api.State]int{api.Succeeded: 1})
	})
}

func TestFailingBatchDoesNotBlockOthers(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		joinWebNodes(t, f, 2)
		stuck := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1})
		healthy := createStopBatch(t, f, api.CreateBatchRequest{MaxParallel: 1})
		f.Exec(t, `UPDATE batches SET max_parallel = 0`)
		f.Exec(t, `UPDATE batches SET kind = 'unsupported' WHERE id = $1`, stuck.ID)
		if err := f.Commands.Advance(t.Context()); err == nil {
			t.Error("Advance() = nil, want an error for the unsupported kind")
		}
		wantBatch(t, getBatch(t, f, healthy.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 2})
	})
}

func TestCreateBatchWaitsForCompletion(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := joinWebNodes(t, f, 1)[0]
		done := make(chan api.CreateBatchResponse)
		start := time.Now()
		go func() {
			res, err := f.Commands.CreateBatch(t.Context(), api.CreateBatchRequest{
				WriteOptions: api.WriteOptions{Wait: 30},
				Labels:       api.Labels{"role": "web"},
				Kind:         "stop",
				Payload:      json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
			})
			if err != nil {
				t.Error(err)
			}
			done <- res
		}()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		runPending(t, a, api.OutcomeSucceeded)
		res := <-done
		if res.HTTPStatus() != 200 || time.Since(start) != 10*time.Second {
			t.Errorf("CreateBatch() returned after %s with status %d, want 10s and 200: %+v",
				time.Since(start), res.HTTPStatus(), res.Batch)
		}
	})
}
