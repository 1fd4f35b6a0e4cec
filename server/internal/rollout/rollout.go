// Package rollout updates a set of nodes in batches that are gated on health.
//
// It is independent of what is being updated. A [Driver] starts a task on each node,
// and the owner of that task passes its outcome to [Record]. All state is in the
// database, so any server can take the next [Step].
package rollout

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Topic is the hub topic that is notified whenever a rollout or one of its tasks
// may have changed.
const Topic = "rollouts"

// Rollout is a stored rollout. Lookups return the zero value if there is none.
type Rollout struct {
	ID         string
	Kind       api.RolloutKind
	SubjectID  string            // app ID, or the rollout's own ID for an agent upgrade
	Subject    string            // app name
	Seq        int64             // order among the subject's rollouts, starting at 1
	VersionID  string            // revision ID or agent version
	Version    int64             // revision number
	Policy     api.RolloutPolicy // with its defaults filled in
	Params     json.RawMessage   // opaque settings that only the Driver reads
	Size       int               // node count that a max_parallel percentage applies to
	RollbackOf int64             // version that this rollout rolls back automatically, if any

	State             api.RolloutState
	Message           string
	Batches           int  // batches started
	BatchRemaining    int  // nodes that the current batch may still start
	LastVerifiedBatch int  // last batch that passed the health check
	CanaryPassed      bool // some batch has stayed healthy
	Restored          bool // the rollout came from a backup
	RollbackID        string
	CreatedAt         time.Time
	EndedAt           *time.Time
}

// Open reports whether the rollout is running or paused.
func (r Rollout) Open() bool { return !r.State.Terminal() }

// Title describes what is rolled out, such as "revision 3 of shop" or "agent 1.2.3".
func (r Rollout) Title() string {
	if r.Kind == api.RolloutOfAgent {
		return "agent " + r.VersionID
	}
	return fmt.Sprintf("revision %d of %s", r.Version, r.Subject)
}

// MaxParallel returns the number of nodes that may be updated at once.
func (r Rollout) MaxParallel() int { return max(1, r.Policy.BatchSize(r.Size)) }

func query(tx *store.Tx, clause string, args ...any) ([]Rollout, error) {
	rows, err := tx.Query(`
		SELECT id, subject_id, subject, seq, version_id, version, policy, params, size, undoes, state,
			message, batches, slots, last_verified_batch, canary_passed, restored, rollback_id,
			created_at, ended_at, kind
		FROM rollouts `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list rollouts: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (r Rollout, err error) {
		var created, ended int64
		err = row.Scan(&r.ID, &r.SubjectID, &r.Subject, &r.Seq, &r.VersionID, &r.Version,
			store.JSON(&r.Policy), store.JSON(&r.Params), &r.Size, &r.RollbackOf, &r.State, &r.Message,
			&r.Batches, &r.BatchRemaining, &r.LastVerifiedBatch, &r.CanaryPassed, &r.Restored,
			&r.RollbackID, &created, &ended, &r.Kind)
		r.CreatedAt, r.EndedAt = time.UnixMilli(created).UTC(), store.Time(ended)
		return r, err
	})
}

func first(found []Rollout, err error) (Rollout, error) {
	if len(found) == 0 {
		return Rollout{}, err
	}
	return found[0], err
}

// Get returns the rollout with the given ID, if there is one.
func Get(tx *store.Tx, id string) (Rollout, error) { return first(query(tx, `WHERE id = $1`, id)) }

// Latest returns a subject's most recent rollout, if there is one.
func Latest(tx *store.Tx, subjectID string) (Rollout, error) {
	return first(query(tx, `WHERE subject_id = $1 ORDER BY seq DESC LIMIT 1`, subjectID))
}

// LastCompleted returns a subject's most recent completed rollout, if there is one.
func LastCompleted(tx *store.Tx, subjectID string) (Rollout, error) {
	return first(query(tx, `WHERE subject_id = $1 AND state = 'completed' ORDER BY seq DESC LIMIT 1`,
		subjectID))
}

