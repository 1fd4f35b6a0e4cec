package bench

import (
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	_ "github.com/jackc/pgx/v5/stdlib"
)

// A backend is the kind of database that a server uses.
type backend string

const (
	sqlite   backend = "SQLite"
	postgres backend = "PostgreSQL"
)

// forEachBackend runs fn as a sub-benchmark for each backend.
func forEachBackend(b *testing.B, fn func(*testing.B, backend)) {
	for _, db := range []backend{sqlite, postgres} {
		b.Run(string(db), func(b *testing.B) { fn(b, db) })
	}
}

// postgresDatabase is a temporary database in a PostgreSQL cluster on this machine.
// The zero value means that the server uses SQLite instead.
type postgresDatabase struct {
	url        string
	postmaster string // PID
}

// newPostgresDatabase creates a database on $BECKON_TEST_POSTGRES.
func newPostgresDatabase(b *testing.B) postgresDatabase {
	b.Helper()
	address := os.Getenv("BECKON_TEST_POSTGRES")
	if address == "" {
		testenv.SkipOrFailInCI(b, "BECKON_TEST_POSTGRES is not set: scripts/bench.sh sets it")
	}
	db, err := sql.Open("pgx", address)
	check(b, err)
	b.Cleanup(func() { db.Close() })
	var durable bool
	var backendPID string
	check(b, db.QueryRow(`SELECT current_setting('fsync') = 'on' AND current_setting('synchronous_commit') = 'on',
		pg_backend_pid()`).Scan(&durable, &backendPID))
	if !durable {
		b.Fatal("PostgreSQL does not flush commits to disk: use scripts/bench.sh")
	}
	stat, ok := readProcessStat(backendPID)
	if !ok {
		b.Fatal("cannot read the CPU time of PostgreSQL: it must run on this machine")
	}
	name := "beckon_" + strings.ToLower(rand.Text())
	_, err = db.Exec("CREATE DATABASE " + name)
	check(b, err)
	b.Cleanup(func() {
		if _, err := db.Exec("DROP DATABASE " + name + " WITH (FORCE)"); err != nil {
			b.Error(err)
		}
	})
	u, err := url.Parse(address)
	check(b, err)
	u.Path = "/" + name
	return postgresDatabase{url: u.String(), postmaster: stat.parent}
}

// cpuTime returns the CPU time of the whole cluster, including processes that
// have exited, with a resolution of 10 ms. It is zero for SQLite.
func (d postgresDatabase) cpuTime() (total time.Duration) {
	if d.postmaster == "" {
		return 0
	}
	for _, pid := range append(childPIDs(d.postmaster), d.postmaster) {
		stat, _ := readProcessStat(pid) // the CPU time of an exited process is added to its parent's
		total += stat.cpu
	}
	return total
}

type processStat struct {
	parent string
	cpu    time.Duration // of the process and its exited children
}

// readProcessStat parses /proc/PID/stat. It returns false if the process does
// not exist.
func readProcessStat(pid string) (stat processStat, ok bool) {
	data, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return stat, false
	}
	// The fields after the command name start with the state and the parent.
	fields := strings.Fields(string(data[strings.LastIndexByte(string(data), ')')+1:]))
	stat.parent = fields[1]
	for _, field := range fields[11:15] { // utime, stime, cutime and cstime
		ticks, err := strconv.Atoi(field)
		if err != nil {
			return stat, false
		}
		stat.cpu += time.Duration(ticks) * 10 * time.Millisecond
	}
	return stat, true
}

// childPIDs returns the running children of a process.
func childPIDs(pid string) (children []string) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%s/task/*/children", pid)) // the pattern is valid
	for _, file := range files {
		data, _ := os.ReadFile(file) // the thread may have exited
		children = append(children, strings.Fields(string(data))...)
	}
	return children
}
