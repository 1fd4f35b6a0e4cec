package app

import (
	"database/sql"
	"errors"
	"fmt"
	"reflect"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CommandObserver updates deployments as their commands change state, and
// supplies the secrets for deploy commands. It implements [command.Observer]
// and [command.SecretSealer].
type CommandObserver struct {
	secrets *secret.Service
}

// NewCommandObserver returns an observer to pass to [command.New].
func NewCommandObserver(secrets *secret.Service) *CommandObserver {
	return &CommandObserver{secrets: secrets}
}

// Kinds implements [command.Observer].
func (*CommandObserver) Kinds() []api.AnyKind {
	return []api.AnyKind{api.Deploy, api.Restart, api.Stop, api.Remove}
}

// CommandChanged implements [command.Observer].
func (*CommandObserver) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	switch c.Kind {
	case api.Deploy.Name():
		return followDeploy(tx, c, to, result)
	case api.Restart.Name():
		return followRestart(tx, c, to, result)
	case api.Stop.Name():
		return followStop(tx, c, to, result)
	case api.Remove.Name():
		return followRemove(tx, c, to, result)
	}
	return fmt.Errorf("unexpected command kind %q", c.Kind)
}

func deployment(tx *store.Tx, id string) (api.Deployment, error) {
	d, err := scanDeployment(tx.QueryRow(selectDeployments+`WHERE d.id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return d, api.Errorf(api.NotFound, "deployment %q not found", id)
	}
	if err != nil {
		return d, fmt.Errorf("read deployment: %w", err)
	}
	return d, nil
}

// followDeploy says what the state of a deploy command means for its
// deployment. A command sent by hand may name none.
func followDeploy(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	var payload api.DeployPayload
	if err := api.Unmarshal([]byte(c.Payload), &payload); err != nil {
		return fmt.Errorf("decode deploy payload: %w", err)
	}
	d, err := deployment(tx, payload.DeploymentID)
	if errors.Is(err, api.NotFound) || err == nil && d.CommandID != c.ID {
		return nil
	}
	if err != nil {
		return err
	}
	if c.State.Terminal() && d.State != api.DeploymentUnknown {
		return nil // a late result of what has been settled otherwise
	}
	switch to {
	case api.Acked:
		return setState(tx, d, api.DeploymentStarting, "", nil)
	case api.Succeeded:
		return deployed(tx, d, result)
	case api.Expired:
		return setState(tx, d, api.DeploymentFailed, undelivered(c), nil)
	case api.Canceled:
		return setState(tx, d, api.DeploymentFailed, canceled(c), nil)
	case api.Superseded:
		return setState(tx, d, api.DeploymentReplaced, "superseded by a newer revision before it started", nil)
	case api.Failed, api.Rejected:
		return setState(tx, d, api.DeploymentFailed, messageOf(result, "the node reported no error message"), nil)
	case api.Lost:
		return setState(tx, d, api.DeploymentUnknown, messageOf(result, "the deploy command was lost: "+c.Reason), nil)
	case api.Abandoned:
		return setState(tx, d, api.DeploymentUnknown, "an operator abandoned the deploy command: "+c.Reason, nil)
	}
	return nil
}

func undelivered(c command.Command) string {
	if c.DeliveredAt == 0 {
		return "not delivered: the command expired before the node fetched it; nothing was changed"
	}
	return "delivered, but the command expired before the node acknowledged it; nothing was changed"
}

func canceled(c command.Command) string {
	if why := api.Code(c.Reason).Description(); why != "" {
		return "not started; nothing was changed: " + why
	}
	return "canceled before the node acknowledged it; nothing was changed"
}

func messageOf(r *api.Result, otherwise string) string {
	if r == nil || r.Error == "" {
		return otherwise
	}
	return r.Error
}

// deployed makes d the one that runs, and the older ones on its node replaced;
// or d itself, when the result of a newer one was faster.
func deployed(tx *store.Tx, d api.Deployment, r *api.Result) error {
	var res api.DeployResult
	if err := api.Unmarshal(r.Output, &res); err != nil || res.Instance.ID == "" {
		return setState(tx, d, api.DeploymentUnknown, "the node reported success but no instance", nil)
	}
	newer := int64(0)
	err := eachPresent(tx, d.AppID, d.NodeID, func(other api.Deployment) error {
		switch {
		case other.ID == d.ID:
			return nil
		case other.Revision < d.Revision:
			return setState(tx, other, api.DeploymentReplaced, fmt.Sprintf("replaced by revision %d", d.Revision), nil)
		case other.State == api.DeploymentRunning || other.State == api.DeploymentStopped:
			newer = other.Revision
		}
		return nil
	})
	if err != nil {
		return err
	}
	if newer > 0 {
		return setState(tx, d, api.DeploymentReplaced, fmt.Sprintf("replaced by revision %d", newer), nil)
	}
	return setState(tx, d, api.DeploymentRunning, "", &res.Instance)
}

// eachPresent does do for every deployment of the app that may have an instance on
// the node.
func eachPresent(tx *store.Tx, app, nodeID string, do func(api.Deployment) error) error {
	rows, err := tx.Query(selectDeployments+`
		WHERE d.app_id = $1 AND d.node_id = $2 AND `+isPresent+` ORDER BY d.id`, app, nodeID)
	if err != nil {
		return fmt.Errorf("list deployments: %w", err)
	}
	list, err := store.Collect(rows, scanDeployment)
	if err != nil {
		return err
	}
	for _, d := range list {
		if err := do(d); err != nil {
			return err
		}
	}
	return nil
}

// followRestart believes a node of its own deployments only.
func followRestart(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	if to != api.Succeeded {
		return nil
	}
	var res api.RestartResult
	if api.Unmarshal(result.Output, &res) != nil {
		return nil
	}
	d, err := deployment(tx, res.DeploymentID)
	if err != nil {
		return ignoreMissing(err)
	}
	if d.NodeID != c.NodeID || d.AppID != c.AppID || !present(d) {
		return nil
	}
	return setState(tx, d, api.DeploymentRunning, "", &res.Instance)
}

func followStop(tx *store.Tx, c command.Command, to api.State, _ *api.Result) error {
	if to != api.Succeeded {
		return nil
	}
	return eachPresent(tx, c.AppID, c.NodeID, func(d api.Deployment) error {
		if wantedAfter(d, c) {
			return nil
		}
		return setState(tx, d, api.DeploymentStopped, "stopped by an operator", d.Instance)
	})
}

func followRemove(tx *store.Tx, c command.Command, to api.State, _ *api.Result) error {
	if to != api.Succeeded {
		return nil
	}
	var p api.RemovePayload
	if err := api.Unmarshal([]byte(c.Payload), &p); err != nil {
		return fmt.Errorf("decode remove payload: %w", err)
	}
	err := eachPresent(tx, c.AppID, c.NodeID, func(d api.Deployment) error {
		if wantedAfter(d, c) || p.DeploymentID != "" && p.DeploymentID != d.ID {
			return nil
		}
		return setState(tx, d, api.DeploymentRemoved, "", nil)
	})
	if err != nil {
		return err
	}
	return eachOrphan(tx, `WHERE o.app_id = $1 AND o.node_id = $2 AND ($3 = '' OR o.id = $3)`, func(o api.Orphan) error {
		return dropOrphan(tx, o, "removed by an operator")
	}, c.AppID, c.NodeID, p.DeploymentID)
}

// wantedAfter reports whether d was asked for after c: a result that comes late
// says nothing of it.
func wantedAfter(d api.Deployment, c command.Command) bool {
	return d.CreatedAt.UnixMilli() > c.CreatedAt
}

func ignoreMissing(err error) error {
	if errors.Is(err, api.NotFound) {
		return nil
	}
	return err
}

// setState writes a deployment's state, with one event, unless it is so already.
func setState(
	tx *store.Tx, d api.Deployment, to api.DeploymentState, message string, instance *api.RunningInstance,
) error {
	return write(tx, event.Record, d, to, message, instance)
}

func write(
	tx *store.Tx, record func(*store.Tx, api.Event) error, d api.Deployment,
	to api.DeploymentState, message string, instance *api.RunningInstance,
) error {
	if d.State == to && d.Message == message && reflect.DeepEqual(d.Instance, instance) {
		return nil // as most of what nodes say again
	}
	_, err := tx.Exec(`UPDATE deployments SET state = $2, message = $3, instance = $4, ran = ran OR $6,
			updated_at = CASE WHEN state = $2 THEN updated_at ELSE $5 END WHERE id = $1`,
		d.ID, to, message, store.JSON(instance), tx.Now.UnixMilli(), to == api.DeploymentRunning)
	if err != nil {
		return fmt.Errorf("set deployment state to %s: %w", to, err)
	}
	if d.State == to {
		return nil
	}
	err = record(tx, api.Event{
		Kind: "deployment_" + string(to), NodeID: d.NodeID, AppID: d.AppID, Subject: d.ID, Message: message,
	})
	if err != nil || !to.Settled() {
		return err
	}
	return dropRemoved(tx, d.AppID) // it may have been the last thing in the way
}

// dropRemoved deletes an app that is to go once it is nowhere any more. Its
// deployments stay as history.
func dropRemoved(tx *store.Tx, id string) error {
	gone, err := tx.ExecAffected(`
		DELETE FROM apps WHERE id = $1 AND removing AND NOT EXISTS (
			SELECT 1 FROM deployments d JOIN nodes n ON n.id = d.node_id
			WHERE d.app_id = $1 AND n.status = 'active' AND `+mayRun+`)`, id)
	if err != nil {
		return fmt.Errorf("delete app: %w", err)
	}
	if !gone {
		return nil
	}
	return event.Record(tx, api.Event{Kind: "app_removed", AppID: id})
}

// mayRun is a deployment that is under way or may have an instance.
const mayRun = `(d.state IN ('waiting', 'starting') OR ` + isPresent + `)`

// isPresent is present in SQL.
const isPresent = `(d.state IN ('running', 'stopped', 'unknown') OR d.state = 'failed' AND d.instance <> '')`

// present reports whether d has, or may have, an instance on its node. One that
// failed after it had run still has: it may come back.
func present(d api.Deployment) bool {
	switch d.State {
	case api.DeploymentRunning, api.DeploymentStopped, api.DeploymentUnknown:
		return true
	}
	return d.State == api.DeploymentFailed && d.Instance != nil
}

// ActiveDeployments returns the sorted IDs of the deployments that may have an
// instance on the node, including orphans.
func ActiveDeployments(tx *store.Tx, nodeID string) ([]string, error) {
	rows, err := tx.Query(`SELECT d.id FROM deployments d WHERE d.node_id = $1 AND `+isPresent+orphansToo, nodeID)
	if err != nil {
		return nil, fmt.Errorf("list active deployments: %w", err)
	}
	return store.Collect(rows, store.ScanText)
}

// orphansToo adds them to the ids of deployments.
const orphansToo = ` UNION SELECT id FROM orphans WHERE node_id = $1 ORDER BY 1`

// RunningDeployments is like [ActiveDeployments] but also includes deployments
// that are waiting or starting.
func RunningDeployments(tx *store.Tx, nodeID string) ([]string, error) {
	rows, err := tx.Query(`SELECT d.id FROM deployments d WHERE d.node_id = $1 AND `+mayRun+orphansToo, nodeID)
	if err != nil {
		return nil, fmt.Errorf("list running deployments: %w", err)
	}
	return store.Collect(rows, store.ScanText)
}

// NodeReverted handles a node whose disk was restored to an earlier state, in
// which applied is the sequence number of its last command. Deployments
// replaced or removed since then may be running again, so they become unknown
// until the node's next report. Instances of deleted apps are reported as
// orphans.
func NodeReverted(tx *store.Tx, node string, applied int64) error {
	rows, err := tx.Query(selectDeployments+`
		WHERE d.node_id = $1 AND d.state IN ('replaced', 'removed') AND d.ran AND d.app_id IN (SELECT id FROM apps)
			AND d.updated_at >= (SELECT MIN(created_at) FROM commands WHERE node_id = $1 AND seq > $2) ORDER BY d.id`,
		node, applied)
	if err != nil {
		return fmt.Errorf("list deployments: %w", err)
	}
	list, err := store.Collect(rows, scanDeployment)
	if err != nil {
		return err
	}
	for _, d := range list {
		const message = "the node reverted to an earlier state; this deployment may be running again"
		if err := setState(tx, d, api.DeploymentUnknown, message, d.Instance); err != nil {
			return err
		}
	}
	return nil
}

// NodeRemoved updates the deployments of a node that left or was revoked, and
// deletes its orphans. The deployments become failed if reason is "node_left".
// Otherwise they become unknown, because a revoked node may still be running
// them. [CommandObserver] handles deployments that are in progress.
func NodeRemoved(tx *store.Tx, nodeID, reason string) error {
	if _, err := tx.Exec(`DELETE FROM orphans WHERE node_id = $1`, nodeID); err != nil {
		return fmt.Errorf("delete orphans: %w", err)
	}
	rows, err := tx.Query(selectDeployments+`WHERE d.node_id = $1 AND `+isPresent, nodeID)
	if err != nil {
		return fmt.Errorf("list deployments: %w", err)
	}
	list, err := store.Collect(rows, scanDeployment)
	if err != nil {
		return err
	}
	for _, d := range list {
		if reason == "node_left" {
			err = setState(tx, d, api.DeploymentFailed, "the node left the cluster", nil)
		} else {
			err = setState(tx, d, api.DeploymentUnknown, "the node can no longer report its state: "+reason, d.Instance)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
