package store

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
	"github.com/jackc/pgx/v5/pgconn"
	lib "modernc.org/sqlite/lib"
)

// ErrClosed is returned by operations on a closed Store. It satisfies
// [IsUnavailable].
var ErrClosed = errors.New("store is closed")

// ErrUnavailable is the cause of an [api.Unavailable] error from a transaction. It
// distinguishes a database outage from a failure of another service.
var ErrUnavailable = errors.New("database unavailable")

// IsUniqueViolation reports whether err is a violation of a UNIQUE or PRIMARY
// KEY constraint.
func (s *Store) IsUniqueViolation(err error) bool {
	code := sqliteCode(err)
	return code == lib.SQLITE_CONSTRAINT_UNIQUE || code == lib.SQLITE_CONSTRAINT_PRIMARYKEY || sqlState(err) == "23505"
}

// IsDiskFull reports whether err was caused by a full disk or an exceeded
// quota. If so, nothing was stored.
func IsDiskFull(err error) bool {
	code := sqliteCode(err)
	return code&0xff == lib.SQLITE_FULL || code == lib.SQLITE_IOERR_SHMSIZE || // no space for the WAL index
		sqlState(err) == "53100" || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsUnavailable reports whether err means that the database is locked,
// starting, unreachable or closed. The operation can be retried, but a write
// may already have committed.
func IsUnavailable(err error) bool {
	code := sqliteCode(err) & 0xff
	return code == lib.SQLITE_BUSY || code == lib.SQLITE_LOCKED || isUnavailableState(sqlState(err)) ||
		isConnectionError(err) || errors.Is(err, ErrClosed) || errors.Is(err, ErrUnavailable)
}

// IsIOError reports whether err was caused by a read-only or failing disk. The
// operation can be retried once the disk is fixed, but a write may already have
// committed.
func IsIOError(err error) bool {
	code := sqliteCode(err) & 0xff
	state := sqlState(err) // 25006 is a read-only standby, 58030 an I/O error
	return !IsDiskFull(err) && (code == lib.SQLITE_READONLY || code == lib.SQLITE_IOERR || code == lib.SQLITE_CANTOPEN ||
		state == "25006" || state == "58030" || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO))
}

// toAPIError converts storage failures to API errors that are safe to show to
// clients. It returns other errors unchanged.
func toAPIError(err error) error {
	switch {
	case IsDiskFull(err):
		return api.Errorf(api.StorageFull,
			"the server's disk is full; nothing was changed; free some space and retry").WithCause(err)
	case IsUnavailable(err):
		if !errors.Is(err, ErrUnavailable) {
			err = fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return api.Errorf(api.Unavailable, "the server's database is unavailable; try again").WithCause(err)
	case IsIOError(err):
		return api.Errorf(api.Unavailable, "the server's disk is read-only or failing (see the server log); "+
			"the server recovers automatically once the disk is fixed").WithCause(err)
	}
	return err
}

// isCorrupt reports whether err means that a SQLite file is corrupt or is not a
// database.
func isCorrupt(err error) bool {
	code := sqliteCode(err) & 0xff
	return code == lib.SQLITE_NOTADB || code == lib.SQLITE_CORRUPT
}

// isUnavailableState reports whether a SQLSTATE means too many connections,
// lock not available, shutdown, crash, startup, an idle timeout or a connection
// exception.
func isUnavailableState(state string) bool {
	switch state {
	case "53300", "55P03", "57P01", "57P02", "57P03", "57P05", "25P03":
		return true
	}
	return strings.HasPrefix(state, "08")
}

func isConnectionError(err error) bool {
	if _, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return true
	}
	return pgconn.SafeToRetry(err) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, pgconn.ErrConnClosed)
}

// UploadError converts a disk failure during an upload to an API error. It returns
// other errors unchanged.
func UploadError(err error) error {
	switch {
	case IsDiskFull(err):
		return api.Errorf(api.StorageFull,
			"the server's disk is full; free some space and retry the upload").WithCause(err)
	case IsIOError(err):
		return api.Errorf(api.Unavailable,
			"the server's disk is read-only or failing; fix it and retry the upload").WithCause(err)
	}
	return err
}
