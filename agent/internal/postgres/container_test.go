package postgres

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/backup"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// internalNetwork stands in for the firewall, which has its own tests.
type internalNetwork struct{}

func (internalNetwork) Network(string) api.NetworkSpec    { return api.NetworkSpec{Internal: true} }
func (internalNetwork) EnsureRules(context.Context) error { return nil }

// A fixture is a Manager with one database on a real engine.
type fixture struct {
	*Manager
	t        *testing.T
	engine   *engine.Engine
	payload  api.DBProvisionPayload
	password string
}

// TestContainers runs each scenario with its own database, on PostgreSQL 15 and 17.
func TestContainers(t *testing.T) {
	testenv.SkipUnlessFull(t)
	e := engine.New(t, engine.Docker)
	e.ImportPostgres(15)
	e.ImportPostgres(17)
	for _, scenario := range []struct {
		name string
		run  func(*fixture)
	}{
		{"hardening", (*fixture).testHardening},
		{"passwords", (*fixture).testPasswords},
		{"lifecycle", (*fixture).testLifecycle},
		{"agent upgrade", (*fixture).testAgentUpgrade},
		{"interrupted replacement", (*fixture).testInterruptedReplacement},
		{"version change", (*fixture).testVersionChange},
		{"lost data", (*fixture).testLostData},
		{"restore", (*fixture).testRestore},
		{"restore with app functions", (*fixture).testRestoreWithAppFunctions},
		{"blocked dump", (*fixture).testBlockedDump},
		{"interrupted command", (*fixture).testInterruptedCommand},
		{"storage limit", (*fixture).testStorageLimit},
		{"import", (*fixture).testImport},
		{"role settings", (*fixture).testRoleSettings},
		{"hostile dumps", (*fixture).testHostileDumps},
		{"remove", (*fixture).testRemove},
	} {
		for _, version := range []int{15, 17} {
			t.Run(fmt.Sprintf("%s/%d", scenario.name, version), func(t *testing.T) {
				scenario.run(newFixture(t, e, version))
			})
		}
	}
}

func newID(prefix string) string { return prefix + "_" + strings.ToLower(rand.Text()) }

