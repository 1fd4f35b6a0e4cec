package database

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// swapCrashPoint is the first crash point at which an app sees the new data.
const swapCrashPoint = "database swapped"

// The crash points in agent/internal/postgres (named places where a test can kill the
// agent), grouped by the command that reaches them.
var (
	createCrashPoints  = []string{"database container started", "database provisioned"}
	replaceCrashPoints = []string{
		"database scratch created", "database loaded", "database dumped", "database safety backup taken",
		swapCrashPoint,
	}
	removeCrashPoints = []string{
		"database dumped", "database final backup taken", "database removal stored",
		"database container removed", "database volume removed",
	}
)

func TestKillMatrixCoversDatabases(t *testing.T) {
	tested := slices.Concat(createCrashPoints, replaceCrashPoints, removeCrashPoints)
	for _, point := range repofile.CrashPoints(t, "agent/internal/postgres") {
		if !slices.Contains(tested, point) {
			t.Errorf("no test kills the agent at crash point %q", point)
		}
	}
}

// newLedgerDatabase returns a testbed with a client app and the database "orders",
// whose ledger table has the given number of rows. It also returns the table's checksum.
// The database has one backup, which is also exported to orders.dump.
func newLedgerDatabase(t *testing.T, rows int) (b *testbed.Database, checksum string) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b = testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, rows)
	b.Beckon("db", "export", "orders", "orders.dump")
	return b, ledgerChecksum(b)
}

// newestBackup returns the newest backup of the given kind.
func newestBackup(t *testing.T, b *testbed.Database, kind api.BackupKind) api.Backup {
	t.Helper()
	backups := testfleet.Must(b.Server, api.ListBackups, api.ListBackupsRequest{}).Items
	i := slices.IndexFunc(backups, func(b api.Backup) bool { return b.Kind == kind })
	if i < 0 || backups[i].State != api.BackupSucceeded {
		t.Fatalf("backups are %+v, want a successful %s backup", backups, kind)
	}
	return backups[i]
}

func expectNoScratchDatabase(t *testing.T, b *testbed.Database) {
	t.Helper()
	const query = "SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_database WHERE NOT datistemplate"
	if got := b.SQL(query); got != "app postgres" {
		t.Fatalf("databases = %s, want app postgres", got)
	}
}

// Wherever the agent is killed, the app sees entirely old or entirely new data. Rows
// that the app writes while the agent is down end up in the safety backup (the
// automatic backup of the old data) if the new data has not been swapped in yet, and
// in the restored database otherwise.
func TestKillDuringRestoreAndImport(t *testing.T) {
	for name, args := range map[string][]string{
		"restore": {"db", "restore", "orders", "latest"},
		"import":  {"db", "import", "orders", "orders.dump", "--replace"},
	} {
		t.Run(name, func(t *testing.T) {
			b, restored := newLedgerDatabase(t, 100)
			for _, point := range replaceCrashPoints {
				writeLedger(b, 1)
				wantSafety, wantFinal := ledgerChecksum(b), restored
				out, err := b.RunWithAgentCrash(point, func() {
					before := &wantSafety
					if point == swapCrashPoint {
						before = &wantFinal
					}
					expectLedger(t, b, *before)
					writeLedger(b, 1)
					*before = ledgerChecksum(b)
				}, args...)
				if err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				expectLedger(t, b, wantFinal)
				expectNoScratchDatabase(t, b)
				b.Beckon("db", "restore", "orders", newestBackup(t, b, api.BackupSafety).ID, "--skip-backup", "--yes")
				expectLedger(t, b, wantSafety)
			}
		})
	}
}

// A restore completes even if the power fails after the backup is loaded into the
// scratch database, or after that database replaces the live one.
func TestPowerFailureDuringRestore(t *testing.T) {
	b, restored := newLedgerDatabase(t, 100)
	for _, point := range []string{"database loaded", swapCrashPoint} {
		writeLedger(b, 1)
		out, err := b.RunWithAgentCrash(point, func() {
			b.Engine.Kill()
			b.Engine.Start()
		}, "db", "restore", "orders", "latest")
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		wait.For(t, "the client", func() error {
			_, err := b.TrySQL("SELECT")
			return err
		})
		expectLedger(t, b, restored)
		expectNoScratchDatabase(t, b)
	}
}

