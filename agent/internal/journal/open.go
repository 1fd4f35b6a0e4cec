package journal

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// Journal is an open journal. Only one process can open a journal at a time.
type Journal struct {
	db         *bbolt.DB
	clock      func() time.Time
	session    api.AgentSession
	corruption error

	lastFailure atomic.Pointer[writeFailure]
}

// corruptError indicates that a journal file is permanently unreadable.
type corruptError struct{ cause error }

func (e corruptError) Error() string { return "corrupt journal: " + e.cause.Error() }

// Open opens the journal at path and increments its start counter. If there is
// no journal, it creates one with a new epoch. It fails if another process has
// the journal open.
//
// A corrupt journal is quarantined and replaced, which [Journal.Corruption]
// reports. The server sees the new epoch and marks acked commands as lost.
func Open(path string, clock func() time.Time) (*Journal, error) {
	j, err := open(path, clock)
	if _, corrupt := errors.AsType[corruptError](err); !corrupt {
		return j, err
	}
	unlock, err := lockDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer unlock()
	j, err = open(path, clock) // another process may have replaced it already
	corrupt, ok := errors.AsType[corruptError](err)
	if !ok {
		return j, err
	}
	moved, err := durable.Quarantine(path, clock())
	if err != nil {
		return nil, fmt.Errorf("quarantine corrupt journal %s: %w", path, err)
	}
	corruption := fmt.Errorf("corrupt journal %s was moved to %s; "+
		"commands without a delivered result will be reported as lost: %w", path, moved, corrupt.cause)
	if j, err = open(path, clock); err != nil {
		return nil, errors.Join(err, corruption)
	}
	j.corruption = corruption
	return j, nil
}

// lockDir serializes quarantining across processes, so that one cannot move
// away the new journal that another has just created.
func lockDir(path string) (unlock func(), err error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("lock directory: %w", err)
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock directory %s: %w", path, err)
	}
	return func() { dir.Close() }, nil
}

// open is like Open but returns a corruptError instead of recovering.
func open(path string, clock func() time.Time) (*Journal, error) {
	db, err := openVerified(path)
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, fmt.Errorf("another agent is using %s; stop it first", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open journal %s: %w", path, err)
	}
	j := &Journal{db: db, clock: clock, session: api.AgentSession{Random: random()}}
	if err := db.Update(j.initialize); err != nil {
		return nil, fmt.Errorf("initialize journal %s: %w", path, errors.Join(err, db.Close()))
	}
	return j, nil
}

func random() string { return strings.ToLower(rand.Text()[:8]) }

// openVerified opens the database and reads all of it. On a corrupt file bbolt
// can panic or fault in its memory map; both are returned as a corruptError.
func openVerified(path string) (db *bbolt.DB, err error) {
	var file *os.File
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			db, err = nil, errors.Join(corruptError{fmt.Errorf("%v", p)}, release(file))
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
		return nil, classify(err)
	}
	if err := check(db, file); err != nil {
		return nil, errors.Join(corruptError{err}, db.Close())
	}
	if err := restrictMode(file); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// release unlocks and closes a file that bbolt left open. Closing alone is not
// enough, because the memory map keeps the lock alive.
func release(file *os.File) error {
	return errors.Join(syscall.Flock(int(file.Fd()), syscall.LOCK_UN), file.Close())
}

// restrictMode removes group and other access to the journal.
func restrictMode(file *os.File) error {
	info, err := file.Stat()
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	return file.Chmod(0o600)
}

// classify wraps err in a corruptError unless the file may be intact: system
// errors and lock timeouts can be temporary, and a newer format is not corrupt.
func classify(err error) error {
	_, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, syscall.EISDIR):
		return corruptError{err}
	case isErrno, errors.Is(err, berrors.ErrTimeout), errors.Is(err, berrors.ErrVersionMismatch):
		return err
	}
	return corruptError{err}
}

// check reads every page in use and then runs bbolt's consistency check. The
// read comes first because a fault is recoverable only in this goroutine.
func check(db *bbolt.DB, file *os.File) error {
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

func checkBucket(bucket []byte, b *bbolt.Bucket) error {
	return b.ForEach(func(key, value []byte) error {
		switch {
		case bytes.Equal(bucket, entriesBucket):
			return json.Unmarshal(value, new(Entry))
		case bytes.HasPrefix(bucket, outboxBucket("")) && (len(key) != 8 || !json.Valid(value)):
			return fmt.Errorf("bucket %s contains an invalid record", bucket)
		}
		return nil
	})
}

func (j *Journal) initialize(tx *bbolt.Tx) error {
	if _, err := tx.CreateBucketIfNotExists(entriesBucket); err != nil {
		return err
	}
	meta, err := tx.CreateBucketIfNotExists(metaBucket)
	if err != nil {
		return err
	}
	j.session.Epoch = string(meta.Get([]byte("epoch")))
	if j.session.Epoch == "" {
		j.session.Epoch = strings.ToLower(rand.Text())
		if err := meta.Put([]byte("epoch"), []byte(j.session.Epoch)); err != nil {
			return err
		}
	}
	if raw := meta.Get([]byte("starts")); len(raw) == 8 {
		j.session.Starts = int64(binary.BigEndian.Uint64(raw))
	}
	j.session.Starts++
	if _, err := api.ParseAgentSession(j.session.String()); err != nil {
		return corruptError{err} // the server would reject every request
	}
	return meta.Put([]byte("starts"), binary.BigEndian.AppendUint64(nil, uint64(j.session.Starts)))
}