func newFixture(t *testing.T, e *engine.Engine, version int) *fixture {
	driver, err := docker.New(docker.Config{Host: e.Host, Namespace: "beckon-db"})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	f := &fixture{t: t, engine: e, password: "first password", payload: api.DBProvisionPayload{
		DatabaseID: newID("db"), DatabaseSpec: api.CreateDatabaseRequest{Name: "orders", Version: version}.Spec(),
	}}
	f.Manager, err = New(Config{
		Dir: filepath.Join(dir, "databases"), Engine: driver, Firewall: internalNetwork{},
		Backups: backup.NewStore(filepath.Join(dir, "backups"), nil, time.Now), HTTP: http.DefaultClient,
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	f.must(err)
	t.Cleanup(func() {
		if err := errors.Join(f.destroy(context.Background(), f.payload.DatabaseID), driver.Close()); err != nil {
			t.Error(err)
		}
	})
	f.provision()
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantError(err error, want string) {
	f.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		f.t.Fatalf("error = %v, want one that contains %q", err, want)
	}
}

// newCommandContext returns the context of a new command.
func (f *fixture) newCommandContext() context.Context {
	return dispatch.WithCommandID(f.t.Context(), newID("cmd"))
}

func (f *fixture) restartAgent() {
	var err error
	f.Manager, err = New(f.cfg)
	f.must(err)
}

// superviseOnce runs one iteration of the supervisor and returns the status.
func (f *fixture) superviseOnce() api.DatabaseStatus {
	db := f.databases[f.payload.DatabaseID]
	f.supervise(f.t.Context(), db)
	return f.statusOf(db)
}

func (f *fixture) tryProvision(p api.DBProvisionPayload) (api.DatabaseStatus, error) {
	return f.Provision(f.newCommandContext(), p, api.CommandSecrets{Databases: []api.DatabaseCredential{
		{DatabaseID: p.DatabaseID, Name: p.Name, Password: f.password},
	}})
}

func (f *fixture) provision() api.DatabaseStatus {
	f.t.Helper()
	status, err := f.tryProvision(f.payload)
	if err != nil || status.State != api.DatabaseRunning {
		f.t.Fatalf("Provision() = %+v, %v, want a running database", status, err)
	}
	return status
}

func (f *fixture) container() string {
	return f.engine.Docker("ps", "-aq", "--no-trunc", "--filter", "label=beckon.app="+f.payload.DatabaseID)
}

func (f *fixture) url() string {
	return api.DatabaseCredential{Name: f.payload.Name, Password: f.password}.URL()
}

// trySQL runs statements in one session, over the network as an app does.
func (f *fixture) trySQL(statements ...string) (string, error) {
	args := []string{"exec", f.container(), "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", f.url()}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	return f.engine.TryDocker(args...)
}

func (f *fixture) sql(statements ...string) string {
	f.t.Helper()
	out, err := f.trySQL(statements...)
	f.must(err)
	return out
}

func (f *fixture) wantSQL(query, want string) {
	f.t.Helper()
	if got := f.sql(query); got != want {
		f.t.Fatalf("%s = %q, want %q", query, got, want)
	}
}

func (f *fixture) superuserSQL(query string) string {
	return f.engine.Docker("exec", f.container(), "psql", "-XqAt", "-c", query)
}

func (f *fixture) wantNoLeftovers() {
	f.t.Helper()
	got := f.superuserSQL("SELECT string_agg(datname, ' ') FROM pg_database WHERE datname LIKE 'beckon%'")
	if got != "" {
		f.t.Errorf("databases %s were left behind", got)
	}
	const script = `grep -ls 'PGAPPNAME=beckon' /proc/[0-9]*/environ; true`
	if got := f.engine.Docker("exec", f.container(), "sh", "-c", script); got != "" {
		f.t.Errorf("processes were left behind: %s", got)
	}
}

func (f *fixture) backup() api.BackupSource {
	f.t.Helper()
	res, err := f.Backup(f.newCommandContext(),
		api.DBBackupPayload{DatabaseID: f.payload.DatabaseID, BackupID: newID("bk")})
	f.must(err)
	return sourceOf(res.Backup)
}

func sourceOf(b *api.LocalBackup) api.BackupSource {
	return api.BackupSource{BackupID: b.BackupID, SHA256: b.SHA256}
}

func (f *fixture) restore(ctx context.Context, src api.BackupSource, safetyID string) (api.BackupResult, error) {
	p := api.DBRestorePayload{DatabaseID: f.payload.DatabaseID, Source: src, SafetyBackupID: safetyID}
	return f.Restore(ctx, p, api.CommandSecrets{})
}

func (f *fixture) importDump(dump []byte, mode api.ImportMode) (api.DBImportResult, error) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(dump)
	}))
	defer server.Close()
	p := api.DBImportPayload{DatabaseID: f.payload.DatabaseID, Mode: mode}
	return f.Import(f.newCommandContext(), p, api.CommandSecrets{ImportURL: server.URL})
}

func (f *fixture) cluster() cluster { return cluster{f.cfg.Engine, f.container()} }