// ListCanceled returns a subject's canceled rollouts that applied or rolled back a
// version newer than the given one, oldest first.
func ListCanceled(tx *store.Tx, subjectID string, after int64) ([]Rollout, error) {
	return query(tx, `
		WHERE subject_id = $1 AND state = 'canceled' AND (version > $2 OR undoes > $2) ORDER BY seq`,
		subjectID, after)
}

// ListOpen returns the rollouts that are running or paused.
func ListOpen(tx *store.Tx) ([]Rollout, error) {
	return query(tx, `WHERE ended_at = 0 ORDER BY subject_id`)
}

// Select returns the rollouts of a kind that match an SQL condition on the table
// rollouts, oldest first.
func Select(tx *store.Tx, kind api.RolloutKind, condition string) ([]Rollout, error) {
	return query(tx, `WHERE kind = $1 AND (`+condition+`) ORDER BY id`, kind)
}

// Create stores r as a running rollout without nodes and assigns its ID. It
// supersedes the subject's open rollout. Without a SubjectID, it supersedes nothing.
func Create(tx *store.Tx, r *Rollout) error {
	r.ID, r.State, r.CreatedAt = tx.NewID("rol"), api.RolloutRunning, tx.Now
	r.SubjectID, r.Policy = cmp.Or(r.SubjectID, r.ID), r.Policy.WithDefaults()
	reason := fmt.Sprintf("superseded by revision %d", r.Version)
	if err := EndOpen(tx, r.SubjectID, api.RolloutSuperseded, reason); err != nil {
		return err
	}
	_, err := tx.Exec(`
		INSERT INTO rollouts (id, subject_id, subject, version_id, version, policy, params, size,
			undoes, state, created_at, kind, seq)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12,
			(SELECT COALESCE(MAX(seq), 0) + 1 FROM rollouts WHERE subject_id = $2))`,
		r.ID, r.SubjectID, r.Subject, r.VersionID, r.Version, store.JSON(r.Policy),
		store.JSON(r.Params), r.Size, r.RollbackOf, r.State, tx.Now.UnixMilli(), r.Kind)
	if err != nil {
		return fmt.Errorf("store rollout: %w", err)
	}
	return r.recordEvent(tx, "rollout_started")
}

// Save stores the rollout's progress. Writing its row also serializes the
// transactions that act on it.
func (r Rollout) Save(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE rollouts SET state = $2, message = $3, batches = $4, slots = $5,
			last_verified_batch = $6, canary_passed = $7, rollback_id = $8, ended_at = $9
		WHERE id = $1`,
		r.ID, r.State, r.Message, r.Batches, r.BatchRemaining, r.LastVerifiedBatch, r.CanaryPassed, r.RollbackID,
		store.Millis(r.EndedAt))
	if err != nil {
		return fmt.Errorf("update rollout: %w", err)
	}
	return nil
}

// SetState changes the state of an open rollout and records an event.
func (r *Rollout) SetState(tx *store.Tx, state api.RolloutState, message string) error {
	r.State, r.Message = state, message
	if state.Terminal() {
		r.EndedAt = new(tx.Now)
	}
	if err := r.Save(tx); err != nil {
		return err
	}
	if state == api.RolloutRunning {
		return r.recordEvent(tx, "rollout_resumed")
	}
	return r.recordEvent(tx, "rollout_"+string(state))
}

func (r Rollout) recordEvent(tx *store.Tx, kind string) error {
	e := api.Event{Kind: kind, Subject: r.ID, Message: r.Title()}
	if r.Kind == api.RolloutOfApp {
		e.AppID, e.App, e.Message = r.SubjectID, r.Subject, fmt.Sprintf("revision %d", r.Version)
	}
	if r.Message != "" {
		e.Message += ": " + r.Message
	}
	return event.Record(tx, e)
}

// EndOpen moves a subject's open rollout, if there is one, to a final state.
func EndOpen(tx *store.Tx, subjectID string, state api.RolloutState, message string) error {
	r, err := Latest(tx, subjectID)
	if err != nil || !r.Open() {
		return err
	}
	return r.SetState(tx, state, message)
}

// Resume continues a paused rollout. Its failed nodes go first in the next batch,
// or are skipped if skipFailed is set.
func (r *Rollout) Resume(tx *store.Tx, skipFailed bool) error {
	change := `state = 'pending', priority = -1, batch = 0, task_id = '', message = ''`
	if skipFailed {
		change = `ignored = TRUE`
	}
	tx.InvalidateCache()
	_, err := tx.Exec(`UPDATE rollout_nodes SET `+change+`
		WHERE rollout_id = $1 AND state = 'failed' AND NOT ignored`, r.ID)
	if err != nil {
		return fmt.Errorf("reset failed nodes: %w", err)
	}
	h, err := batchHealth(tx, *r)
	if err != nil {
		return err
	}
	if h.tooManyWentOffline() { // do not pause again for the same nodes
		r.LastVerifiedBatch = r.Batches
	}
	r.BatchRemaining = 0
	return r.SetState(tx, api.RolloutRunning, "")
}

// restorePauseMessage is the message of a rollout that [PauseAfterRestore] paused.
const restorePauseMessage = "the server was restored from a backup; " +
	"review `beckon fleet diff`, then run `beckon fleet resume`"

// PauseAfterRestore marks all rollouts as restored from a backup and pauses the
// running ones.
func PauseAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE rollouts SET restored = TRUE,
			message = CASE WHEN state = 'running' THEN $1 ELSE message END,
			state = CASE WHEN state = 'running' THEN 'paused' ELSE state END`, restorePauseMessage)
	if err != nil {
		return fmt.Errorf("pause rollouts: %w", err)
	}
	return nil
}

