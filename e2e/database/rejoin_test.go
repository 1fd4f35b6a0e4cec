package database

import (
	"fmt"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestRejoinedNodeTakesOverDatabase(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, 100)
	backedUp := ledgerChecksum(b)
	b.Beckon("backup", "schedule", "set", "nightly", "--cron", "@yearly", "--database", "orders", "--local-only")
	b.Beckon("backup", "schedule", "run", "nightly")
	localBackup := testfleet.Must(b.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
	writeLedger(b, 10)
	want := ledgerChecksum(b)
	orders := api.DatabaseRequest{Database: "orders"}
	id := testfleet.Must(b.Server, api.GetDatabase, orders).ID
	container := b.Container(id, "beckon-postgres")

	b.Node.Rejoin()
	b.Node.Rejoin()
	b.Node.Start("")
	b.WaitForDatabaseFeature()
	waitForOrders(t, b, api.DatabaseRunning)
	b.Beckon("deploy", "client", "--node", "node-1")
	expectLedger(t, b, want)
	if got := b.Containers(id, "beckon-postgres"); !slices.Equal(got, []string{container}) {
		t.Errorf("containers of the database = %v, want only the original, %s", got, container)
	}

	b.Beckon("backup", "schedule", "run", "nightly")
	newBackup := testfleet.Must(b.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
	b.Beckon("db", "restore", "orders", localBackup.ID)
	expectLedger(t, b, backedUp)
	b.Beckon("db", "restore", "orders", newBackup.ID)
	expectLedger(t, b, want)
	b.Beckon("db", "rotate-password", "orders")
	expectLedger(t, b, want)
}

func TestRevokedNodeRejoinsAndTakesOverDatabase(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, 10)
	want := ledgerChecksum(b)

	b.Beckon("node", "revoke", "node-1")
	if _, err := b.Node.Process.Wait(wait.Timeout); err != nil { // it cleans up before it exits
		t.Fatal(err)
	}
	b.Node.Rejoin()
	b.Node.Start("")
	b.WaitForDatabaseFeature()
	waitForOrders(t, b, api.DatabaseRunning)
	b.Beckon("deploy", "client", "--node", "node-1")
	expectLedger(t, b, want)
}

// waitForOrders waits until the database "orders" has the given state on b's node.
func waitForOrders(t *testing.T, b *testbed.Database, state api.DatabaseState) {
	t.Helper()
	wait.For(t, "the database to be "+string(state), func() error {
		db := testfleet.Must(b.Server, api.GetDatabase, api.DatabaseRequest{Database: "orders"})
		if db.NodeID != b.Node.ID || db.State != state {
			return fmt.Errorf("database is %s on %s", db.State, db.NodeID)
		}
		return nil
	})
}