func (f *fixture) testHardening() {
	const format = `{{.Config.User}} {{.HostConfig.ReadonlyRootfs}} {{.HostConfig.CapDrop}} ` +
		`{{.HostConfig.SecurityOpt}} {{.HostConfig.Memory}} ` +
		`{{len .HostConfig.PortBindings}} {{len .Mounts}} {{.HostConfig.RestartPolicy.Name}}`
	const want = "postgres true [ALL] [no-new-privileges] 536870912 0 1 unless-stopped"
	if got := f.engine.Docker("inspect", "--format", format, f.container()); got != want {
		f.t.Errorf("container settings = %s, want %s", got, want)
	}
	f.sql("CREATE TABLE t (n int); CREATE SCHEMA s; CREATE EXTENSION pgcrypto")
	for _, statement := range []string{
		"COPY t FROM PROGRAM 'id'", "SELECT pg_read_file('PG_VERSION')", "CREATE ROLE other", "CREATE DATABASE other",
		"SET ROLE postgres", "SET ROLE beckon_dump", "ALTER ROLE app SUPERUSER", "COMMENT ON DATABASE app IS ''",
		"ALTER DATABASE app CONNECTION LIMIT 0",
	} {
		if _, err := f.trySQL(statement); err == nil {
			f.t.Errorf("the app may run %s", statement)
		}
	}
	for _, target := range []string{"postgres@%s/postgres", "beckon_dump@%s/app", "beckon_load@%s/beckon_scratch"} {
		url := "postgres://" + fmt.Sprintf(target, api.DatabaseHost("orders"))
		_, err := f.engine.TryDocker("exec", f.container(), "psql", "-w", url, "-c", "SELECT 1")
		f.wantError(err, "no pg_hba.conf entry")
	}
	// A compromised PostgreSQL server controls the files that the agent reads.
	f.engine.Docker("exec", f.container(), "sh", "-c", `head -c 2000000 /dev/zero >>"$PGDATA/PG_VERSION"`)
	_, err := cluster{f.cfg.Engine, f.container()}.dataVersion(f.t.Context())
	f.wantError(err, "too much output")
}

func (f *fixture) testPasswords() {
	container := f.container()
	for _, password := range []string{`p@:/#?%&+ '"\$`, `'; ALTER ROLE app SUPERUSER; --`, strings.Repeat("x", 256)} {
		old := f.url()
		f.password = password
		f.provision()
		f.wantSQL("SELECT rolsuper FROM pg_roles WHERE rolname = current_user", "f")
		_, err := f.engine.TryDocker("exec", container, "psql", old, "-c", "SELECT 1")
		f.wantError(err, "password authentication failed")

		record, err := os.ReadFile(f.records.path(f.payload.DatabaseID))
		f.must(err)
		log, err := f.cfg.Engine.Tail(f.t.Context(), container, 1000)
		f.must(err)
		text := f.engine.Docker("inspect", container) + string(record) + strings.Join(log, "\n")
		if strings.Contains(text, password[:8]) {
			f.t.Errorf("password %q appears in:\n%s", password, text)
		}
	}
	if f.container() != container {
		f.t.Error("changing the password replaced the container")
	}
}

func (f *fixture) testLifecycle() {
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	f.engine.Docker("rm", "--force", f.container())
	f.restartAgent()
	wait.For(f.t, "the container to be recreated", func() error {
		if status := f.superviseOnce(); status.State != api.DatabaseRunning {
			return errors.New(status.Message)
		}
		return nil
	})
	f.wantSQL("TABLE t", "42")

	f.engine.Docker("network", "disconnect", "beckon-db_"+f.payload.DatabaseID+"_default", f.container())
	f.superviseOnce()
	f.wantSQL("TABLE t", "42")

	f.payload.MemBytes = 256 << 20
	f.provision()
	f.wantSQL("SELECT n, current_setting('shared_buffers') FROM t", "42|64MB")

	_, err := f.Stop(f.newCommandContext(), api.DBPayload{DatabaseID: f.payload.DatabaseID})
	f.must(err)
	f.engine.Docker("start", f.container())
	f.restartAgent()
	status := f.superviseOnce()
	if running := f.engine.Docker("inspect", "--format", "{{.State.Running}}", f.container()); running != "false" ||
		status.State != api.DatabaseStopped || status.Message != "" {
		f.t.Errorf("after a stop, running = %s and status = %+v", running, status)
	}
	_, err = f.Backup(f.newCommandContext(), api.DBBackupPayload{DatabaseID: f.payload.DatabaseID, BackupID: "bk_1"})
	f.wantError(err, "is stopped")

	// A corrupt record is quarantined, and the next start takes over the data.
	f.must(os.WriteFile(f.records.path(f.payload.DatabaseID), []byte("{"), 0o600))
	f.restartAgent()
	f.payload.RequireData = true
	f.provision()
	f.wantSQL("TABLE t", "42")
}

