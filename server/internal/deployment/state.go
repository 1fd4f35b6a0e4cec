package deployment

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// Create stores a deployment of r in the waiting state. It uses the ID, NodeID,
// CommandID and Images of d, and overwrites any earlier deployment with the same ID.
// nodeValues holds the node's ID, name and labels that the app receives as
// environment variables; see [api.AppSpec.ResolveNodeEnv].
func Create(tx *store.Tx, r revision.Revision, d api.Deployment, nodeValues map[string]string) error {
	desired := 0
	for name, service := range r.Redacted.Services {
		if !r.Redacted.IsJob(name) {
			desired += service.ReplicaCount()
		}
	}
	tx.MarkChanged(store.Deployments, d.NodeID)
	if _, err := tx.Exec(`DELETE FROM deployments WHERE id = $1`, d.ID); err != nil {
		return fmt.Errorf("overwrite deployment: %w", err)
	}
	_, err := tx.Exec(`
		INSERT INTO deployments (id, node_id, command_id, images, app_id, app, revision, revision_id,
			host_access, services, secrets, desired, created_at, updated_at, state, node_values, seq)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $13, 'waiting', $14,
			COALESCE((SELECT seq FROM commands WHERE id = $3), 0))`,
		d.ID, d.NodeID, d.CommandID, store.JSON(d.Images), r.AppID, r.App, r.Number, r.ID,
		r.HostAccess, store.JSON(r.Redacted.ServiceNames()), store.JSON(r.Secrets), desired,
		tx.Now.UnixMilli(), store.JSON(nodeValues))
	if err != nil {
		return fmt.Errorf("store deployment: %w", err)
	}
	return nil
}

// Change is a new state for a deployment. Nil fields keep their stored values.
type Change struct {
	State     api.DeploymentState
	Message   string
	Instances []api.Instance
	Images    map[string]api.NodeImage
	Warnings  []string
	Seq       int64 // sequence number of the command that caused the change, if any
	Reported  bool  // the node initiated the change, so its events are rate limited
}

// Update applies a change and records an event if the state differs. When d
// becomes [Live], it replaces the app's previous deployment on the node.
func Update(tx *store.Tx, d Row, c Change) error {
	next := d.withChange(c)
	if reflect.DeepEqual(d, next) {
		return nil
	}
	if d.State.Settled() && !d.Present() && next.Present() {
		if err := markRevived(tx, d); err != nil {
			return err
		}
	}
	live := Live(c.State)
	if live && !Live(d.State) {
		if err := makeCurrent(tx, next, c.Reported); err != nil {
			return err
		}
	}
	ready, _ := countInstances(next.Instances)
	tx.MarkChanged(store.Deployments, d.NodeID)
	_, err := tx.Exec(`
		UPDATE deployments SET state = $2, message = $3, instances = $4, images = $5, warnings = $6,
			seq = $7, ready = $8, desired = $9, ran = ran OR $10, started = started OR $11,
			updated_at = CASE WHEN state = $2 THEN updated_at ELSE $12 END
		WHERE id = $1`,
		d.ID, next.State, next.Message, store.JSON(next.Instances), store.JSON(next.Images),
		store.JSON(next.Warnings), next.Seq, ready, next.Desired, live,
		live || c.State == api.DeploymentStarting, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("set deployment state to %s: %w", c.State, err)
	}
	if d.State == next.State {
		return nil
	}
	e := api.Event{
		Kind: "deployment_" + string(next.State), NodeID: d.NodeID, AppID: d.AppID, App: d.App,
		Subject: d.ID, Message: cmp.Or(next.Message, fmt.Sprintf("revision %d", d.Revision)),
	}
	if d.State == api.DeploymentDegraded && next.State == api.DeploymentRunning {
		e.Message = fmt.Sprintf("recovered: %d of %d instances ready", ready, next.Desired)
	}
	if c.Reported {
		err = event.RecordStateChange(tx, e)
	} else {
		err = event.Record(tx, e)
	}
	if err != nil {
		return err
	}
	return updateRollout(tx, d.State, next)
}

// markRevived flags an inactive deployment that its node reports as running again.
// Such a deployment has no routes or certificates, because a compromised node could
// have forged the report. The deployment is not flagged if a forged report would
// gain the node nothing: the app is still assigned to the node, and d has the same
// routes as the assigned deployment or belongs to the latest revision.
func markRevived(tx *store.Tx, d Row) error {
	_, err := tx.Exec(`
		UPDATE deployments SET revived = NOT EXISTS (
			SELECT 1 FROM deployments d JOIN revisions assigned ON assigned.id = d.revision_id
				JOIN revisions r ON r.id = $4 JOIN apps a ON a.id = r.app_id
			WHERE d.node_id = $2 AND d.app = $3 AND `+IsAssigned+`
				AND (r.routes_digest = assigned.routes_digest OR r.number = a.revision))
		WHERE id = $1`, d.ID, d.NodeID, d.App, d.RevisionID)
	if err != nil {
		return fmt.Errorf("mark deployment as revived: %w", err)
	}
	return nil
}

