package controller

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// params holds the details of the request that began a rollout. It is stored with
// the rollout.
type params struct {
	// If the placement names a node, it holds the node's ID instead of the name, so
	// that another machine does not get the app by taking over the name.
	Placement api.Placement `json:"placement"`
	// Admin is true if the operator had the admin scope. Only an admin may reuse
	// volumes from a deployment with host access (root-equivalent settings).
	Admin    bool   `json:"admin"`
	Operator string `json:"operator"`
	// Trace is the request's trace context, if it had one.
	Trace trace.Context `json:"trace,omitzero"`
	// DatabaseNode is the ID of the node that had the app's databases. If they are
	// recreated elsewhere, the app moves only with the next deploy.
	DatabaseNode string `json:"database_node,omitempty"`
}

// target is a rollout with its revision and placement. The zero value means that
// there is no such rollout, and selects no nodes.
type target struct {
	rollout.Rollout
	params
	revision     revision.Revision
	requirements api.Requirements
	keepStopped  bool // do not start services that an operator has stopped
}

func newTarget(r revision.Revision, p params) (target, error) {
	sample := deployPayload(r, "dep")
	sample.Spec = r.Redacted // in a dry run, built and mirrored images do not exist yet
	payload, err := json.Marshal(sample)
	if err != nil {
		return target{}, fmt.Errorf("encode payload: %w", err)
	}
	return target{params: p, revision: r, requirements: api.Deploy.Requirements(payload)}, nil
}

func loadTarget(tx *store.Tx, r rollout.Rollout) (t target, err error) {
	if err := json.Unmarshal(r.Params, &t.params); err != nil {
		return t, fmt.Errorf("decode rollout %s: %w", r.ID, err)
	}
	if t.revision, err = revision.Get(tx, r.VersionID); err != nil {
		return t, err
	}
	t, err = newTarget(t.revision, t.params)
	t.Rollout = r
	return t, err
}

// origin returns the operator and trace to which t's commands are attributed. Commands
// that are queued after the rollout has ended, possibly months later, are not part of
// the request's trace.
func (t target) origin() command.Origin {
	if !t.Open() {
		return command.Origin{Operator: t.Operator}
	}
	return command.Origin{Operator: t.Operator, Trace: t.Trace}
}

func (t target) schedulerApp() scheduler.App {
	app := scheduler.App{
		Placement: t.Placement, Spec: t.revision.Redacted, Requirements: t.requirements,
		NeedsEncryptionKey: len(t.revision.Secrets) > 0, DatabaseNode: t.DatabaseNode,
		ImagePlatforms: t.revision.Platforms, BuiltOn: t.revision.BuiltOn,
	}
	if t.DatabaseNode != "" {
		app.Features, app.NeedsEncryptionKey = []string{api.FeatureManagedDatabases}, true
	}
	return app
}

// userInitiated reports whether the rollout is neither an automatic rollback nor
// restored from a backup. Only such a rollout may replace orphans (deployments
// that the server has no record of) or update nodes that have not reported their
// apps since a restore.
func (t target) userInitiated() bool { return !t.Restored && t.RollbackOf == 0 }

// appRow is the part of an app's record that the controller acts on.
type appRow struct {
	id, name                string
	obsoleteRolloutSeq      int64 // rollouts up to this sequence number are ignored; see [Suspend]
	stopped                 bool
	removing, removeVolumes bool
	removalRestored         bool   // the removal was in progress in a restored backup
	drift                   string // describes how the nodes differ from the placement
}

func queryApps(tx *store.Tx, clause string, args ...any) ([]appRow, error) {
	rows, err := tx.Query(`
		SELECT id, name, obsolete_rollout_seq, stopped, removing, remove_volumes, removal_restored,
			placement_drift
		FROM apps `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list apps: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (a appRow, err error) {
		err = row.Scan(&a.id, &a.name, &a.obsoleteRolloutSeq, &a.stopped, &a.removing, &a.removeVolumes,
			&a.removalRestored, &a.drift)
		return a, err
	})
}

// findApp returns the app with the given ID or name, or the zero value.
func findApp(tx *store.Tx, ref string) (appRow, error) {
	found, err := queryApps(tx, `WHERE id = $1 OR name = $1`, ref)
	if len(found) == 0 {
		return appRow{}, err
	}
	return found[0], err
}

// desired is the desired state of an app.
type desired struct {
	appRow
	stable           target // the last completed rollout
	next             target // the latest rollout, if it has not completed
	fleetPaused      bool   // the state came from a backup and has not been reviewed
	operationPending bool   // an operator's start, stop or removal is being queued
	now              time.Time

	// canceled maps the revision number of each canceled rollout to its placement.
	// It includes only revisions that are newer than the stable one.
	canceled map[int64]api.Placement
}