// useOtherSettings replaces the container with one that has different settings, as
// if another agent version had created it. It then restarts the agent.
func (f *fixture) useOtherSettings() {
	ctx, r := f.t.Context(), *f.recordOf(f.databases[f.payload.DatabaseID])
	spec := containerSpec(r, f.cfg.Firewall.Network(r.ID))
	spec.ConfigHash, spec.Config.Command = "0123456789abcdef", append(spec.Config.Command, "-c", "work_mem=7MB")
	f.must(f.stop(ctx, r.ID))
	f.engine.Docker("rm", f.container())
	created, err := f.cfg.Engine.Create(ctx, spec)
	f.must(err)
	f.must(f.cfg.Engine.Start(ctx, created.ID))
	f.must(f.cluster().waitReady(ctx, r.Spec.Version))
	f.restartAgent()
}

func (f *fixture) testAgentUpgrade() {
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	f.useOtherSettings()
	started := f.sql("SELECT pg_postmaster_start_time()")
	if status := f.superviseOnce(); status.State != api.DatabaseRunning || status.Message != "" {
		f.t.Errorf("status = %+v, want a running database", status)
	}
	f.backup()
	f.password, f.payload.StorageBytes = "second password", 2*f.payload.StorageBytes
	f.provision()
	f.wantSQL("SELECT pg_postmaster_start_time()", started)

	// Commands that restart the database apply this version's settings.
	const query = "SELECT n, current_setting('work_mem') FROM t"
	_, err := f.Stop(f.newCommandContext(), api.DBPayload{DatabaseID: f.payload.DatabaseID})
	f.must(err)
	f.provision()
	f.wantSQL(query, "42|4MB")

	f.useOtherSettings()
	f.payload.MemBytes = 256 << 20
	f.provision()
	f.wantSQL(query, "42|4MB")
}

func (f *fixture) testInterruptedReplacement() {
	// This is the state after a crash just before db.provision stores its record.
	db := f.databases[f.payload.DatabaseID]
	previous := *f.recordOf(db)
	previous.Replacing = true
	f.payload.MemBytes = 256 << 20
	f.provision()
	f.must(f.save(db, previous))
	f.restartAgent()
	f.backup()
	f.wantSQL("SHOW shared_buffers", "128MB")

	// After the agent has reverted the interrupted replacement, it no longer replaces a
	// container whose settings differ.
	f.useOtherSettings()
	f.superviseOnce()
	f.wantSQL("SHOW work_mem", "7MB")
}

func (f *fixture) testVersionChange() {
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	other := f.payload
	other.Version = 15 + 17 - other.Version
	other.Image = fmt.Sprint("postgres:", other.Version)
	container := f.container()
	_, err := f.tryProvision(other)
	f.wantError(err, "cannot be used with version")

	if f.container() != container {
		f.t.Error("the container was replaced")
	}

	// The wrong image for the right version fails to start, and is rolled back.
	wrongImage := f.payload
	wrongImage.Image = other.Image
	_, err = f.tryProvision(wrongImage)
	f.wantError(err, "incompatible")
	f.wantSQL("TABLE t", "42")

	// Without a record, the version is read from the data directory.
	container = f.container()
	f.must(f.records.delete(f.payload.DatabaseID))
	f.restartAgent()
	_, err = f.tryProvision(other)
	f.wantError(err, "cannot be used with version")
	if f.wantSQL("TABLE t", "42"); f.container() != container {
		f.t.Error("the container was replaced")
	}

	other.DatabaseID, other.Image = newID("db"), f.payload.Image
	_, err = f.tryProvision(other)
	f.wantError(err, "the image has postgres")
	f.must(f.destroy(f.t.Context(), other.DatabaseID))
}

