package postgres

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Roles. Only the app role has a password.
const (
	superuser = "postgres"
	appRole   = api.PostgresUser
	// dumpRole reads all rows, regardless of grants and row-level security.
	dumpRole = "beckon_dump"
	// loadRole restores dumps. Its only privilege is to switch to the app role. Unlike
	// a session that logs in as the app role, it is not subject to that role's
	// settings and connection limit.
	loadRole = "beckon_load"
)

// Databases. The superuser owns them, so that neither an app nor a dump can drop,
// rename or configure them.
const (
	liveDB     = api.PostgresDatabase
	scratchDB  = "beckon_scratch"
	previousDB = "beckon_previous"
)

// createScratch creates the scratch database, which must not exist.
func (c cluster) createScratch(ctx context.Context) error {
	_, err := c.admin(ctx, fmt.Sprintf("CREATE DATABASE %[1]s;\nGRANT ALL ON DATABASE %[1]s TO %[2]s;\n",
		scratchDB, appRole))
	if err != nil {
		return fmt.Errorf("create a scratch database: %w", err)
	}
	return nil
}

// configure creates the roles and sets the app's password from its SCRAM verifier.
// It creates the app's database only if create is set.
func (c cluster) configure(ctx context.Context, verifier string, create bool) error {
	_, err := c.admin(ctx, fmt.Sprintf(`
SELECT to_regrole('%[1]s') IS NULL AS new_roles,
  %[7]t AND NOT EXISTS (SELECT FROM pg_database WHERE datname = '%[4]s') AS new_database \gset
\if :new_roles
  BEGIN;
  CREATE ROLE %[1]s LOGIN CONNECTION LIMIT %[5]d;
  CREATE ROLE %[2]s LOGIN BYPASSRLS IN ROLE %[1]s, pg_read_all_data;
  CREATE ROLE %[3]s LOGIN NOINHERIT IN ROLE %[1]s;
  COMMIT;
\endif
\if :new_database
  \connect template1
  ALTER SCHEMA public OWNER TO %[1]s;
  \connect postgres
  CREATE DATABASE %[4]s;
\endif
GRANT ALL ON DATABASE %[4]s TO %[1]s;
ALTER ROLE %[1]s PASSWORD '%[6]s';
`, appRole, dumpRole, loadRole, liveDB, maxAppConnections, verifier, create))
	if err != nil {
		return fmt.Errorf("configure the database: %w", err)
	}
	return nil
}

// The statements in an imported dump run as the app role, and PostgreSQL lets every
// role change its own settings. The settings are therefore saved in a table first, so
// that they can be reverted even after a crash.
const (
	saveAppSettings = `CREATE TABLE saved_app_settings AS
  SELECT * FROM pg_db_role_setting WHERE setrole = '` + appRole + `'::regrole;
`
	revertAppSettings = `SELECT to_regclass('saved_app_settings') IS NOT NULL AS saved \gset
\if :saved
  BEGIN;
  DELETE FROM pg_db_role_setting WHERE setrole = '` + appRole + `'::regrole;
  INSERT INTO pg_db_role_setting TABLE saved_app_settings;
  DROP TABLE saved_app_settings;
  COMMIT;
\endif
`
)

// cleanUp ends the processes and sessions of earlier commands, drops their
// temporary databases, and reverts the role settings and password, which loading a
// dump can change.
func (c cluster) cleanUp(ctx context.Context, verifier string) error {
	err := c.killTasks(ctx)
	if err == nil {
		_, err = c.admin(ctx, fmt.Sprintf(`
SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
  WHERE pid <> pg_backend_pid() AND (usename = '%[2]s' OR application_name = '%[3]s');
`+revertAppSettings+`
SELECT 'ALTER DATABASE %[4]s ALLOW_CONNECTIONS true' FROM pg_database
  WHERE datname = '%[4]s' AND NOT datallowconn \gexec
DROP DATABASE IF EXISTS %[5]s WITH (FORCE);
DROP DATABASE IF EXISTS %[6]s WITH (FORCE);
SELECT 'ALTER ROLE %[2]s RESET ALL' FROM pg_db_role_setting WHERE setrole = '%[2]s'::regrole \gexec
SELECT format('ALTER ROLE %[1]s PASSWORD %%L', '%[7]s') FROM pg_authid
  WHERE rolname = '%[1]s' AND rolpassword IS DISTINCT FROM '%[7]s' \gexec
`, appRole, loadRole, taskName, liveDB, scratchDB, previousDB, verifier))
	}
	if err != nil {
		return fmt.Errorf("clean up after the previous operation: %w", err)
	}
	return nil
}

