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

// crowd is nodes with one label.
func crowd(t *testing.T, f *servertest.Fleet, n int) (all []*servertest.Agent) {
	for i := range n {
		all = append(all, f.JoinWith(t, api.CreateJoinTokenRequest{Name: fmt.Sprintf("web-%02d", i), Labels: api.Labels{"role": "web"}}, api.JoinRequest{}))
	}
	f.Join(t, "other")
	return all
}

// stopAll is a batch for a crowd.
func stopAll(t *testing.T, f *servertest.Fleet, req api.CreateBatchRequest) api.Batch {
	t.Helper()
	req.Labels, req.Kind, req.Payload = api.Labels{"role": "web"}, "stop", json.RawMessage(`{"app_id": "app_1", "app": "web"}`)
	b, err := f.Commands.CreateBatch(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return b.Batch
}

// delivered is the commands that an agent finds.
func delivered(t *testing.T, a *servertest.Agent) []api.CommandStatus {
	t.Helper()
	a.Fetch(t)
	page, err := a.Commands.List(t.Context(), api.ListCommandsRequest{Node: a.ID, State: api.Delivered})
	if err != nil {
		t.Fatal(err)
	}
	return page.Items
}

// work has an agent carry out what it finds, and counts it.
func work(t *testing.T, a *servertest.Agent, status api.Outcome) int {
	t.Helper()
	found := delivered(t, a)
	for _, c := range found {
		a.Run(t, c.ID, api.Result{Status: status})
	}
	return len(found)
}

func batch(t *testing.T, f *servertest.Fleet, id string) api.Batch {
	t.Helper()
	b, err := f.Commands.GetBatch(t.Context(), api.BatchRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func wantBatch(t *testing.T, b api.Batch, state api.BatchState, waiting int, commands map[api.State]int) {
	t.Helper()
	if b.State != state || b.Waiting != waiting || fmt.Sprint(b.Commands) != fmt.Sprint(commands) || (b.EndedAt != nil) != state.Terminal() {
		t.Errorf("the batch is %s with %d nodes waiting, commands %v, ended %v; want %s, %d, %v", b.State, b.Waiting, b.Commands, b.EndedAt, state, waiting, commands)
	}
}

// No more commands are open than the batch allows, and each node gets one.
func TestBatchGoesInSteps(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		all := crowd(t, f, 5)
		b := stopAll(t, f, api.CreateBatchRequest{MaxParallel: 2})
		wantBatch(t, b, api.BatchRunning, 3, map[api.State]int{api.Queued: 2})
		for done := 0; done < len(all); {
			for _, a := range all {
				done += work(t, a, api.OutcomeSucceeded)
				now := batch(t, f, b.ID)
				if open := now.Nodes - now.Waiting - now.Commands[api.Succeeded]; open > 2 || now.Nodes != 5 {
					t.Fatalf("%d commands of %d are open", open, now.Nodes)
				}
			}
		}
		wantBatch(t, batch(t, f, b.ID), api.BatchDone, 0, map[api.State]int{api.Succeeded: 5})
		page, err := f.Commands.List(t.Context(), api.ListCommandsRequest{Batch: b.ID})
		if err != nil || len(page.Items) != 5 || page.Items[0].BatchID != b.ID {
			t.Errorf("its commands are %+v, %v", page.Items, err)
		}
		_, err = f.Commands.CancelBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
		servertest.WantCode(t, "a cancel after its end", err, api.BatchFinished)
	})
}

// Failures pause it; what failed before it was resumed does not pause it again.
func TestBatchPauses(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		all := crowd(t, f, 6)
		b := stopAll(t, f, api.CreateBatchRequest{MaxParallel: 1, MaxFailures: 2})
		work(t, all[0], api.OutcomeFailed)
		work(t, all[1], api.OutcomeRejected)
		wantBatch(t, batch(t, f, b.ID), api.BatchPaused, 4, map[api.State]int{api.Failed: 1, api.Rejected: 1})
		if n := work(t, all[2], api.OutcomeSucceeded); n != 0 {
			t.Errorf("a paused batch sent %d commands", n)
		}
		for range 2 {
			b, err := f.Commands.ResumeBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
			if err != nil {
				t.Fatal(err)
			}
			wantBatch(t, b, api.BatchRunning, 3, map[api.State]int{api.Failed: 1, api.Rejected: 1, api.Queued: 1})
		}
		work(t, all[2], api.OutcomeFailed)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: all[4].ID}); err != nil {
			t.Fatal(err)
		}
		work(t, all[3], api.OutcomeSucceeded) // after it comes the one that was revoked
		wantBatch(t, batch(t, f, b.ID), api.BatchRunning, 1, map[api.State]int{api.Failed: 2, api.Rejected: 2, api.Succeeded: 1})
		if err := f.Commands.Advance(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantBatch(t, batch(t, f, b.ID), api.BatchPaused, 1, map[api.State]int{api.Failed: 2, api.Rejected: 2, api.Succeeded: 1})
	})
}