func (f *fixture) testLostData() {
	const missing = "data is missing"
	f.must(f.destroy(f.t.Context(), f.payload.DatabaseID))
	if status := f.superviseOnce(); status.State != api.DatabaseStopped || !strings.Contains(status.Message, missing) {
		f.t.Errorf("status = %+v, want a stopped database whose %s", status, missing)
	}
	_, err := f.tryProvision(f.payload)
	f.wantError(err, missing)
	_, err = f.Remove(f.newCommandContext(),
		api.DBRemovePayload{DatabaseID: f.payload.DatabaseID, FinalBackupID: "bk_1"})
	f.wantError(err, missing)

	f.must(f.records.delete(f.payload.DatabaseID))
	f.restartAgent()
	f.payload.RequireData = true
	_, err = f.tryProvision(f.payload)
	f.wantError(err, missing)
}

func (f *fixture) testRestore() {
	// The app hides rows from itself and configures its role to break tools.
	f.sql(`CREATE EXTENSION pgcrypto; CREATE TABLE t AS SELECT 1 AS n; COMMENT ON TABLE t IS 'kept';
		SELECT lo_from_bytea(77, 'blob');
		CREATE TABLE hidden AS SELECT 7 AS n; ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		REVOKE SELECT ON hidden FROM app; ALTER ROLE app SET idle_session_timeout = '1h';
		CREATE FUNCTION unprivileged() RETURNS bool IMMUTABLE LANGUAGE sql
		  AS 'SELECT NOT rolsuper FROM pg_catalog.pg_roles WHERE rolname = session_user';
		ALTER TABLE t ADD CHECK (unprivileged())`)
	first := f.backup()
	f.sql("UPDATE t SET n = 2")
	_, err := f.Verify(f.newCommandContext(), api.DBRestorePayload{DatabaseID: f.payload.DatabaseID, Source: first},
		api.CommandSecrets{})
	f.must(err)
	f.wantSQL("TABLE t", "2")

	f.engine.Docker("exec", "-d", f.container(), "psql", f.url(), "-c", "SELECT pg_sleep(600)")
	ctx := f.newCommandContext()
	res, err := f.restore(ctx, first, "bk_safety")
	f.must(err)
	f.wantSQL("SELECT n, obj_description('t'::regclass), convert_from(lo_get(77), 'UTF8') FROM t", "1|kept|blob")
	f.wantSQL("ALTER TABLE hidden DISABLE ROW LEVEL SECURITY; TABLE hidden", "7")
	f.wantNoLeftovers()

	// Running the same command again after it has replaced the database changes nothing.
	f.sql("UPDATE t SET n = 3")
	f.restartAgent()
	again, err := f.restore(ctx, first, "bk_safety")
	if err != nil || *again.Backup != *res.Backup {
		f.t.Errorf("rerun = %+v, %v, want the safety backup %+v", again.Backup, err, res.Backup)
	}
	f.wantSQL("TABLE t", "3")

	content, err := f.cfg.Backups.Open(ctx, first, api.CommandSecrets{})
	f.must(err)
	defer content.Close()
	data, err := io.ReadAll(content)
	f.must(err)
	truncated := *res.Backup
	truncated.BackupID = "bk_truncated"
	b, err := f.cfg.Backups.Create(truncated, func(w io.Writer) error {
		_, err := w.Write(data[:len(data)-40])
		return err
	})
	f.must(err)
	_, err = f.restore(f.newCommandContext(), sourceOf(b), "")
	f.wantError(err, "end of file")
	f.wantSQL("TABLE t", "3")
	f.wantNoLeftovers()

	_, err = f.restore(f.newCommandContext(), sourceOf(res.Backup), "")
	f.must(err)
	f.wantSQL("TABLE t", "2")
}

