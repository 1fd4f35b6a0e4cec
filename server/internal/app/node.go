package app

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// ActiveDeployments returns the sorted IDs of the deployments that may have
// instances on a node, including orphans (deployments that the node reports but the
// server has no record of).
func ActiveDeployments(tx *store.Tx, nodeID string) ([]string, error) {
	return deploymentIDs(tx, nodeID, false)
}

// ActiveOrPendingDeployments is like [ActiveDeployments] but also includes
// deployments that are waiting or starting.
func ActiveOrPendingDeployments(tx *store.Tx, nodeID string) ([]string, error) {
	return deploymentIDs(tx, nodeID, true)
}

func deploymentIDs(tx *store.Tx, nodeID string, inProgress bool) ([]string, error) {
	ids, err := deployment.ActiveIDs(tx, nodeID, inProgress)
	if err != nil {
		return nil, err
	}
	rows, err := tx.Query(`SELECT id FROM orphans WHERE node_id = $1`, nodeID)
	if err != nil {
		return nil, fmt.Errorf("list orphans: %w", err)
	}
	orphans, err := store.Collect(rows, store.ScanText)
	return slices.Compact(slices.Sorted(slices.Values(append(ids, orphans...)))), err
}

// NodeRemoved updates the deployments of a node that left or was revoked, and
// deletes the records of its orphans and volumes. The deployments become failed
// if reason is "node_left". Otherwise they become unknown, because a revoked node
// may still be running them. [CommandHooks] handles deployments that are in progress.
func NodeRemoved(tx *store.Tx, nodeID, reason string) error {
	change := deployment.Change{
		State: api.DeploymentUnknown, Message: "the node can no longer report its state: " + reason,
	}
	if reason == "node_left" {
		change = deployment.Change{State: api.DeploymentFailed, Message: "the node left the fleet"}
	}
	active, err := deployment.Active(tx, "", nodeID)
	if err != nil {
		return err
	}
	for _, d := range active {
		if !d.Present() {
			continue
		}
		if err := deployment.Update(tx, d, change); err != nil {
			return err
		}
		if err := finishRemoval(tx, d.App); err != nil {
			return err
		}
	}
	return deleteOrphanAndVolumeRecords(tx, nodeID)
}

// PurgeNode deletes some of a removed node's rows, few enough to keep the
// transaction short. Call it until it returns false.
func PurgeNode(tx *store.Tx, nodeID string) (more bool, err error) {
	if more, err = deployment.PurgeNode(tx, nodeID); err != nil || more {
		return more, err
	}
	return false, deleteOrphanAndVolumeRecords(tx, nodeID)
}

// deleteOrphanAndVolumeRecords deletes the server's records of the orphans and
// volumes that a node has reported.
func deleteOrphanAndVolumeRecords(tx *store.Tx, nodeID string) error {
	if _, err := tx.Exec(`DELETE FROM orphans WHERE node_id = $1`, nodeID); err != nil {
		return fmt.Errorf("delete orphans: %w", err)
	}
	return volume.Delete(tx, nodeID, "", "")
}