// PausedByRestore reports whether the rollout is paused only because of
// [PauseAfterRestore].
func (r Rollout) PausedByRestore() bool {
	return r.State == api.RolloutPaused && r.Message == restorePauseMessage
}

// Held reports whether the rollout comes from a backup and must not change nodes
// until an operator resumes the fleet.
func (r Rollout) Held(tx *store.Tx) (bool, error) {
	if !r.Restored {
		return false, nil
	}
	since, err := fleetpause.Since(tx)
	return !since.IsZero(), err
}

// Messages of rollouts that are paused because of an operator's request.
const (
	PausedByOperator = "paused by an operator"
	PausedByStop     = "an operator stopped the app"
)

// PausedByFailures reports whether the rollout paused itself because nodes failed
// or went offline.
func (r Rollout) PausedByFailures() bool {
	return r.State == api.RolloutPaused && !r.PausedByRestore() &&
		r.Message != PausedByOperator && r.Message != PausedByStop
}

// ResumeAfterRestore continues the rollouts that [PauseAfterRestore] paused.
func ResumeAfterRestore(tx *store.Tx) error {
	open, err := ListOpen(tx)
	for _, r := range open {
		if err == nil && r.PausedByRestore() {
			err = r.SetState(tx, api.RolloutRunning, "")
		}
	}
	return err
}

// Prune deletes the finished rollouts of a kind that exceed the retention limits,
// except for those that match retained, an SQL condition on the rollout o.
func Prune(
	ctx context.Context, st *store.Store, retention store.Retention, kind api.RolloutKind, retained string,
) error {
	expired := `o.kind = '` + string(kind) + `' AND o.ended_at > 0 AND NOT (` + retained + `)`
	members := ` FROM rollouts o JOIN rollout_nodes m ON m.rollout_id = o.id WHERE ` + expired
	times := `SELECT o.ended_at` + members + ` ORDER BY o.ended_at DESC`
	// Delete the per-node rows first, in batches, so that deleting a large rollout
	// does not block other writers.
	err := st.Prune(ctx, retention, times, `
		DELETE FROM rollout_nodes WHERE (rollout_id, node_id) IN (
			SELECT m.rollout_id, m.node_id`+members+` AND o.ended_at < $1 LIMIT $2)`)
	if err != nil {
		return err
	}
	return st.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`
			DELETE FROM rollouts WHERE id IN (SELECT o.id FROM rollouts o WHERE ` + expired + `
				AND NOT EXISTS (SELECT 1 FROM rollout_nodes WHERE rollout_id = o.id))`)
		return err
	})
}
