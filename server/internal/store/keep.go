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

// keptAs is the end of the name of the copy that is kept of a SQLite database
// before it is upgraded: there is one, of the newest upgrade.
const keptAs = ".before-upgrade"

// CheckExists says what is wrong when nothing is left of a SQLite database that had
// been made: then Open would silently begin another. A PostgreSQL that is empty
// was named by somebody.
func CheckExists(url string) error {
	path, ours := strings.CutPrefix(url, "sqlite:")
	if !ours {
		return nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the database %s is missing: restore it from a backup; a new one is never begun in its place", path)
	case err == nil && info.Mode().IsRegular() && info.Size() == 0:
		return fmt.Errorf("the database %s is empty: restore it from a backup; a new one is never begun in its place", path)
	}
	return nil
}

// keep copies the database to a file beside it, which is whole or not there.
func (d sqlite) keep(ctx context.Context, db *sql.DB) error {
	err := durable.WriteWith(d.path+keptAs, 0o600, func(temp string) error {
		if _, err := db.ExecContext(ctx, `VACUUM INTO $1`, temp); err != nil {
			return err
		}
		_, err := Inspect(ctx, temp)
		return err
	})
	if err == nil {
		slog.Info("the database is upgraded to this version; a copy of what it was is kept", "copy", d.path+keptAs)
	}
	return err
}

// explain adds what the system says of a file that SQLite cannot open or write.
func (d sqlite) explain(err error) error {
	if damaged(err) {
		return fmt.Errorf("it is damaged, restore a backup: %w", err)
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
		return fmt.Errorf("%w: give it to the user that the server runs as: %w", errors.Unwrap(cause), err)
	case errors.Is(cause, syscall.EISDIR):
		return fmt.Errorf("it is a folder: move that away and restore the database from a backup: %w", err)
	}
	return fmt.Errorf("%w: %w", errors.Unwrap(cause), err)
}