// Each round removes the database and recreates it from its final backup.
func TestKillDuringRemoveAndCreate(t *testing.T) {
	b, _ := newLedgerDatabase(t, 100)
	for i, point := range removeCrashPoints {
		writeLedger(b, 1)
		want := ledgerChecksum(b)
		b.Beckon("app", "remove", "client")
		if out, err := b.RunWithAgentCrash(point, nil, "db", "remove", "orders"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if left := b.Engine.Docker("volume", "ls", "--quiet", "--filter", "name=db_"); left != "" {
			t.Fatalf("volumes = %s, want none", left)
		}

		b.WaitForDatabaseFeature()
		out, err := b.RunWithAgentCrash(createCrashPoints[i%len(createCrashPoints)], nil,
			"db", "create", "orders", "--allow", "client", "--from-backup", newestBackup(t, b, api.BackupFinal).ID)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		b.WaitForDatabaseFeature()
		b.DeployClient("orders")
		expectLedger(t, b, want)
	}
}

func TestTruncatedDumpChangesNothing(t *testing.T) {
	b, _ := newLedgerDatabase(t, 1000)
	custom, err := os.ReadFile(filepath.Join(b.Dir, "orders.dump"))
	if err != nil {
		t.Fatal(err)
	}
	plain := b.Exec("client", "psql", "pg_dump")
	writeLedger(b, 1)
	want := ledgerChecksum(b)
	for name, dump := range map[string]string{
		"custom header":            string(custom[:20]),
		"custom data":              string(custom[:len(custom)/2]),
		"plain data":               plain[:len(plain)/2],
		"plain between statements": plain[:strings.LastIndex(plain, "ALTER TABLE ONLY")],
	} {
		t.Log(name)
		b.Write("partial", dump)
		b.BeckonFails("truncated", "db", "import", "orders", "partial", "--replace")
		expectLedger(t, b, want)
		expectNoScratchDatabase(t, b)
	}
}

// fillDisk fills the file system of a directory on the node until freeMiB remain.
func fillDisk(b *testbed.Database, dir string, freeMiB int) {
	b.Shell(fmt.Sprintf(`cd %s && rm -f filler && fallocate -l $(($(df -k --output=avail . | tail -n 1) - %d))K filler`,
		dir, freeMiB<<10))
}

func TestFullDiskChangesNothing(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	volumes := b.Engine.Docker("info", "--format", "{{.DockerRootDir}}/volumes")
	backups := filepath.Join(b.Node.State, "backups")
	b.Shell(fmt.Sprintf("mkdir -p %[2]s && mount -t tmpfs -o size=512m volumes %[1]s && "+
		"mount -t tmpfs -o size=512m,mode=700 backups %[2]s", volumes, backups))
	b.CreateDatabase("orders")
	b.DeployClient("orders")
	writeLedger(b, 4000)
	b.Beckon("db", "backup", "orders")
	writeLedger(b, 1)
	want := ledgerChecksum(b)
	expectUnchanged := func(reason string, args ...string) {
		t.Helper()
		b.BeckonFails(reason, args...)
		expectLedger(t, b, want)
		expectNoScratchDatabase(t, b)
	}

	t.Log("the data volume is full")
	fillDisk(b, volumes, 30)
	expectUnchanged("disk space", "db", "restore", "orders", "latest")

	t.Log("the data volume fills up during an import")
	fillDisk(b, volumes, 200)
	b.Write("huge.sql", "CREATE TABLE huge AS SELECT repeat('x', 1000) FROM generate_series(1, 1000000);")
	expectUnchanged("space", "db", "import", "orders", "huge.sql", "--replace")
	b.Shell("rm " + volumes + "/filler")

	t.Log("there is no room for a backup")
	fillDisk(b, backups, 1)
	expectUnchanged("space", "db", "backup", "orders")
	expectUnchanged("safety backup failed", "db", "restore", "orders", "latest")
	b.Beckon("app", "remove", "client")
	b.BeckonFails("nothing was deleted", "db", "remove", "orders")
	b.DeployClient("orders")
	expectLedger(t, b, want)

	b.Shell("rm " + backups + "/filler")
	b.Beckon("db", "backup", "orders")
}
