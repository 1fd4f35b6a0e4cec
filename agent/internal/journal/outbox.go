package journal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"go.etcd.io/bbolt"
)

// Enqueue stores a record in the named outbox until [Flush] delivers it. It
// calls build with a unique ID of the form "<session>.<number>" and stores the
// result as JSON. An outbox that exceeds limit records drops the oldest.
func (j *Journal) Enqueue(box string, most int, note func(id string) any) error {
	return j.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(boxName(box))
		if err != nil {
			return err
		}
		n, err := b.NextSequence()
		if err != nil {
			return err
		}
		count, err := tx.Bucket(metaBucket).NextSequence() // unique across all outboxes
		if err != nil {
			return err
		}
		text, err := json.Marshal(note(fmt.Sprintf("%s.%d", j.instance, count)))
		if err != nil {
			return fmt.Errorf("encode outbox record: %w", err)
		}
		if n > uint64(most) {
			if err := drop(b, n-uint64(most)); err != nil {
				return err
			}
		}
		return b.Put(binary.BigEndian.AppendUint64(nil, n), text)
	})
}

// Flush passes up to limit of the oldest records in an outbox to send, and
// deletes them if send succeeds. It does not call send if the outbox is empty.
func Flush[T any](j *Journal, box string, most int, tell func([]T) error) error {
	notes, last, err := j.notes(box, most)
	if err != nil || len(notes) == 0 {
		return err
	}
	all := make([]T, len(notes))
	for i, text := range notes {
		if err := json.Unmarshal(text, &all[i]); err != nil {
			return fmt.Errorf("decode record in outbox %s: %w", box, err)
		}
	}
	if err := tell(all); err != nil {
		return err
	}
	return j.told(box, last)
}

// peek returns the oldest records in an outbox and the key of the last one
// returned.
func (j *Journal) notes(box string, most int) (notes []json.RawMessage, last uint64, err error) {
	err = j.db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(boxName(box))
		if b == nil {
			return nil
		}
		c := b.Cursor()
		for key, text := c.First(); key != nil && len(notes) < most; key, text = c.Next() {
			notes, last = append(notes, append(json.RawMessage(nil), text...)), binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return notes, last, err
}

// removeSent deletes records up to and including last, keeping any added since.
func (j *Journal) told(box string, last uint64) error {
	return j.db.Update(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(boxName(box)); b != nil {
			return drop(b, last)
		}
		return nil
	})
}

func drop(b *bbolt.Bucket, last uint64) error {
	c := b.Cursor()
	for key, _ := c.First(); key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = c.First() {
		if err := b.Delete(key); err != nil {
			return fmt.Errorf("delete outbox record: %w", err)
		}
	}
	return nil
}

func boxName(box string) []byte { return []byte("outbox:" + box) }
