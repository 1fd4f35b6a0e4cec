package journal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"go.etcd.io/bbolt"
)

// Enqueue keeps what the server is to be told of something that has happened here,
// however long it cannot be. The id that note gets is the process's with a number.
// Of more than most notes in a box the oldest give way.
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
		count, err := tx.Bucket(metaBucket).NextSequence() // no two notes of any box have one id
		if err != nil {
			return err
		}
		text, err := json.Marshal(note(fmt.Sprintf("%s.%d", j.instance, count)))
		if err != nil {
			return fmt.Errorf("encode note: %w", err)
		}
		if n > uint64(most) {
			if err := drop(b, n-uint64(most)); err != nil {
				return err
			}
		}
		return b.Put(binary.BigEndian.AppendUint64(nil, n), text)
	})
}

// Flush has tell pass on the oldest notes in a box, at most so many, and drops them once
// it has. Where there are none, it is not called.
func Flush[T any](j *Journal, box string, most int, tell func([]T) error) error {
	notes, last, err := j.notes(box, most)
	if err != nil || len(notes) == 0 {
		return err
	}
	all := make([]T, len(notes))
	for i, text := range notes {
		if err := json.Unmarshal(text, &all[i]); err != nil {
			return fmt.Errorf("read a note of %s: %w", box, err)
		}
	}
	if err := tell(all); err != nil {
		return err
	}
	return j.told(box, last)
}

// notes are the oldest in a box, and the number of the last of them.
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

// told drops the notes of a box up to that number: others may have come since.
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
			return fmt.Errorf("drop note: %w", err)
		}
	}
	return nil
}

func boxName(box string) []byte { return []byte("notes:" + box) }
