package database

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// confidentialTable is a name that appears uncompressed in every dump format.
const confidentialTable = "confidential_ledger"

// writeLedger adds rows of random data, which take about 500 bytes each in a backup.
func writeLedger(b *testbed.Database, rows int) {
	b.SQL(fmt.Sprintf(`
		CREATE TABLE IF NOT EXISTS %[1]s (id serial PRIMARY KEY, entry text NOT NULL);
		INSERT INTO %[1]s (entry)
		SELECT 'confidential entry ' || string_agg(md5(random()::text), '')
		FROM generate_series(0, %[2]d * 28 - 1) n GROUP BY n / 28`, confidentialTable, rows))
}

// ledgerChecksum returns the number of rows, their digest and the sequence's value.
func ledgerChecksum(b *testbed.Database) string {
	return b.SQL(fmt.Sprintf(`
		SELECT count(*), md5(string_agg(id || entry, '' ORDER BY id)), (SELECT last_value FROM %[1]s_id_seq)
		FROM %[1]s`, confidentialTable))
}

func expectLedger(t *testing.T, b *testbed.Database, want string) {
	t.Helper()
	if got := ledgerChecksum(b); got != want {
		t.Fatalf("ledger checksum = %s, want %s", got, want)
	}
}

// destroyNode kills a node and deletes its state, including its local backups.
func destroyNode(t *testing.T, b *testbed.Database) {
	t.Helper()
	b.Engine.Kill()
	b.Node.Process.Kill()
	if err := os.RemoveAll(b.Node.State); err != nil {
		t.Fatal(err)
	}
}

// recoverOrders follows the guide for a lost node: it recreates the database
// "orders" on b's node from its newest backup, and moves the client app there.
func recoverOrders(b *testbed.Database) {
	b.Beckon("node", "revoke", "node-1")
	b.Beckon("db", "remove", "orders")
	b.CreateDatabase("orders", "--from-backup", "orders:latest")
	b.DeployClient("orders")
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, 100)
	want := ledgerChecksum(b)
	b.Beckon("db", "backup", "orders")
	writeLedger(b, 1)
	b.Beckon("db", "restore", "orders", "latest")
	expectLedger(t, b, want)
}

func TestRecoverFromLostNode(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	for _, version := range []int{15, 17} {
		for _, intercept := range []bool{false, true} {
			t.Run(fmt.Sprintf("version=%d,proxy=%t", version, intercept), func(t *testing.T) {
				testLostNode(t, testbed.DatabaseConfig{Version: version, Intercept: intercept})
			})
		}
	}
}

