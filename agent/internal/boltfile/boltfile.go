// Package boltfile opens private bbolt databases that may be corrupt.
package boltfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// CorruptError indicates that a database is permanently unreadable.
type CorruptError struct{ Cause error }

// Error describes the corruption.
func (e CorruptError) Error() string { return "corrupt database: " + e.Cause.Error() }

// A BucketCheck reads every record of a bucket and fails if one is invalid.
type BucketCheck func(name []byte, b *bbolt.Bucket) error

// Open opens or creates a database and reads all of it. On a corrupt file bbolt
// can panic or fault in its memory map; both are returned as a CorruptError.
func Open(path string, checkBucket BucketCheck) (db *bbolt.DB, err error) {
	var file *os.File
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			db, err = nil, errors.Join(CorruptError{fmt.Errorf("%v", p)}, unlockAndClose(file))
		}
	}()
	db, err = bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: time.Second,
		OpenFile: func(name string, flag int, mode fs.FileMode) (_ *os.File, err error) {
			file, err = os.OpenFile(name, flag, mode)
			return file, err
		},
	})
	if err != nil {
		return nil, wrapIfCorrupt(err)
	}
	if err := check(db, file, checkBucket); err != nil {
		return nil, errors.Join(CorruptError{err}, db.Close())
	}
	if err := restrictMode(file); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// unlockAndClose unlocks and closes a file that bbolt left open. Closing alone is not
// enough, because the memory map keeps the lock alive.
func unlockAndClose(file *os.File) error {
	return errors.Join(syscall.Flock(int(file.Fd()), syscall.LOCK_UN), file.Close())
}

// restrictMode removes group and other access to the file.
func restrictMode(file *os.File) error {
	info, err := file.Stat()
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	return file.Chmod(0o600)
}

// wrapIfCorrupt wraps err in a CorruptError unless the file may be intact: system
// errors and lock timeouts can be temporary, and a newer format is not corrupt.
func wrapIfCorrupt(err error) error {
	_, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, syscall.EISDIR):
		return CorruptError{err}
	case isErrno, errors.Is(err, berrors.ErrTimeout), errors.Is(err, berrors.ErrVersionMismatch):
		return err
	}
	return CorruptError{err}
}

// check reads every page in use and then runs bbolt's consistency check. The
// read comes first because a fault is recoverable only in this goroutine.
func check(db *bbolt.DB, file *os.File, checkBucket BucketCheck) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	return db.View(func(tx *bbolt.Tx) error {
		if info.Size() < tx.Size() {
			return fmt.Errorf("file is truncated to %d of %d bytes", info.Size(), tx.Size())
		}
		if err := tx.ForEach(checkBucket); err != nil {
			return err
		}
		var first error
		for err := range tx.Check() { // drain the channel so that the checker goroutine exits
			if first == nil {
				first = err
			}
		}
		return first
	})
}