// updateRollout passes a change of state on to the deployment's rollout.
func updateRollout(tx *store.Tx, from api.DeploymentState, d Row) error {
	switch {
	case d.State == api.DeploymentRunning,
		d.State == api.DeploymentStopped && !from.Settled(): // a stopped app got new environment variables
		return rollout.Record(tx, d.NodeID, d.ID, "")
	case d.State == api.DeploymentDegraded, d.State.Settled() && !from.Settled():
		return rollout.Record(tx, d.NodeID, d.ID, cmp.Or(d.Message, string(d.State)))
	}
	return nil
}

// withChange returns a copy of d with the change applied.
func (d Row) withChange(c Change) Row {
	d.State, d.Message, d.Seq = c.State, c.Message, max(d.Seq, c.Seq)
	switch {
	case d.State.Settled() && !d.Present():
		d.Instances = nil
	case len(c.Instances) > 0:
		d.Instances = c.Instances
		if Live(d.State) {
			_, d.Desired = countInstances(c.Instances)
		}
	}
	if c.Images != nil {
		d.Images = maps.Clone(c.Images)
		// A malformed image would make a later rollback fail for every node.
		maps.DeleteFunc(d.Images, func(service string, i api.NodeImage) bool {
			return !slices.Contains(d.Services, service) || !i.Valid()
		})
	}
	if c.Warnings != nil {
		d.Warnings = c.Warnings
	}
	switch d.State {
	case api.DeploymentDegraded:
		d.Message = cmp.Or(d.Message, Problem(d.Instances))
	case api.DeploymentStopped:
		d.Message = cmp.Or(d.Message, "stopped by an operator")
	}
	return d
}

// makeCurrent makes d the current deployment of its app on its node. A newer
// deployment whose state is unknown is not replaced, because its result may still
// arrive. For reported, see [Change.Reported].
func makeCurrent(tx *store.Tx, d Row, reported bool) error {
	others, err := Active(tx, d.App, d.NodeID)
	if err != nil {
		return err
	}
	for _, other := range others {
		if other.ID != d.ID && (Live(other.State) || other.Present() && other.Seq <= d.Seq) {
			change := ReplacedBy(d)
			if reported && other.Seq > d.Seq { // the node's state was rolled back
				change.State = api.DeploymentRemoved
				change.Message = fmt.Sprintf("the node has reverted to revision %d", d.Revision)
			}
			change.Reported = reported
			if err := Update(tx, other, change); err != nil {
				return err
			}
		}
	}
	if err := volume.SetHostAccess(tx, d.NodeID, d.App, d.HostAccess); err != nil {
		return err
	}
	return revision.MarkSucceeded(tx, d.RevisionID)
}

// ReplacedBy returns the change for a deployment that d has replaced.
func ReplacedBy(d Row) Change {
	message := fmt.Sprintf("replaced by revision %d", d.Revision)
	return Change{State: api.DeploymentReplaced, Message: message}
}

func countInstances(instances []api.Instance) (ready, desired int) {
	for _, i := range instances {
		if i.Ready() {
			ready++
		}
		if i.State != api.InstanceCompleted {
			desired++
		}
	}
	return ready, desired
}

// Problem describes the first instance that should be ready but is not. It
// returns "" if there is none.
func Problem(instances []api.Instance) string {
	for _, i := range instances {
		if i.Ready() || i.State == api.InstanceCompleted || i.State == api.InstanceStopped {
			continue
		}
		state := string(i.State)
		if i.State == api.InstanceRunning {
			state = string(i.Health)
		}
		text := fmt.Sprintf("service %.63s: %.20s: %.500s", i.Service, state, i.Message)
		return api.Printable(strings.TrimSuffix(text, ": "))
	}
	return ""
}

// NodeReverted handles a node whose disk was restored from a snapshot. applied is
// the sequence number of the last command in that snapshot. Deployments that ended
// after the snapshot may be running again, so they become unknown until the node
// reports.
func NodeReverted(tx *store.Tx, nodeID string, applied int64) error {
	ended, err := query(tx, `
		WHERE d.node_id = $1 AND d.state IN ('replaced', 'removed') AND d.ran
			AND d.app_id IN (SELECT id FROM apps)
			AND d.updated_at >= (SELECT MIN(created_at) FROM commands WHERE node_id = $1 AND seq > $2)
		ORDER BY d.id`, nodeID, applied)
	if err != nil {
		return err
	}
	for _, d := range ended {
		const message = "the node reverted to an earlier state; this deployment may be running again"
		if err := Update(tx, d, Change{State: api.DeploymentUnknown, Message: message}); err != nil {
			return err
		}
	}
	return nil
}