func loadDesired(tx *store.Tx, ref string) (d desired, err error) {
	if d.appRow, err = findApp(tx, ref); err != nil || d.id == "" {
		return d, err
	}
	r, err := rollout.Latest(tx, d.id)
	if err == nil && !d.isObsolete(r) && r.State != api.RolloutCompleted {
		if d.next, err = loadTarget(tx, r); err == nil {
			r, err = rollout.LastCompleted(tx, d.id)
		}
	}
	if err == nil && !d.isObsolete(r) {
		d.stable, err = loadTarget(tx, r)
	}
	if err != nil {
		return d, err
	}
	if d.next.ID != "" || d.stable.RollbackOf > 0 {
		if d.canceled, err = loadCanceled(tx, d.id, d.stable.Version); err != nil {
			return d, err
		}
	}
	since, err := fleetpause.Since(tx)
	if err != nil {
		return d, err
	}
	d.fleetPaused = !since.IsZero() && (d.stable.Restored || d.next.Restored || d.removing && d.removalRestored)
	d.now = tx.Now
	d.operationPending, err = command.OperationPending(tx, d.name)
	return d, err
}

func loadCanceled(tx *store.Tx, appID string, after int64) (map[int64]api.Placement, error) {
	rollouts, err := rollout.ListCanceled(tx, appID, after)
	canceled := map[int64]api.Placement{}
	for _, r := range rollouts {
		var p params
		if err := json.Unmarshal(r.Params, &p); err != nil {
			return nil, fmt.Errorf("decode rollout %s: %w", r.ID, err)
		}
		canceled[max(r.Version, r.RollbackOf)] = p.Placement
	}
	return canceled, err
}

// rollbackReverts reports whether automatically rolling back failedRevision also reverts
// the revision with the given number. A rollback reverts every revision after the
// stable one, up to and including failedRevision, except those whose rollout was
// canceled.
func (d desired) rollbackReverts(failedRevision, number int64) bool {
	_, canceled := d.canceled[number]
	return d.stable.Version < number && number <= failedRevision && !canceled
}

// isObsolete reports whether r is the zero value or predates the last [Suspend].
func (a appRow) isObsolete(r rollout.Rollout) bool { return r.Seq <= a.obsoleteRolloutSeq }

// equivalent reports whether a plan for d is also valid for other.
func (d desired) equivalent(other desired) bool {
	return d.appRow == other.appRow && d.stable.ID == other.stable.ID && d.next.ID == other.next.ID &&
		d.next.State == other.next.State &&
		d.fleetPaused == other.fleetPaused && d.operationPending == other.operationPending
}

// Suspend ends an app's unfinished rollout with the given state, and stops
// enforcing its placement until it is deployed again.
func Suspend(tx *store.Tx, appID string, state api.RolloutState, reason string) error {
	_, err := tx.Exec(`
		UPDATE apps SET placement_drift = '',
			obsolete_rollout_seq = (SELECT COALESCE(MAX(seq), 0) FROM rollouts WHERE subject_id = $1)
		WHERE id = $1`, appID)
	if err != nil {
		return fmt.Errorf("suspend convergence: %w", err)
	}
	return rollout.EndOpen(tx, appID, state, reason)
}

// SetStopped records whether an operator has stopped an app on all its nodes.
// Stopping pauses its rollout, whose next batch would start the app again.
func (c *Controller) SetStopped(tx *store.Tx, appID string, stopped bool) error {
	tx.AfterCommit(c.Wake)
	_, err := tx.Exec(`UPDATE apps SET stopped = $2, placement_drift = '' WHERE id = $1`, appID, stopped)
	if err != nil || !stopped {
		return err
	}
	r, err := rollout.Latest(tx, appID)
	if err != nil || r.State != api.RolloutRunning && !r.PausedByRestore() {
		return err
	}
	return r.SetState(tx, api.RolloutPaused, rollout.PausedByStop)
}

// NodeRenamed updates the apps whose placement refers to a node by name.
func (c *Controller) NodeRenamed(tx *store.Tx, _, oldName, newName string) error {
	_, err := tx.Exec(`UPDATE apps SET placement = $2 WHERE placement = $1`,
		store.JSON(api.Placement{Node: oldName}), store.JSON(api.Placement{Node: newName}))
	if err != nil {
		return fmt.Errorf("update placements: %w", err)
	}
	return nil
}
