package database

import (
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// The agent reports a database's usage and log and enforces its storage limit.
// After a power failure, a running database restarts and a stopped one stays stopped,
// even while the agent is down.
func TestDatabaseSupervision(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders", "--storage", "16MiB", "--memory", "128MiB")
	b.CreateDatabase("archive")
	b.Beckon("db", "stop", "archive")
	b.DeployClient("orders")
	waitForReport := func(name, what string, ok func(api.Database) bool) {
		t.Helper()
		wait.For(t, name+" to be "+what, func() error {
			db, err := testfleet.Call(b.Server, api.GetDatabase, api.DatabaseRequest{Database: name})
			if err == nil && !ok(db) {
				err = fmt.Errorf("database is %+v", db)
			}
			return err
		})
	}

	b.SQL("CREATE TABLE t (s text CHECK (s <> 'card-4111'))")
	if _, err := b.TrySQL("INSERT INTO t VALUES ('card-4111')"); err == nil {
		t.Fatal("the check constraint was ignored")
	}
	b.SQL("INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 10000)")
	waitForReport("orders", "read-only", func(db api.Database) bool {
		return db.ReadOnly && *db.UsedBytes >= db.StorageBytes && strings.Contains(db.Message, "storage limit")
	})
	if log := b.Beckon("db", "logs", "orders"); !strings.Contains(log, "violates check constraint") ||
		strings.Count(log, "ready to accept connections") != 1 || strings.Contains(log, "card-4111") {
		t.Errorf("want one start and the error without its row, but the log is:\n%s", log)
	}
	b.Beckon("db", "update", "orders", "--storage", "1GiB")
	b.SQL("INSERT INTO t VALUES ('last')")

	client := b.Container("client", "psql")
	b.Engine.Kill()
	b.Node.Process.Kill()
	b.Engine.Start()
	b.Engine.Docker("start", client) // it has no restart policy
	waitForRow := func() {
		t.Helper()
		wait.For(t, "the app to read its last write", func() error {
			out, err := b.TrySQL("SELECT count(*) FROM t WHERE s = 'last'")
			if err == nil && out != "1" {
				t.Fatalf("found %s rows, want 1", out)
			}
			return err
		})
	}
	waitForRow()
	running := strings.Fields(b.Engine.Docker("ps", "-q", "--filter", "label=beckon.service=beckon-postgres"))
	if len(running) != 1 {
		t.Fatalf("running database containers = %v, want only that of orders", running)
	}

	b.Engine.Docker("rm", "--force", running[0])
	b.Node.Start("")
	waitForRow()
	waitForReport("orders", "writable", func(db api.Database) bool {
		return db.State == api.DatabaseRunning && !db.ReadOnly
	})
	waitForReport("archive", "stopped", func(db api.Database) bool { return db.State == api.DatabaseStopped })
}