// Each schema here is valid, but fails to load with the defaults of pg_restore.
func (f *fixture) testRestoreWithAppFunctions() {
	f.sql(`CREATE TABLE t AS SELECT 1 AS n; CREATE POLICY p ON t USING (n > 0);
		ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE MATERIALIZED VIEW v AS TABLE t;
		ALTER ROLE app IN DATABASE app SET work_mem = '5MB'`)
	_, err := f.restore(f.newCommandContext(), f.backup(), "")
	f.must(err)
	f.wantSQL("SELECT n, current_setting('work_mem') FROM v", "1|5MB")

	f.sql(`CREATE FUNCTION lowest() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 0';
		CREATE FUNCTION valid(int) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT $1 > lowest()';
		ALTER TABLE t ADD CHECK (valid(n)); SELECT lo_from_bytea(77, 'blob')`)
	src := f.backup()
	f.sql("UPDATE t SET n = 2")
	_, err = f.restore(f.newCommandContext(), src, "")
	f.must(err)
	f.wantSQL("SELECT t.n, v.n, convert_from(lo_get(77), 'UTF8') FROM t, v", "1|1|blob")
	f.wantNoLeftovers()
}

func (f *fixture) testBlockedDump() {
	f.sql("CREATE MATERIALIZED VIEW v AS SELECT 1 AS n")
	f.engine.Docker("exec", "-d", f.container(), "psql", f.url(), "-c", "REFRESH MATERIALIZED VIEW v; SELECT pg_sleep(600)")
	wait.For(f.t, "the view to be locked", func() error {
		if f.superuserSQL("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") != "1" {
			return errors.New("no session is sleeping")
		}
		return nil
	})
	f.wantError(f.cluster().dump(f.t.Context(), io.Discard, time.Second), "exclusive lock")
}

func (f *fixture) testInterruptedCommand() {
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	f.superuserSQL("CREATE DATABASE " + scratchDB)
	f.engine.Docker(slices.Concat([]string{"exec", "-d", f.container()}, taskArgs(psqlArgs(loadRole, scratchDB)...),
		[]string{"-c", "SELECT pg_sleep(600)"})...)
	f.engine.Docker(append([]string{"exec", "-d", f.container()}, taskArgs("sh", "-c", "sleep 600; true")...)...)
	f.superuserSQL("ALTER DATABASE app ALLOW_CONNECTIONS false")
	started := f.superuserSQL("SELECT min(backend_start) FROM pg_stat_activity")
	f.restartAgent()
	f.superviseOnce()
	f.wantSQL("TABLE t", "42")
	f.wantNoLeftovers()
	if f.superuserSQL("SELECT min(backend_start) FROM pg_stat_activity") != started {
		f.t.Error("killing the orphaned processes restarted the server")
	}
}

func (f *fixture) testStorageLimit() {
	const fill = "CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 15000)"
	f.payload.StorageBytes = 16 << 20
	f.provision()
	f.sql("CREATE TABLE t (n int)", fill)

	// The limit also applies to a session that is already open.
	done := make(chan error, 1)
	go func() {
		_, err := f.trySQL(`\! until [ -e /tmp/continue ]; do touch /tmp/connected; sleep 0.1; done`,
			"INSERT INTO t VALUES (1)")
		done <- err
	}()
	f.engine.Docker("exec", f.container(), "sh", "-c", "until [ -e /tmp/connected ]; do sleep 0.1; done")
	if status := f.superviseOnce(); !status.ReadOnly || !strings.Contains(status.Message, "storage limit of 16 MiB") ||
		*status.Connections != 1 {
		f.t.Errorf("status = %+v, want read-only with one connection", status)
	}
	f.engine.Docker("exec", f.container(), "touch", "/tmp/continue")
	f.wantError(<-done, "read-only transaction")

	_, err := f.restore(f.newCommandContext(), f.backup(), "bk_safety")
	f.must(err)
	f.password = "another password"
	f.provision()
	_, err = f.trySQL("INSERT INTO t VALUES (1)")
	f.wantError(err, "read-only transaction")

	f.sql("SET default_transaction_read_only = off", "DROP TABLE big")
	if status := f.superviseOnce(); status.ReadOnly || status.Message != "" {
		f.t.Errorf("after freeing space, status = %+v", status)
	}
	f.sql(fill)
	if !f.superviseOnce().ReadOnly {
		f.t.Error("the database is writable after filling it again")
	}
	f.payload.StorageBytes = 64 << 20
	if status := f.provision(); status.ReadOnly {
		f.t.Errorf("after raising the limit, status = %+v", status)
	}
	f.sql("INSERT INTO t VALUES (1)")
}