func testLostNode(t *testing.T, cfg testbed.DatabaseConfig) {
	first := testbed.NewDatabase(t, suite.BinDir(t), cfg)
	first.CreateDatabase("orders")
	first.DeployClient("orders")
	passwords := []string{first.Exec("client", "psql", "echo $PGPASSWORD")}

	// An import sends rows as plain text, unlike a backup, which compresses them.
	first.Write("seed.sql", fmt.Sprintf(`CREATE TABLE %[1]s (id serial PRIMARY KEY, entry text NOT NULL);
		INSERT INTO %[1]s (entry) VALUES ('confidential entry');`, confidentialTable))
	first.Beckon("db", "import", "orders", "seed.sql")
	writeLedger(first, 8000)
	want := ledgerChecksum(first)
	first.Beckon("db", "backup", "orders")
	backup := testfleet.Must(first.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
	if backup.SizeBytes < 3<<20 {
		t.Fatalf("the backup has %d bytes, want several times the proxy's body limit", backup.SizeBytes)
	}
	destroyNode(t, first)

	second := first.AddNode("node-2")
	recoverOrders(second)
	expectLedger(t, second, want)
	if got := second.SQL("SHOW server_version"); !strings.HasPrefix(got, fmt.Sprint(cfg.Version, ".")) {
		t.Errorf("server version = %s, want %d", got, cfg.Version)
	}
	passwords = append(passwords, second.Exec("client", "psql", "echo $PGPASSWORD"))
	second.Beckon("db", "export", "orders", "orders.dump")

	recordings := map[string]string{
		"the logs": first.Server.Logs(), "the data directory": readTree(t, first.Server.DataDir),
	}
	if cfg.Intercept {
		traffic := first.Proxy.Traffic()
		if int64(len(traffic)) < 3*backup.SizeBytes {
			t.Errorf("the proxy saw %d bytes, want the copy, the restore and the export", len(traffic))
		}
		recordings["the proxy's recording"] = traffic
	}
	for name, content := range recordings {
		for _, secret := range append(passwords, "confidential entry", confidentialTable) {
			if strings.Contains(content, secret) {
				t.Errorf("found %q in %s", secret, name)
			}
		}
	}
}

// readTree returns the concatenated content of all regular files in a directory.
func readTree(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var data []byte
			data, err = os.ReadFile(path)
			all.Write(data)
		}
		if os.IsNotExist(err) { // the server deletes finished transfers
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// The server and the node are both lost, and only the S3 bucket and the passphrase
// remain. The database's newest backup is more recent than the server's backup.
func TestRecoverFromLostServerAndNode(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	s3 := s3server.New(t)
	storage := []string{
		"--backup-storage", "s3://" + s3.Bucket + "/fleet", "--s3-endpoint", s3.Endpoint, "--s3-region", s3.Region,
	}
	first := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{ServerFlags: storage, ServerEnv: s3.Env()})
	first.CreateDatabase("orders")
	first.DeployClient("orders")
	writeLedger(first, 100)
	first.Beckon("db", "backup", "orders")
	first.Write("passphrase", "correct horse battery staple\n")
	first.Beckon("backup", "schedule", "set", "server", "--cron", "@daily", "--server",
		"--passphrase-file", "passphrase")
	first.Beckon("backup", "schedule", "run", "server")
	writeLedger(first, 100)
	want := ledgerChecksum(first)
	first.Beckon("db", "backup", "orders")
	if strings.Contains(readTree(t, s3.Dir), confidentialTable) {
		t.Error("the bucket holds an unencrypted backup")
	}

	destroyNode(t, first)
	server := first.Server
	server.ServerProcess.Kill()
	if err := os.RemoveAll(server.DataDir); err != nil {
		t.Fatal(err)
	}
	first.Env = s3.Env()
	first.Beckon(append([]string{"restore", "latest", "--data", server.DataDir, "--passphrase-file", "passphrase"},
		storage...)...)
	server.Start("")
	wait.For(t, "the server to find the newer backup", func() error {
		req := api.ListBackupsRequest{SubjectFilter: api.SubjectFilter{Database: "orders"}}
		if backups := testfleet.Must(server, api.ListBackups, req).Items; len(backups) != 2 {
			return fmt.Errorf("backups are %+v", backups)
		}
		return nil
	})

	second := first.AddNode("node-2")
	recoverOrders(second)
	expectLedger(t, second, want)
}

// A backup succeeds while S3 is down, and its off-node copy is made when S3 is back.
func TestCopyIsRetriedAfterStorageOutage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	s3 := s3server.New(t)
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{
		ServerFlags: []string{"--backup-storage", "s3://" + s3.Bucket, "--s3-endpoint", s3.Endpoint},
		ServerEnv:   s3.Env(),
	})
	b.CreateDatabase("orders")
	s3.Stop()
	b.Beckon("db", "backup", "orders")
	orders := api.DatabaseRequest{Database: "orders"}
	db := testfleet.Must(b.Server, api.GetDatabase, orders)
	if db.Backups.LastBackupAt == nil || db.Backups.LastCopyAt != nil || len(db.Warnings) == 0 {
		t.Fatalf("database = %+v, want a backup that exists only on the node, and a warning", db)
	}
	s3.Start()
	wait.For(t, "the copy", func() error {
		if db = testfleet.Must(b.Server, api.GetDatabase, orders); db.Backups.LastCopyAt == nil {
			return fmt.Errorf("backups are %+v", db.Backups)
		}
		return nil
	})
	backup := testfleet.Must(b.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
	b.Beckon("backup", "verify", backup.ID)
	db = testfleet.Must(b.Server, api.GetDatabase, orders)
	if db.Backups.LastVerifiedAt == nil || len(db.Warnings) > 0 {
		t.Fatalf("database = %+v, want a verified backup and no warning", db)
	}
}

func TestRestoredServerDetectsRemovedDatabase(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.Write("passphrase", "correct horse battery staple\n")
	b.Beckon("backup", "server.bak", "--data", b.Server.DataDir, "--passphrase-file", "passphrase")
	b.Beckon("db", "remove", "orders")

	b.Server.ServerProcess.Kill()
	b.Beckon("restore", "server.bak", "--replace", "--data", b.Server.DataDir, "--passphrase-file", "passphrase")
	b.Server.Start("")
	waitForOrders(t, b, api.DatabaseStopped)
	db := testfleet.Must(b.Server, api.GetDatabase, api.DatabaseRequest{Database: "orders"})
	if !strings.Contains(db.Message, "beckon db remove orders") {
		t.Errorf("message = %q, want the command that removes the database", db.Message)
	}
	b.Beckon("db", "remove", "orders")
	waitForOrders(t, b, api.DatabaseRemoved)
}
