package journal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"go.etcd.io/bbolt"
)

// Enqueue stores a record in the named outbox until [Flush] delivers it. It
// calls build with a unique ID of the form "<session>.<number>", where session
// identifies this run of the agent, and stores the result as JSON. An outbox
// that exceeds limit records drops the oldest.
func (j *Journal) Enqueue(outbox string, limit int, build func(id string) any) error {
	return j.write(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(outboxBucket(outbox))
		if err != nil {
			return err
		}
		n, err := b.NextSequence()
		if err != nil {
			return err
		}
		serial, err := tx.Bucket(metaBucket).NextSequence() // unique across all outboxes
		if err != nil {
			return err
		}
		data, err := json.Marshal(build(fmt.Sprintf("%s.%d", j.session, serial)))
		if err != nil {
			return fmt.Errorf("encode outbox record: %w", err)
		}
		if n > uint64(limit) {
			if err := deleteThrough(b, n-uint64(limit)); err != nil {
				return err
			}
		}
		return b.Put(binary.BigEndian.AppendUint64(nil, n), data)
	})
}

// Flush passes up to limit of the oldest records in an outbox to send, and
// deletes them if send succeeds. It does not call send if the outbox is empty.
func Flush[T any](j *Journal, outbox string, limit int, send func([]T) error) error {
	records, last, err := j.peek(outbox, limit)
	if err != nil || len(records) == 0 {
		return err
	}
	all := make([]T, len(records))
	for i, data := range records {
		if err := json.Unmarshal(data, &all[i]); err != nil {
			return fmt.Errorf("decode record in outbox %s: %w", outbox, err)
		}
	}
	if err := send(all); err != nil {
		return err
	}
	return j.removeSent(outbox, last)
}

// peek returns the oldest records in an outbox and the key of the last one
// returned.
func (j *Journal) peek(outbox string, limit int) (records []json.RawMessage, last uint64, err error) {
	err = j.db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(outboxBucket(outbox))
		if b == nil {
			return nil
		}
		c := b.Cursor()
		for key, data := c.First(); key != nil && len(records) < limit; key, data = c.Next() {
			records = append(records, append(json.RawMessage(nil), data...))
			last = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return records, last, err
}

// removeSent deletes records up to and including last, keeping any added since.
func (j *Journal) removeSent(outbox string, last uint64) error {
	return j.write(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(outboxBucket(outbox)); b != nil {
			return deleteThrough(b, last)
		}
		return nil
	})
}

func deleteThrough(b *bbolt.Bucket, last uint64) error {
	c := b.Cursor()
	for key, _ := c.First(); key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = c.First() {
		if err := b.Delete(key); err != nil {
			return fmt.Errorf("delete outbox record: %w", err)
		}
	}
	return nil
}

func outboxBucket(outbox string) []byte { return []byte("outbox:" + outbox) }
