package store

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/schema"
	"github.com/jackc/pgx/v5"
)

// This file supports rolling upgrades, during which servers of different versions
// share a PostgreSQL database. See CONTRIBUTING.md, "Add a migration".

const (
	// compatibleSuffix is the file name suffix of a backward-compatible migration:
	// the previous version can still use the database after it.
	compatibleSuffix = ".compatible.sql"

	// Each server holds a shared advisory lock for its schema version. The second
	// half of the lock's key is versionLockBase plus that version.
	versionLockBase = 1000

	// migrationRetryInterval is the pause after a migration has failed to lock a table.
	migrationRetryInterval = time.Second
	// maxMigrationAttempts limits the retries to about a minute.
	maxMigrationAttempts = 40
)

// SchemaVersion returns the number of migrations in this binary.
func SchemaVersion() int { return schemaVersion() }

var schemaVersion = sync.OnceValue(func() int {
	paths, _ := fs.Glob(schema.Files, "sql/*.sql") // the pattern is valid
	return len(paths)
})

// lockSchemaVersion announces that a server of the given version is running, for as
// long as conn is open.
func lockSchemaVersion(ctx context.Context, conn *pgx.Conn, version int) error {
	_, err := conn.Exec(ctx, `SELECT pg_advisory_lock_shared(`+schemaOID+`, $1)`, versionLockBase+version)
	return err
}

// ignoreNewerCompatible removes the migrations of a newer server version from applied,
// which is keyed by file name, if all of them are backward compatible.
func ignoreNewerCompatible(known []migration, applied map[string]string) {
	isNewer := func(name, _ string) bool { return name >= fmt.Sprintf("%04d_", len(known)+1) }
	for name := range applied {
		if isNewer(name, "") && !strings.HasSuffix(name, compatibleSuffix) {
			return
		}
	}
	maps.DeleteFunc(applied, isNewer)
}

// migrateOnline applies migrations while other servers may be using the database.
//
// A statement that waits for a table lock blocks all later queries of that table. The
// migrations therefore use a short lock timeout and are retried. The timeout expires
// before PostgreSQL checks for deadlocks, a check that could abort another server's
// transaction instead of the migration.
func (s *Store) migrateOnline(ctx context.Context, pending []migration) error {
	for attempt := 1; ; attempt++ {
		err := s.withMigrationLock(ctx, func(tx *Tx) error {
			if err := prepareMigrations(tx, pending); err != nil {
				return err
			}
			return applyAll(tx, pending)
		})
		switch state := sqlState(err); {
		case state == "57014" && ctx.Err() == nil: // query_canceled
			return fmt.Errorf("%w: it takes too long to run online; stop the other servers and start this one again", err)
		case state != "55P03" && state != "40P01": // lock_not_available, deadlock_detected
			return err
		case attempt == maxMigrationAttempts:
			return fmt.Errorf("%w: a long transaction, such as a backup, is using the table; try again later", err)
		case attempt == 1:
			slog.Info("waiting for other transactions to finish before upgrading the schema")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(migrationRetryInterval):
		}
	}
}

// prepareMigrations checks that the running servers can use the schema after the
// migrations, and limits how long tx can block their queries. A server that starts
// later waits for the migration lock, and then checks the schema itself.
func prepareMigrations(tx *Tx, pending []migration) error {
	newest := pending[len(pending)-1].number
	var oldest int // schema version of the oldest server
	err := tx.QueryRow(`SELECT COALESCE(MIN(objid::bigint) - $1, $2)`+advisoryLocks+`
		AND objid::bigint BETWEEN $1 AND $1 + $2`, versionLockBase, newest).Scan(&oldest)
	if err != nil {
		return fmt.Errorf("find older servers: %w", err)
	}
	for _, m := range pending {
		if m.number > oldest && !strings.HasSuffix(m.name, compatibleSuffix) {
			return fmt.Errorf("migration %s is incompatible with older servers that are still running: "+
				"stop all of them, then start this one; nothing was changed", m.name)
		}
	}
	settings := `SET LOCAL lock_timeout = '500ms'`
	if oldest < newest {
		settings += `; SET LOCAL statement_timeout = '15s'`
	}
	_, err = tx.Exec(settings)
	return err
}

// recordIdentity records the OID of the migrations table and this binary's last
// migration. Later PostgreSQL connections use them to check that the database has not
// been replaced and that its schema is still compatible.
func (s *Store) recordIdentity(ctx context.Context, files fs.FS) error {
	d, ok := s.dialect.(postgres)
	if !ok {
		return nil
	}
	known, err := loadMigrations(files)
	if err != nil {
		return err
	}
	identity := databaseIdentity{lastMigration: known[len(known)-1].name}
	if err := s.QueryRow(ctx, `SELECT to_regclass('migrations')::oid::bigint`).Scan(&identity.tableOID); err != nil {
		return fmt.Errorf("identify database: %w", err)
	}
	d.connector.opened.Store(&identity)
	return nil
}

// checkSchemaNotNewer returns an error if a newer server version has migrated the
// database. A backup taken by this version would omit the data that it does not know.
func checkSchemaNotNewer(tx *Tx) error {
	var applied int
	if err := tx.QueryRow(`SELECT COUNT(*) FROM migrations`).Scan(&applied); err != nil {
		return fmt.Errorf("read schema version: %w", err)
	}
	if applied > SchemaVersion() {
		return api.Errorf(api.InvalidState, "a newer version has upgraded the database; back it up with that version")
	}
	return nil
}
