package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// upgradeBackupSuffix names the copy of a SQLite database that is saved before
// an upgrade. Each upgrade replaces the previous copy.
const upgradeBackupSuffix = ".before-upgrade"

// CheckExists returns an error if url names a SQLite file that is missing or
// empty. Call it when a database is expected, because [Open] would silently
// create a new one. An empty PostgreSQL database is accepted, since an operator
// chose it explicitly.
func CheckExists(url string) error {
	path, isSQLite := strings.CutPrefix(url, "sqlite:")
	if !isSQLite {
		return nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("database %s is missing: if this server uses PostgreSQL, set --database or "+
			"BECKON_DATABASE; otherwise restore the file from a backup, as it is never recreated automatically", path)
	case err == nil && info.Mode().IsRegular() && info.Size() == 0:
		return fmt.Errorf("database %s is empty: restore it from a backup; it is never recreated automatically", path)
	}
	return nil
}

// backupBeforeUpgrade atomically writes a verified copy next to the database.
func (d sqlite) backupBeforeUpgrade(ctx context.Context, db *sql.DB) error {
	err := durable.WriteWith(d.path+upgradeBackupSuffix, 0o600, func(temp string) error {
		if _, err := db.ExecContext(ctx, `VACUUM INTO $1`, temp); err != nil {
			return err
		}
		_, err := Inspect(ctx, temp)
		return err
	})
	if err == nil {
		slog.Info("saved a copy of the database before upgrading it", "copy", d.path+upgradeBackupSuffix)
	}
	return err
}

// explainOpenError adds the operating system's error and a remedy to SQLite's
// generic failure to open or write a file.
func (d sqlite) explainOpenError(err error) error {
	if isCorrupt(err) {
		return fmt.Errorf("the file is corrupt; restore it from a backup: %w", err)
	}
	if !IsIOError(err) {
		return err
	}
	file, cause := os.OpenFile(d.path, os.O_RDWR, 0)
	switch {
	case cause == nil:
		file.Close()
		return err
	case errors.Is(cause, fs.ErrPermission):
		return fmt.Errorf("%w: change its owner to the user the server runs as: %w", errors.Unwrap(cause), err)
	case errors.Is(cause, syscall.EISDIR):
		return fmt.Errorf("the path is a directory; remove it and restore the database from a backup: %w", err)
	}
	return fmt.Errorf("%w: %w", errors.Unwrap(cause), err)
}
