package controller

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Redeploy deploys an app's current revision to a node again, so that the app gets
// the current database credentials. Stopped services stay stopped.
//
// It does nothing while the node is offline or something else is changing the app,
// so call it until the node has a new deployment. It returns the error of
// [command.Service.CheckNode] if the node cannot accept the deploy.
func (c *Controller) Redeploy(tx *store.Tx, appName, nodeID string) error {
	d, err := loadDesired(tx, appName)
	if err != nil || d.id == "" || d.removing || d.operationPending || d.next.State == api.RolloutRunning {
		return err
	}
	f, err := c.loadFleet(tx, nodeID)
	if err != nil || len(f.nodes) == 0 {
		return err
	}
	all, err := observeWithAttempts(tx, d, nodeID)
	if err != nil {
		return err
	}
	n := f.appNodes(all)[0]
	if !n.Online || n.unreported || n.orphan || n.commandPending || !deployment.Live(n.state) {
		return nil
	}
	current, err := deployment.Get(tx, n.deploymentID)
	if err != nil {
		return err
	}
	t := target{keepStopped: true}
	if t.revision, err = revision.Get(tx, current.RevisionID); err != nil {
		return err
	}
	if err := lockApp(tx, d.id); err != nil {
		return err
	}
	_, err = c.deploy(tx, t, n)
	return err
}

// HasReported reports whether the server can rely on its record of a node's apps. After
// the server is restored from a backup, it is false until the node reports its apps.
func HasReported(tx *store.Tx, nodeID string) (reported bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) = 0 FROM unreported_nodes WHERE node_id = $1`, nodeID).Scan(&reported)
	if err != nil {
		return false, fmt.Errorf("check whether the node has reported: %w", err)
	}
	return reported, nil
}

// databaseDifferences lists the databases that are not in their desired state: those
// that block a node drain, have a name conflict or are waiting for a new password. If
// nodeID is not empty, it lists only the databases that block the drain of that node.
func databaseDifferences(tx *store.Tx, nodeID string) (items []api.Difference, err error) {
	var filter store.Filter
	filter.Require(`d.removed_at = 0 AND n.status = 'active'`)
	filter.Add("d.node_id = ?", nodeID)
	clause, args := filter.Clause("ORDER BY d.name")
	records, err := dbrecord.Select(tx, clause, args...)
	for _, r := range records {
		change := api.NodeApp{Database: r.Name, Action: api.PlacementBlocked}
		switch {
		case r.NodeDraining:
			change.Reason = "cannot be drained: a database stays on its node; " +
				"remove the database, and recreate it elsewhere with `beckon db create --from-backup`"
		case nodeID != "":
			continue
		case r.NameConflictNode != "":
			change.Reason = fmt.Sprintf("node %s has another database with this name; see `beckon db show %s`",
				r.NameConflictNode, r.Name)
		case r.PasswordStale && r.CommandID == "":
			change.Action = api.PlacementUpdate
			change.Reason = "gets a new password, and its linked apps are redeployed; " +
				"see `beckon db show " + r.Name + "`"
		default:
			continue
		}
		items = append(items, api.Difference{NodeID: r.NodeID, Node: r.Node, NodeApp: change})
	}
	return items, err
}
