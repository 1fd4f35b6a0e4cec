package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// legacyMigration is the first migration of the pre-release schema, which was
// replaced without an upgrade path.
const legacyMigration = "0001_init.sql"

// ErrLegacySchema is returned for a database that has the pre-release schema.
var ErrLegacySchema = errors.New("created by a pre-release version whose schema cannot be upgraded; " +
	"nothing was changed: continue to use that version, or start with a new data directory and an empty database")

// CheckNotLegacy returns [ErrLegacySchema] if the database at url has the
// pre-release schema. [Open] rejects such a database too, but may checkpoint
// its SQLite WAL in the process; CheckNotLegacy never modifies it.
//
// It returns nil if the database is missing or unreadable, leaving Open to
// create it or report the problem.
func CheckNotLegacy(ctx context.Context, url string) error {
	d, err := dialectOf(url)
	if err != nil {
		return err
	}
	driverName, dsn := "pgx", url
	if file, ok := d.(sqlite); ok {
		driverName, dsn = "sqlite", file.readOnlyDSN()
	}
	db, err := sql.Open(driverName, dsn)
	if err != nil {
		return nil
	}
	defer db.Close()
	var legacy bool
	err = db.QueryRowContext(ctx,
		`SELECT COUNT(*) > 0 FROM migrations WHERE name = $1`, legacyMigration).Scan(&legacy)
	if err == nil && legacy {
		return fmt.Errorf("open %s: %w", d, ErrLegacySchema)
	}
	return nil
}

// readOnlyDSN returns a DSN that modifies none of the database's files. With
// mode=ro alone, SQLite would still create the WAL and rebuild its index.
func (d sqlite) readOnlyDSN() string {
	dsn, path := d.dsn()+"&mode=ro", d.realPath()
	if _, err := os.Stat(path + "-wal"); err != nil {
		return dsn + "&immutable=1"
	}
	if _, err := os.Stat(path + "-shm"); err != nil {
		return dsn // SQLite must create the index to read the WAL
	}
	return dsn + "&readonly_shm=1"
}

// realPath returns the path of the database with symbolic links resolved.
func (d sqlite) realPath() string {
	if path, err := filepath.EvalSymlinks(d.path); err == nil {
		return path
	}
	return d.path
}
