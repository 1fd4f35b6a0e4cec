package operation_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func queueCreate(t *testing.T, f *servertest.Fleet, name string) api.Operation {
	t.Helper()
	op, err := f.QueueDatabase(t, api.CreateDatabaseRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return op
}

func TestGetWaitsUntilOperationEnds(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		agent := f.JoinDatabaseNode(t, "db-1")
		op, start := queueCreate(t, f, "orders"), time.Now()
		done := make(chan api.Operation)
		go func() {
			op, err := f.Operations.Get(t.Context(), api.OperationRequest{ID: op.ID, Wait: 60})
			if err != nil {
				t.Error(err)
			}
			done <- op
		}()
		synctest.Wait()
		agent.Run(t, op.CommandID, api.Result{Status: api.OutcomeSucceeded})
		if got := <-done; got.State != api.OperationSucceeded || time.Since(start) >= time.Minute {
			t.Errorf("Get() = %s after %v, want succeeded without a timeout", got.State, time.Since(start))
		}
	})
}

func TestExpiredCommandFailsOperation(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.JoinDatabaseNode(t, "db-1")
		op := queueCreate(t, f, "orders")
		f.Clock.Advance(api.DefaultCommandTTL)
		if err := f.Commands.Expire(t.Context()); err != nil {
			t.Fatal(err)
		}
		const want = "the db.provision command expired before node db-1 accepted it"
		if got := f.Operation(t, op.ID); got.State != api.OperationFailed || got.Error != want {
			t.Errorf("operation is %s (%s), want failed (%s)", got.State, got.Error, want)
		}
	})
}

func TestListAndPrune(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.JoinDatabaseNode(t, "db-1").CreateDatabase(t, "finished")
		queueCreate(t, f, "pending")
		check := func(filter api.SubjectFilter, want ...string) {
			t.Helper()
			page, err := f.Operations.List(t.Context(), api.ListOperationsRequest{SubjectFilter: filter})
			var got []string
			for _, op := range page.Items {
				got = append(got, op.Subject.Database)
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("List(%+v) = %v, %v; want %v", filter, got, err, want)
			}
		}
		check(api.SubjectFilter{Node: "db-1"}, "pending", "finished")
		check(api.SubjectFilter{Database: "finished"}, "finished")
		check(api.SubjectFilter{Type: api.SubjectVolume})

		f.Clock.Advance(2 * time.Hour)
		if err := f.Operations.Prune(t.Context(), store.Retention{Age: time.Hour, Rows: 1000}); err != nil {
			t.Fatal(err)
		}
		check(api.SubjectFilter{}, "pending")
	})
}
