package ingress

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ResetAfterRestore discards the ingress settings that nodes have reported, and makes
// all nodes report again. That includes nodes whose stored settings disable ingress,
// because it may have been enabled after the backup was taken.
func ResetAfterRestore(tx *store.Tx) error {
	tx.InvalidateCache()
	if _, err := tx.Exec(`UPDATE node_ingress SET reported_settings = ''`); err != nil {
		return fmt.Errorf("reset ingress reports: %w", err)
	}
	_, err := node.Routes.BumpCursorsWhere(tx, `TRUE`)
	return err
}

// FleetResumed makes the nodes fetch and apply their ingress configuration. Call
// it when an operator resumes automatic changes after a restore from a backup.
func (s *Service) FleetResumed(tx *store.Tx) error { return s.bumpCursors(tx, `TRUE`) }

// Differences returns the nodes whose reported and stored settings differ.
func Differences(tx *store.Tx) (items []api.Difference, err error) {
	proxies, err := queryProxies(tx, `i.reported_settings NOT IN ('', i.settings)`)
	for _, p := range slices.DeleteFunc(proxies, proxy.settingsApplied) {
		reason := "the node's ingress settings differ from the stored ones and will be replaced"
		if actual, desired := describeSettings(*p.reported), describeSettings(p.settings); actual != desired {
			reason = fmt.Sprintf("ingress is %s, but will be %s", actual, desired)
		}
		items = append(items, api.Difference{
			NodeID: p.nodeID, Node: p.node, NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: reason},
		})
	}
	return items, err
}
