// Package journal persists the commands an agent has received, their progress
// and their results. Each step is synced to disk before the next begins, so a
// crash neither loses nor repeats a command. See PROTOCOL.md, "Crash recovery".
package journal

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/beckon-fleet/beckon/api"
)

// retention is how long an entry is kept, counted from the latest of three times: when
// the command finished, when the server confirmed its result and when the command
// expired. During that time the result can be resent.
const retention = 7 * 24 * time.Hour

var (
	metaBucket    = []byte("meta")
	entriesBucket = []byte("entries") // keyed by command ID
)

// Step is a command's progress on the agent.
type Step string

// Steps, in order. Refused is final and means the server refused the ack.
const (
	Received  Step = "received"
	Accepted  Step = "accepted" // the ack succeeded
	Started   Step = "started"
	Finished  Step = "finished"  // the result is journaled
	Confirmed Step = "confirmed" // the server has the result
	Refused   Step = "refused"
)

// Entry is the journal's record of one command.
type Entry struct {
	ID          string      `json:"id"`
	Seq         int64       `json:"seq"`
	Data        string      `json:"data"` // the command JSON exactly as signed
	Step        Step        `json:"step"`
	Reason      string      `json:"reason,omitempty"` // why it was refused
	ReceivedAt  time.Time   `json:"received_at"`
	AcceptedAt  time.Time   `json:"accepted_at,omitzero"`
	StartedAt   time.Time   `json:"started_at,omitzero"`
	EndedAt     time.Time   `json:"ended_at,omitzero"`
	ConfirmedAt time.Time   `json:"confirmed_at,omitzero"`
	Attempt     int         `json:"attempt,omitempty"`
	Fingerprint string      `json:"fingerprint,omitempty"` // see Journal.Start
	Result      *api.Result `json:"result,omitempty"`
}

// Close closes the journal and releases its lock.
func (j *Journal) Close() error { return j.db.Close() }

// Session returns the agent session created when the journal was opened.
func (j *Journal) Session() api.AgentSession { return j.session }

// NewSession returns a copy of [Journal.Session] with a new random component.
// It distinguishes two agents after a running machine is cloned.
func (j *Journal) NewSession() api.AgentSession {
	return api.AgentSession{Epoch: j.session.Epoch, Starts: j.session.Starts, Random: randomSessionSuffix()}
}

// Corruption returns an error if Open replaced a corrupt journal, and nil
// otherwise. The error gives the cause and the quarantined file's path.
func (j *Journal) Corruption() error { return j.corruption }

// HighestSeq returns the highest sequence number received since the journal was
// created.
func (j *Journal) HighestSeq() (seq int64, err error) {
	err = j.db.View(func(tx *bbolt.Tx) error {
		if raw := tx.Bucket(metaBucket).Get([]byte("highest")); len(raw) == 8 {
			seq = int64(binary.BigEndian.Uint64(raw))
		}
		return nil
	})
	return seq, err
}

// Receive records a new command. If the ID is already in the journal, it
// changes nothing and returns the existing entry.
func (j *Journal) Receive(id string, seq int64, data string) (existing *Entry, err error) {
	err = j.write(func(tx *bbolt.Tx) error {
		if existing, err = readEntry(tx, id); err != nil || existing != nil {
			return err
		}
		meta := tx.Bucket(metaBucket)
		if raw := meta.Get([]byte("highest")); len(raw) != 8 || int64(binary.BigEndian.Uint64(raw)) < seq {
			if err := meta.Put([]byte("highest"), binary.BigEndian.AppendUint64(nil, uint64(seq))); err != nil {
				return err
			}
		}
		return writeEntry(tx, &Entry{ID: id, Seq: seq, Data: data, Step: Received, ReceivedAt: j.now()})
	})
	return existing, err
}

// Accept records a successful ack. Repeated calls only update AcceptedAt.
func (j *Journal) Accept(id string) error {
	return j.update(id, func(e *Entry) {
		if e.Step == Received {
			e.Step = Accepted
		}
		e.AcceptedAt = j.now()
	})
}

// Start records that a command is about to run. The optional fingerprint
// describes the state that the command will change, so that after a crash the
// agent can tell whether it took effect. Start returns the attempt number,
// starting at 1.
func (j *Journal) Start(id, fingerprint string) (attempt int, err error) {
	err = j.update(id, func(e *Entry) {
		e.Step, e.StartedAt, e.Fingerprint = Started, j.now(), fingerprint
		e.Attempt++
		attempt = e.Attempt
	})
	return attempt, err
}

