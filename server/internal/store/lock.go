package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

const (
	// DirLockFile is the name of the lock file in a data directory.
	DirLockFile = "lock"
	// LockSuffix is appended to the path of a SQLite database to name its lock file.
	LockSuffix = ".lock"
)

// ErrLocked means that another process holds the lock on a data directory or
// database.
var ErrLocked = errors.New("in use by another server")

// Lock is a lock on a data directory and its database, which a process holds while
// it runs a server or restores a backup. It is advisory: commands such as backup open
// the database without it. It is released automatically when the process exits.
type Lock struct {
	dir      *os.File
	sqlite   *os.File      // nil for PostgreSQL
	postgres *advisoryLock // nil for SQLite
}

// AcquireLock locks the existing directory dir and the database at url. It
// returns [ErrLocked] if either is in use.
func AcquireLock(ctx context.Context, dir, url string) (*Lock, error) {
	return acquireLock(ctx, dir, url, false)
}

// AcquireSharedLock is like [AcquireLock], but several servers, each with its own
// directory, can hold it on a PostgreSQL database. It conflicts only with the
// exclusive lock. A SQLite database is always locked exclusively.
func AcquireSharedLock(ctx context.Context, dir, url string) (*Lock, error) {
	return acquireLock(ctx, dir, url, true)
}

func acquireLock(ctx context.Context, dir, url string, shared bool) (*Lock, error) {
	d, err := dialectOf(url)
	if err != nil {
		return nil, err
	}
	l := &Lock{}
	if l.dir, err = lockFile(filepath.Join(dir, DirLockFile)); err != nil {
		return nil, fmt.Errorf("lock data directory %s: %w", dir, err)
	}
	if file, ok := d.(sqlite); ok {
		// Lock a separate file, because closing a descriptor for the database
		// itself would drop the POSIX locks that SQLite holds on it.
		l.sqlite, err = lockFile(file.realPath() + LockSuffix)
	} else {
		l.postgres, err = acquireAdvisoryLock(ctx, url, shared)
	}
	if err != nil {
		l.Release()
		return nil, fmt.Errorf("lock %s: %w", d, err)
	}
	return l, nil
}

// Maintain holds the lock until ctx is done, then returns nil.
//
// PostgreSQL releases the lock if its connection is lost. Maintain then tries
// to reacquire it for as long as the database is unreachable. If another
// process acquires it first, Maintain returns [ErrLocked] and the caller must
// stop serving.
func (l *Lock) Maintain(ctx context.Context, log *slog.Logger) error {
	if l.postgres == nil {
		<-ctx.Done()
		return nil
	}
	return l.postgres.maintain(ctx, log)
}

// Release releases the lock. It must not be called while Maintain is running.
func (l *Lock) Release() {
	if l.postgres != nil {
		l.postgres.release()
	}
	if l.sqlite != nil {
		os.Remove(l.sqlite.Name()) // a rejected start or restore must not leave the file behind
		unlockFile(l.sqlite)
	}
	if l.dir != nil {
		unlockFile(l.dir)
	}
	*l = Lock{}
}

func unlockFile(file *os.File) {
	file.Truncate(0)
	// Unlock explicitly. Closing the file would not release the lock while a child
	// process has a copy of the descriptor, as it does between fork and exec.
	syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
	file.Close()
}

// lockFile takes an exclusive flock on path and writes the process ID to it.
func lockFile(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		if _, statErr := os.Lstat(path); statErr == nil {
			return nil, fmt.Errorf("%w: remove it; the lock file holds no data and is recreated automatically", err)
		}
		return nil, err
	}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("%w%s: stop it first", ErrLocked, describeOwner(file))
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	if isUnlinked(file) { // its previous holder removed it between the open and the flock
		file.Close()
		return lockFile(path)
	}
	// The process ID is only for error messages, so a failure to write it is ignored.
	if file.Truncate(0) == nil {
		file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	return file, nil
}

// isUnlinked reports whether file was removed or replaced after it was opened.
func isUnlinked(file *os.File) bool {
	current, err := os.Stat(file.Name())
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	opened, err := file.Stat()
	return err == nil && !os.SameFile(opened, current)
}

// describeOwner returns " (process N)", or "" if the lock file has no process ID.
func describeOwner(file *os.File) string {
	data, err := io.ReadAll(io.LimitReader(file, 32))
	if err != nil {
		return ""
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" (process %d)", pid)
}
