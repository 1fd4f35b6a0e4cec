package database

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// TestRecoverWithoutServerBackup follows docs/disaster-recovery.md, "The server is
// lost without a backup".
func TestRecoverWithoutServerBackup(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, 10)
	want := ledgerChecksum(b)
	b.Write("key.txt", "secret-file")
	b.Write("compose.yaml", `
name: shop
services:
  web: {image: `+testbed.BusyBox+`, volumes: ["data:/data"], secrets: [key]}
volumes: {data: }
secrets: {key: {file: key.txt}}
`)
	b.Beckon("deploy", "--node", "node-1")
	b.Exec("shop", "web", "echo order >/data/orders")

	b.Server.Stop()
	if err := os.RemoveAll(b.Server.DataDir); err != nil {
		t.Fatal(err)
	}
	b.Write("key.txt", "lost")
	b.Engine.Docker("cp", b.Container("shop", "web")+":/run/secrets/key", filepath.Join(b.Dir, "key.txt"))

	b.Server.Start("")
	b.Node.RejoinUnknown()
	b.Node.Start("")
	b.WaitForDatabaseFeature()

	oldDatabase := b.Engine.Docker("ps", "--quiet", "--filter", "name=_db_")
	dump := filepath.Join(b.Dir, "orders.dump")
	b.Shell("docker -H " + b.Engine.Host + " exec " + oldDatabase + " pg_dump --format=custom --username=app app >" + dump)
	b.CreateDatabase("orders")
	b.Beckon("db", "import", "orders", dump)
	b.DeployClient("orders")
	expectLedger(t, b, want)

	if out := b.Beckon("orphan", "list"); !strings.Contains(out, "shop") {
		t.Errorf("orphan list = %q, want the app that is not deployed yet", out)
	}
	b.Beckon("deploy", "--node", "node-1")
	b.WaitForStatus("shop", api.AppRunning, 1)
	if got := b.Exec("shop", "web", "echo $(cat /data/orders /run/secrets/key)"); got != "order secret-file" {
		t.Errorf("the app sees %q, want its volume and its secret", got)
	}
}
