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

func clientPassword(b *testbed.Database) string {
	return b.Exec("client", "psql", `echo "$PGPASSWORD"`)
}

func TestRotationRedeploysLinkedApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	old := clientPassword(b)

	const special = `p@ss:w/rd #?%'"$x\`
	b.Write("password", special+"\n")
	b.Beckon("db", "rotate-password", "orders", "--password-file", "password")
	b.SQL("SELECT 1")
	out := b.Exec("client", "psql", "PGPASSWORD="+old+" psql -Xc 'SELECT 1' 2>&1 || true")
	if !strings.Contains(out, "password authentication failed") {
		t.Errorf("connecting with the old password printed %q, want an authentication failure", out)
	}

	b.Beckon("app", "stop", "client")
	b.Beckon("db", "rotate-password", "orders")
	b.WaitForStatus("client", api.AppStopped, 0)
	b.Beckon("app", "start", "client")
	b.SQL("SELECT 1")
}

// The server is restored from a backup that predates both the database and its app.
func TestRestoredServerRecoversDatabaseAndApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.Beckon("backup", "server.backup", "--data", b.Server.DataDir)
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	b.SQL("CREATE TABLE answer AS SELECT 42")
	old := clientPassword(b)

	b.Server.Stop()
	b.Beckon("restore", "server.backup", "--data", b.Server.DataDir, "--replace")
	b.Server.Start("")
	waitForWarnings := func(want string) {
		t.Helper()
		wait.For(t, "the database's warnings", func() error {
			d, err := testfleet.Call(b.Server, api.GetDatabase, api.DatabaseRequest{Database: "orders"})
			if err == nil && !strings.Contains(fmt.Sprint(d.Warnings), want) {
				err = fmt.Errorf("warnings are %q, want %q", d.Warnings, want)
			}
			return err
		})
	}
	waitForWarnings("app client is an orphan")
	b.Beckon("fleet", "resume")
	b.Beckon("orphan", "adopt", testfleet.Must(b.Server, api.ListOrphans, api.ListOrphansRequest{}).Items[0].ID)
	waitForWarnings("beckon db update orders --allow client")
	b.SQL("SELECT 1")

	b.Beckon("db", "update", "orders", "--allow", "client")
	wait.For(t, "the app to be redeployed", func() error {
		all := testfleet.Must(b.Server, api.ListDeployments, api.ListDeploymentsRequest{}).Items
		if len(all) != 2 || all[0].State != api.DeploymentRunning {
			return fmt.Errorf("deployments are %+v", all)
		}
		return nil
	})
	if got := b.SQL("SELECT * FROM answer"); got != "42" || clientPassword(b) == old {
		t.Errorf("the app read %q with password %q, want 42 and a new password", got, clientPassword(b))
	}
}