func (f *fixture) testImport() {
	res, err := f.importDump([]byte("CREATE TABLE t (n int PRIMARY KEY, s text);\nALTER TABLE t OWNER TO bob;\n"+
		"INSERT INTO t SELECT n, md5(n::text) FROM generate_series(1, 50000) n;\n"), api.ImportEmpty)
	if err != nil || res.Format != "plain" || res.SkippedStatements != 1 {
		f.t.Fatalf("Import() = %+v, %v, want a plain dump with one skipped statement", res, err)
	}
	const checksum = "SELECT count(*), md5(string_agg(s, '' ORDER BY n)) FROM t"
	want := f.sql(checksum)
	_, err = f.importDump([]byte("CREATE TABLE other ();"), api.ImportEmpty)
	f.wantError(err, "not empty")

	for _, format := range []string{"plain", "custom", "tar"} {
		var dump, compressed bytes.Buffer
		f.must(f.cluster().stream(f.t.Context(), &dump, nil, "pg_dump", "-U", appRole, "-n", "public", "-F", format))
		w := gzip.NewWriter(&compressed)
		_, err := w.Write(dump.Bytes())
		f.must(errors.Join(err, w.Close()))
		for name, data := range map[string][]byte{format: dump.Bytes(), format + "+gzip": compressed.Bytes()} {
			f.sql("DELETE FROM t")
			if _, err := f.importDump(data[:len(data)/2], api.ImportReplace); !errors.Is(err, api.Invalid) {
				f.t.Errorf("importing half of a %s dump: error = %v, want %v", name, err, api.Invalid)
			}
			f.wantSQL("SELECT count(*) FROM t", "0")
			res, err := f.importDump(data, api.ImportReplace)
			major, _, _ := strings.Cut(res.SourceVersion, ".")
			if err != nil || res.Format != name || major != fmt.Sprint(f.payload.Version) {
				f.t.Fatalf("Import() = %+v, %v, want format %s", res, err, name)
			}
			f.wantSQL(checksum, want)
		}
	}
	f.wantSQL("SELECT tableowner FROM pg_tables WHERE tablename = 't'", appRole)
	f.wantNoLeftovers()
}

func (f *fixture) testRoleSettings() {
	f.sql("ALTER ROLE app SET work_mem = '5MB'; ALTER ROLE app IN DATABASE app SET lock_timeout = '7s'")
	const (
		dump = `DO $$ BEGIN ALTER ROLE app SET work_mem = '6MB'; ALTER ROLE app IN DATABASE app RESET ALL; END $$;`
		show = "SELECT current_setting('work_mem'), current_setting('lock_timeout')"
	)
	_, err := f.importDump([]byte(dump+"SELECT 1/0;"), api.ImportReplace)
	f.wantError(err, "division by zero")
	f.wantSQL(show, "5MB|7s")
	_, err = f.importDump([]byte(dump), api.ImportReplace)
	f.must(err)
	f.wantSQL(show, "5MB|7s")
}