// Finish records a command's result.
func (j *Journal) Finish(id string, r api.Result) error {
	return j.update(id, func(e *Entry) {
		e.Step, e.Result, e.EndedAt = Finished, &r, j.now()
	})
}

// Refuse records that a command must never run on this node.
func (j *Journal) Refuse(id, reason string) error {
	return j.update(id, func(e *Entry) {
		e.Step, e.Reason, e.EndedAt = Refused, reason, j.now()
	})
}

// Confirm records that the server has stored a command's result.
func (j *Journal) Confirm(id string) error {
	return j.update(id, func(e *Entry) {
		if e.Step == Finished {
			e.Step, e.ConfirmedAt = Confirmed, j.now()
		}
	})
}

// RequeueResults moves the given commands from Confirmed back to Finished so
// that their results are sent again. It reports whether any were moved.
func (j *Journal) RequeueResults(ids []string) (requeued bool, err error) {
	for _, id := range ids {
		e, err := j.Get(id)
		if err != nil {
			return requeued, err
		}
		if e == nil || e.Step != Confirmed {
			continue
		}
		if err := j.update(id, func(e *Entry) { e.Step = Finished }); err != nil {
			return requeued, err
		}
		requeued = true
	}
	return requeued, nil
}

// Get returns the entry with the given ID, or nil if there is none.
func (j *Journal) Get(id string) (e *Entry, err error) {
	err = j.db.View(func(tx *bbolt.Tx) error {
		e, err = readEntry(tx, id)
		return err
	})
	return e, err
}

// List returns the entries at any of the given steps, ordered by sequence
// number.
func (j *Journal) List(steps ...Step) (list []Entry, err error) {
	err = j.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(entriesBucket).ForEach(func(_, data []byte) error {
			var e Entry
			if err := json.Unmarshal(data, &e); err != nil {
				return fmt.Errorf("read entry: %w", err)
			}
			if slices.Contains(steps, e.Step) {
				list = append(list, e)
			}
			return nil
		})
	})
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	return list, err
}

// Prune deletes confirmed and refused entries that are past the retention
// period.
func (j *Journal) Prune() error {
	done, err := j.List(Confirmed, Refused)
	if err != nil {
		return err
	}
	now := j.now()
	var old []Entry
	for _, e := range done {
		var c struct {
			ExpiresAt time.Time `json:"expires_at"`
		}
		_ = api.Unmarshal([]byte(e.Data), &c) // a malformed command was rejected and has no expiry
		if last := latest(e.EndedAt, e.ConfirmedAt, c.ExpiresAt); now.After(last.Add(retention)) {
			old = append(old, e)
		}
	}
	if len(old) == 0 {
		return nil
	}
	return j.write(func(tx *bbolt.Tx) error {
		for _, e := range old {
			if err := tx.Bucket(entriesBucket).Delete([]byte(e.ID)); err != nil {
				return fmt.Errorf("delete entry: %w", err)
			}
		}
		return nil
	})
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// now strips the monotonic reading, because journal timestamps are compared
// across suspends and restarts.
func (j *Journal) now() time.Time { return j.clock().Round(0).UTC() }

func (j *Journal) update(id string, fn func(*Entry)) error {
	return j.write(func(tx *bbolt.Tx) error {
		e, err := readEntry(tx, id)
		if err != nil {
			return err
		}
		if e == nil {
			return fmt.Errorf("command %s is not in the journal", id)
		}
		fn(e)
		return writeEntry(tx, e)
	})
}

func readEntry(tx *bbolt.Tx, id string) (*Entry, error) {
	data := tx.Bucket(entriesBucket).Get([]byte(id))
	if data == nil {
		return nil, nil
	}
	e := new(Entry)
	if err := json.Unmarshal(data, e); err != nil {
		return nil, fmt.Errorf("read entry: %w", err)
	}
	return e, nil
}

func writeEntry(tx *bbolt.Tx, e *Entry) error {
	data, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode entry: %w", err)
	}
	return tx.Bucket(entriesBucket).Put([]byte(e.ID), data)
}

// Age returns the wall-clock time since t. If the clock has moved back past t,
// it returns seven days so that callers treat t as stale.
func (j *Journal) Age(t time.Time) time.Duration {
	age := j.now().Sub(t)
	if age < 0 {
		return retention
	}
	return age
}
