package journal

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/boltfile"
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

// Open opens the journal at path and increments its start counter. If there is
// no journal, it creates one with a new random ID, called its epoch. It fails if
// another process has the journal open.
//
// A corrupt journal is quarantined and replaced, which [Journal.Corruption]
// reports. The server sees the new epoch and marks acked commands as lost.
func Open(path string, clock func() time.Time) (*Journal, error) {
	j, err := open(path, clock)
	if _, corrupt := errors.AsType[boltfile.CorruptError](err); !corrupt {
		return j, err
	}
	unlock, err := lockDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer unlock()
	j, err = open(path, clock) // another process may have replaced it already
	corrupt, ok := errors.AsType[boltfile.CorruptError](err)
	if !ok {
		return j, err
	}
	moved, err := durable.Quarantine(path, clock())
	if err != nil {
		return nil, fmt.Errorf("quarantine corrupt journal %s: %w", path, err)
	}
	corruption := fmt.Errorf("corrupt journal %s was moved to %s; "+
		"commands without a delivered result will be reported as lost: %w", path, moved, corrupt.Cause)
	if j, err = open(path, clock); err != nil {
		return nil, errors.Join(err, corruption)
	}
	j.corruption = corruption
	return j, nil
}

// lockDir serializes quarantining across processes, so that one process cannot
// quarantine the new journal that another has just created.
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

// open is like Open but returns a boltfile.CorruptError instead of recovering.
func open(path string, clock func() time.Time) (*Journal, error) {
	db, err := boltfile.Open(path, checkBucket)
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, fmt.Errorf("another agent is using %s; stop it first", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open journal %s: %w", path, err)
	}
	j := &Journal{db: db, clock: clock, session: api.AgentSession{Random: randomSessionSuffix()}}
	if err := db.Update(j.initialize); err != nil {
		return nil, fmt.Errorf("initialize journal %s: %w", path, errors.Join(err, db.Close()))
	}
	return j, nil
}

func randomSessionSuffix() string { return strings.ToLower(rand.Text()[:8]) }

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
		return boltfile.CorruptError{Cause: err} // the server would reject every request
	}
	return meta.Put([]byte("starts"), binary.BigEndian.AppendUint64(nil, uint64(j.session.Starts)))
}