func (f *fixture) testHostileDumps() {
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	const denied = "SQLSTATE 42501"
	do := func(statement string) string { return "DO $$ BEGIN " + statement + "; END $$;" }
	for statement, want := range map[string]string{
		"CREATE EXTENSION vector;":                             `"vector"`,
		`\! touch /tmp/escaped`:                                "line 2",
		do("COPY a FROM PROGRAM 'touch /tmp/escaped'"):         denied,
		do("SET ROLE NONE; ALTER ROLE app SUPERUSER"):          denied,
		do("SET SESSION AUTHORIZATION postgres"):               denied,
		do("ALTER DATABASE app RENAME TO gone"):                denied,
		do("ALTER ROLE app PASSWORD 'stolen'") + "SELECT 1/0;": "division by zero",
		do("SET ROLE NONE; ALTER ROLE beckon_load SET statement_timeout = 1") +
			"SELECT 1/0;": "division by zero",
	} {
		res, err := f.importDump([]byte("CREATE TABLE a (n int);\n"+statement+"\n"), api.ImportReplace)
		if err == nil || !strings.Contains(err.Error(), want) || res.ErrorLine != 2 {
			f.t.Errorf("importing %s: line %d, error %v, want line 2 and %q", statement, res.ErrorLine, err, want)
		}
		f.wantSQL("TABLE t", "42")
	}
	f.engine.Docker("exec", f.container(), "test", "!", "-e", "/tmp/escaped")
	if settings := f.superuserSQL("TABLE pg_db_role_setting"); settings != "" {
		f.t.Errorf("a dump changed role settings: %s", settings)
	}
	f.wantNoLeftovers()
}

func (f *fixture) testRemove() {
	id := api.DBPayload{DatabaseID: f.payload.DatabaseID}
	remove := api.DBRemovePayload{DatabaseID: id.DatabaseID, FinalBackupID: "bk_final"}
	f.sql("CREATE TABLE t AS SELECT 42 AS n")
	_, err := f.Purge(f.newCommandContext(), id)
	f.wantError(err, "still exists")

	// A failed dump is not registered, and nothing is deleted.
	f.superuserSQL("ALTER ROLE " + dumpRole + " NOLOGIN")
	_, err = f.Remove(f.newCommandContext(), remove)
	f.wantError(err, "nothing was deleted")
	if b := f.cfg.Backups.Get(remove.FinalBackupID); b != nil {
		f.t.Errorf("a failed dump was registered: %+v", b)
	}
	f.wantSQL("TABLE t", "42")
	f.superuserSQL("ALTER ROLE " + dumpRole + " LOGIN")

	_, err = f.Stop(f.newCommandContext(), id)
	f.must(err)
	res, err := f.Remove(f.newCommandContext(), remove)
	f.must(err)
	f.restartAgent()
	if again, err := f.Remove(f.newCommandContext(), remove); err != nil || *again.Backup != *res.Backup {
		f.t.Errorf("rerun = %+v, %v, want the backup %+v", again.Backup, err, res.Backup)
	}
	for _, list := range [][]string{{"ps", "-a"}, {"volume", "ls"}, {"network", "ls"}} {
		if out := f.engine.Docker(append(list, "-q", "--filter", "label=beckon.app="+id.DatabaseID)...); out != "" {
			f.t.Errorf("docker %v still lists %s", list, out)
		}
	}

	f.payload.DatabaseID = newID("db")
	f.provision()
	_, err = f.restore(f.newCommandContext(), sourceOf(res.Backup), "")
	f.must(err)
	f.wantSQL("TABLE t", "42")
	kept := f.backup()
	_, err = f.Purge(f.newCommandContext(), id)
	f.must(err)
	if list, err := f.cfg.Backups.List(); err != nil || len(list) != 1 || list[0].BackupID != kept.BackupID {
		f.t.Errorf("after the purge, backups = %+v, %v, want only %s", list, err, kept.BackupID)
	}
}