// A cancel ends what no agent has taken; the rest says how it went.
func TestBatchIsCanceled(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		all := crowd(t, f, 4)
		b := stopAll(t, f, api.CreateBatchRequest{MaxParallel: 3})
		taken := delivered(t, all[0])[0].ID
		if err := all[0].Ack(t, taken); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			b, err := f.Commands.CancelBatch(t.Context(), api.ChangeBatchRequest{ID: b.ID})
			if err != nil {
				t.Fatal(err)
			}
			wantBatch(t, b, api.BatchCanceled, 1, map[api.State]int{api.Acked: 1, api.Canceled: 2})
		}
		all[0].Run(t, taken, api.Result{Status: api.OutcomeSucceeded})
		wantBatch(t, batch(t, f, b.ID), api.BatchCanceled, 1, map[api.State]int{api.Succeeded: 1, api.Canceled: 2})
	})
}

// Nodes that come while it runs have the command too, where that was asked for; and a
// server that ended in the middle goes on.
func TestBatchForLateJoiners(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		crowd(t, f, 2)
		with, without := stopAll(t, f, api.CreateBatchRequest{LateJoiners: true}), stopAll(t, f, api.CreateBatchRequest{})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "late", Labels: api.Labels{"role": "web", "zone": "a"}}, api.JoinRequest{})
		for range 2 {
			if err := f.Restarted().Commands.Advance(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		wantBatch(t, batch(t, f, with.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 3})
		wantBatch(t, batch(t, f, without.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 2})
		_, err := f.Commands.CreateBatch(t.Context(), api.CreateBatchRequest{
			Labels: api.Labels{"role": "none"}, Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
		})
		servertest.WantCode(t, "for nobody", err, api.NoNodeMatches)
		page, err := f.Commands.ListBatches(t.Context(), api.ListBatchesRequest{PageRequest: api.PageRequest{Limit: 1}})
		if err != nil || len(page.Items) != 1 || page.Items[0].ID != without.ID || page.Next != without.ID {
			t.Errorf("the newest is %+v, %v", page, err)
		}
	})
}

// A batch that ends while somebody looks for nodes that came late takes none of them: its
// command would never be sent.
func TestBatchEndsBeforeLateJoiners(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := crowd(t, f, 1)[0]
		b := stopAll(t, f, api.CreateBatchRequest{LateJoiners: true})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "late", Labels: api.Labels{"role": "web"}}, api.JoinRequest{})
		work(t, a, api.OutcomeSucceeded)
		if err := f.Commands.InviteLate(t.Context(), b); err != nil {
			t.Fatal(err)
		}
		wantBatch(t, batch(t, f, b.ID), api.BatchDone, 0, map[api.State]int{api.Succeeded: 1})
	})
}

// A batch that cannot go on, as of a kind that this version does not know, holds up no
// other.
func TestBatchThatIsStuck(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		crowd(t, f, 2)
		stuck, well := stopAll(t, f, api.CreateBatchRequest{MaxParallel: 1}), stopAll(t, f, api.CreateBatchRequest{MaxParallel: 1})
		f.Exec(t, `UPDATE batches SET max_parallel = 0`)
		f.Exec(t, `UPDATE batches SET kind = 'bygone' WHERE id = $1`, stuck.ID)
		if err := f.Commands.Advance(t.Context()); err == nil {
			t.Error("nobody is told")
		}
		wantBatch(t, batch(t, f, well.ID), api.BatchRunning, 0, map[api.State]int{api.Queued: 2})
	})
}

// Who waits is answered when the last command has ended.
func TestBatchIsAwaited(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		a := crowd(t, f, 1)[0]
		done := make(chan api.CreateBatchResponse)
		began := time.Now()
		go func() {
			res, err := f.Commands.CreateBatch(t.Context(), api.CreateBatchRequest{
				WriteOptions: api.WriteOptions{Wait: 30}, Labels: api.Labels{"role": "web"}, Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
			})
			if err != nil {
				t.Error(err)
			}
			done <- res
		}()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		work(t, a, api.OutcomeSucceeded)
		res := <-done
		if res.HTTPStatus() != 200 || time.Since(began) != 10*time.Second {
			t.Errorf("after %s it is %d: %+v", time.Since(began), res.HTTPStatus(), res.Batch)
		}
	})
}
