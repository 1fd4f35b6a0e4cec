package bench

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// newPgbench returns a node with the database "bench", initialized by pgbench.
// Each unit of scale is 100,000 rows, or about 15 MB.
func newPgbench(b *testing.B, scale int) *testbed.Database {
	bed := testbed.NewDatabase(b, binaries.Dir(b), testbed.DatabaseConfig{})
	bed.CreateDatabase("bench")
	bed.DeployClient("bench")
	bed.Exec("client", "psql", fmt.Sprintf("pgbench --initialize --quiet --scale %d", scale))
	return bed
}

// BenchmarkDatabaseBackup times whole backup and restore operations with the CLI,
// without the off-node copy and the safety backup. The baseline is plain pg_dump
// and pg_restore, which run in the same rounds and use a file inside the
// database's container. The dump step, as timed by the agent, lasts until the file
// is hashed and flushed to disk.
func BenchmarkDatabaseBackup(b *testing.B) {
	const rounds, scale = 5, 50
	bed := newPgbench(b, scale)
	bed.Beckon("backup", "schedule", "set", "local", "--cron", "@yearly", "--database", "bench", "--local-only")
	container := bed.Engine.Docker("ps", "--quiet", "--filter", "label=beckon.service=beckon-postgres")
	shell := func(command string) { bed.Engine.Docker("exec", container, "sh", "-c", command) }
	admin := func(sql string) { shell("psql -U postgres -c '" + sql + "'") }
	seconds := map[string][]float64{}
	measure := func(name string, run func()) {
		admin("CHECKPOINT") // do not charge a step for the writes of the previous one
		start := time.Now()
		run()
		seconds[name] = append(seconds[name], time.Since(start).Seconds())
	}
	for range rounds {
		measure("backup", func() { bed.Beckon("backup", "schedule", "run", "local") })
		backup := testfleet.Must(bed.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
		seconds["dump"] = append(seconds["dump"], float64(backup.DurationMS)/1000)
		measure("pg_dump", func() { shell("pg_dump -U app -Fc -f $PGDATA/../bare.dump app") })
		measure("restore", func() { bed.Beckon("db", "restore", "bench", "latest", "--skip-backup", "--yes") })
		// Only the beckon_load role may connect to the scratch database.
		admin("CREATE DATABASE beckon_scratch OWNER app")
		measure("pg_restore", func() {
			shell("pg_restore -U beckon_load --role app -d beckon_scratch --exit-on-error $PGDATA/../bare.dump")
		})
		// A restore also drops the old data, which forces a checkpoint of the new data.
		start := time.Now()
		admin("DROP DATABASE beckon_scratch")
		seconds["drop"] = append(seconds["drop"], time.Since(start).Seconds())
	}
	for _, name := range slices.Sorted(maps.Keys(seconds)) {
		b.Logf("%s: %.2f s", name, seconds[name])
	}
	median := func(name string) float64 { return slices.Sorted(slices.Values(seconds[name]))[rounds/2] }
	results.add(b, result{
		name: "Back up a 750 MB pgbench database (median)", unit: "s", metric: "s/backup",
		value: median("backup"), baseline: median("pg_dump"), baselineName: "pg_dump",
	}, result{
		name: "Dump step of that backup (median)", unit: "s", metric: "s/dump",
		value: median("dump"), baseline: median("pg_dump"), baselineName: "pg_dump", target: 1.25,
	}, result{
		name: "Restore a 750 MB pgbench database (median)", unit: "s", metric: "s/restore",
		value: median("restore"), baseline: median("pg_restore"), baselineName: "pg_restore", target: 1.25,
	})
}

// BenchmarkDatabaseMemory compares the peak memory of the agent and server after
// they have handled a small dump and a large one. Each dump is taken, copied to the
// server, verified from that copy, exported and imported.
func BenchmarkDatabaseMemory(b *testing.B) {
	bed := newPgbench(b, 1)
	bed.SQL("CREATE EXTENSION pgcrypto; CREATE TABLE noise (data bytea)")
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", bed.Node.Process.PID()))
	if err != nil {
		b.Fatal(err)
	}
	agentPID, serverPID := strings.TrimSpace(string(children)), strconv.Itoa(bed.Server.ServerProcess.PID())
	run := func(addedMiB int) (dumpMiB int64, agent, server float64) {
		// The rows of pgbench compress too well to make a large dump.
		bed.SQL(fmt.Sprintf("INSERT INTO noise SELECT gen_random_bytes(1024) FROM generate_series(1, %d)",
			addedMiB<<10))
		bed.Beckon("db", "backup", "bench")
		backup := testfleet.Must(bed.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
		bed.Beckon("backup", "verify", backup.ID)
		bed.Beckon("db", "export", "bench", "bench.dump", "--backup", backup.ID, "--replace")
		bed.Beckon("db", "import", "bench", "bench.dump", "--replace")
		return backup.SizeBytes >> 20, peakMiB(b, agentPID), peakMiB(b, serverPID)
	}
	small, agentSmall, serverSmall := run(25)
	large, agentLarge, serverLarge := run(225)
	baseline := fmt.Sprintf("the same with a %d MiB dump", small)
	results.add(b, result{
		name: fmt.Sprintf("Peak agent memory with a %d MiB dump", large), unit: "MiB", metric: "agent-MiB",
		value: agentLarge, baseline: agentSmall, baselineName: baseline,
	}, result{
		name: fmt.Sprintf("Peak server memory with a %d MiB dump", large), unit: "MiB", metric: "server-MiB",
		value: serverLarge, baseline: serverSmall, baselineName: baseline,
	})
}

// peakMiB returns the largest resident set size that a process has had.
func peakMiB(b *testing.B, pid string) float64 { return statusBytes(b, pid, "VmHWM") / (1 << 20) }
