package database_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// rejoin joins a new node with a token that makes it the replacement of the fixture's
// node, and switches the fixture to the new node.
func (f *fixture) rejoin() {
	f.Agent = f.JoinWith(f.t, api.CreateJoinTokenRequest{Replaces: f.ID}, api.JoinRequest{})
	f.OfferDatabases(f.t)
}

// reportFrom reports the database as running on the given node.
func (f *fixture) reportFrom(a *servertest.Agent) error {
	status := f.status(api.DatabaseRunning)
	status.Spec = new(api.CreateDatabaseRequest{Name: "orders"}.Spec())
	return a.ReportDatabases(f.t, api.DatabaseReport{Databases: []api.DatabaseStatus{status}})
}

func TestReplacementTakesOverDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		stop := f.stop().must(t)
		var waiting api.Operation
		f.check(f.Store.Update(f.ctx, func(tx *store.Tx) (err error) {
			waiting, err = operation.Create(tx, api.Operation{
				Kind: api.OperationRestore, Subject: stop.Subject, WaitingOn: "a copy",
			})
			return err
		}))
		f.rejoin()
		f.rejoin()
		f.report()
		equal(t, "state until the node reports the database", f.get().State, api.DatabaseLost)

		f.check(f.reportFrom(f.Agent))
		equal(t, "state", f.get().State, api.DatabaseRunning)
		equal(t, "node", f.get().NodeID, f.ID)
		equal(t, "events", f.EventKinds(t, f.id), []string{"database_lost", "database_adopted", "database_running"})
		equal(t, "queued operation", f.Operation(t, stop.ID).State, api.OperationFailed)
		equal(t, "waiting operation", f.Operation(t, waiting.ID).State, api.OperationFailed)

		d := f.deploy("shop", linkedApp("orders")).must(t).Items[0]
		equal(t, "password of the app", f.runDeploy(d.CommandID, api.InstanceRunning)[0].Password, f.password)
	})
}

func TestReplacementOfRevokedNodeTakesOverDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.revoke()
		next := f.JoinWith(t, api.CreateJoinTokenRequest{Replaces: "db-1"}, api.JoinRequest{})
		f.check(f.reportFrom(next))
		db := f.get()
		equal(t, "state", db.State, api.DatabaseRunning)
		equal(t, "node", []string{db.NodeID, db.Node}, []string{next.ID, "db-1"})
	})
}

func TestOnlyOneReplacementTakesOverDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		sibling := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "db-2", Replaces: f.ID}, api.JoinRequest{})
		unrelated := f.JoinWith(t, api.CreateJoinTokenRequest{Replaces: f.Join(t, "db-3").ID}, api.JoinRequest{})
		f.rejoin()
		servertest.WantCode(t, "replacement of another node", f.reportFrom(unrelated), api.NotOwner)
		equal(t, "state", f.get().State, api.DatabaseLost)

		f.check(f.reportFrom(f.Agent))
		try(sibling.Approve(t)).must(t)
		servertest.WantCode(t, "second replacement", f.reportFrom(sibling), api.NotOwner)
		equal(t, "node", f.get().NodeID, f.ID)
	})
}

func TestTakeoverAppliesPendingPassword(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		oldPassword := f.password
		f.rotate().must(t)
		f.rejoin()
		f.reconcile()
		f.check(f.reportFrom(f.Agent))
		f.provision(f.reconcile("db.provision")[0].ID)
		if f.password == oldPassword {
			t.Error("the node received the password from before the rotation")
		}
	})
}

func TestRemovedDatabaseIsNotTakenOver(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		wantEvents := func(when string, want int) {
			t.Helper()
			kinds := slices.DeleteFunc(f.EventKinds(t, f.id), func(k string) bool { return k != "database_unmanaged" })
			equal(t, "database_unmanaged events "+when, len(kinds), want)
		}
		f.rejoin()
		f.remove(false).must(t)
		for range 2 {
			servertest.WantCode(t, "report", f.reportFrom(f.Agent), api.NotOwner)
		}
		equal(t, "state", f.get().State, api.DatabaseRemoved)
		wantEvents("after two reports", 1)

		f.CreateDatabase(t, "orders")
		servertest.WantCode(t, "report", f.reportFrom(f.Agent), api.NotOwner)
		wantEvents("once the name is reused", 2)

		f.advanceClock(api.DatabasePurgeDelay + time.Minute)
		f.reconcile() // sends no purge command to the node
		equal(t, "records after the purge", f.Count(t, `FROM databases`), 1)
		f.check(f.reportFrom(f.Agent))
		wantEvents("after the purge", 3)
	})
}