// A swapMarker identifies the restore or import command that loaded the live database.
// It is stored as the database's comment, so it commits together with [cluster.swap].
type swapMarker struct {
	CommandID string            `json:"command_id"`
	Summary   api.ImportSummary `json:"summary"`
}

// lastSwap returns the marker of the live database, which is zero if it has none.
func (c cluster) lastSwap(ctx context.Context) (marker swapMarker, err error) {
	out, err := c.admin(ctx,
		"SELECT shobj_description(oid, 'pg_database') FROM pg_database WHERE datname = '"+liveDB+"';\n")
	if data, invalid := hex.DecodeString(out); invalid != nil || json.Unmarshal(data, &marker) != nil {
		return swapMarker{}, err
	}
	return marker, err
}

// swap disconnects the app and atomically replaces the live database with the
// scratch database. [cluster.cleanUp] must follow, whether or not it succeeds.
func (c cluster) swap(ctx context.Context, marker swapMarker) error {
	data, err := json.Marshal(marker)
	if err != nil {
		return err
	}
	// The first statement signals all sessions, so that the second waits for them
	// together. Settings from ALTER ROLE ... IN DATABASE belong to the database's OID,
	// so they have to be moved.
	_, err = c.admin(ctx, fmt.Sprintf(`
ALTER DATABASE %[1]s ALLOW_CONNECTIONS false;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN ('%[1]s', '%[2]s');
SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname IN ('%[1]s', '%[2]s');
`+revertAppSettings+`
SELECT oid AS live FROM pg_database WHERE datname = '%[1]s' \gset
SELECT oid AS scratch FROM pg_database WHERE datname = '%[2]s' \gset
BEGIN;
DELETE FROM pg_db_role_setting WHERE setdatabase = :scratch;
UPDATE pg_db_role_setting SET setdatabase = :scratch WHERE setdatabase = :live;
ALTER DATABASE %[1]s RENAME TO %[3]s;
ALTER DATABASE %[2]s RENAME TO %[1]s;
COMMENT ON DATABASE %[1]s IS '%[4]x';
COMMIT;
`, liveDB, scratchDB, previousDB, data))
	return err
}

// checkEmpty returns an error if the app has created tables or other objects.
func (c cluster) checkEmpty(ctx context.Context) error {
	// Objects with lower OIDs are built in.
	const script = `SET search_path = pg_catalog;
SELECT EXISTS (SELECT FROM pg_class WHERE oid >= 16384 AND relpersistence <> 't')
  OR EXISTS (SELECT FROM pg_proc WHERE oid >= 16384)
  OR EXISTS (SELECT FROM pg_type WHERE oid >= 16384 AND typtype IN ('d', 'e', 'r'))
  OR EXISTS (SELECT FROM pg_largeobject_metadata);
`
	out, err := c.output(ctx, strings.NewReader(script), taskArgs(psqlArgs(dumpRole, liveDB)...)...)
	if err == nil && out != "f" {
		err = api.Errorf(api.InvalidState, "the database is not empty; use --replace to overwrite its contents")
	}
	return err
}

// usage measures the live database.
func (c cluster) usage(ctx context.Context) (api.DatabaseUsage, error) {
	out, err := c.query(ctx, fmt.Sprintf(`
SELECT pg_database_size('%[1]s'),
  (SELECT count(*) FROM pg_stat_activity WHERE usename = '%[2]s' AND backend_type = 'client backend'),
  (SELECT reset_val = 'on' FROM pg_settings WHERE name = 'default_transaction_read_only');
`, liveDB, appRole))
	if err != nil {
		return api.DatabaseUsage{}, err
	}
	u := api.DatabaseUsage{UsedBytes: new(int64), Connections: new(int)}
	if _, err := fmt.Sscanf(out, "%d|%d|%t", u.UsedBytes, u.Connections, &u.ReadOnly); err != nil {
		return api.DatabaseUsage{}, errors.New("unexpected output of the usage query")
	}
	return u, nil
}

// setReadOnly changes the default access mode of all sessions, including existing
// ones. A session can override it, which is how an app frees space. Transactions
// that are already writing would be unaffected, so they are terminated.
func (c cluster) setReadOnly(ctx context.Context, readOnly bool) error {
	_, err := c.query(ctx, fmt.Sprintf(`
ALTER SYSTEM SET default_transaction_read_only = %[1]t;
SELECT pg_reload_conf();
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
  WHERE %[1]t AND usename = '%[2]s' AND backend_xid IS NOT NULL;
`, readOnly, appRole))
	return err
}
