package journal

import (
	"time"

	"go.etcd.io/bbolt"
)

// writeErrorTTL is how long a failed write is remembered. It exceeds the longest
// retry delay, so the error stays visible for as long as retries keep failing.
const writeErrorTTL = time.Minute

type writeFailure struct {
	err error
	at  time.Time
}

// write runs fn in a transaction and remembers a failure to commit it.
func (j *Journal) write(fn func(*bbolt.Tx) error) error {
	var fnErr error
	err := j.db.Update(func(tx *bbolt.Tx) error {
		fnErr = fn(tx)
		return fnErr
	})
	if err != nil && fnErr == nil {
		j.lastFailure.Store(&writeFailure{err: err, at: time.Now()})
	}
	return err
}

// RecentWriteError returns the error of a write that failed within the last
// minute, or nil. A later success does not clear it, because small writes can
// reuse free pages on a full disk.
func (j *Journal) RecentWriteError() error {
	if f := j.lastFailure.Load(); f != nil && time.Since(f.at) < writeErrorTTL {
		return f.err
	}
	return nil
}
