package mesh

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func isFleetPaused(tx *store.Tx) (bool, error) {
	since, err := fleetpause.Since(tx)
	return !since.IsZero(), err
}

// revokedDuringPause reports whether the fleet is paused after a restore and, if so,
// returns the IDs of the nodes that were revoked or have left since then.
func revokedDuringPause(tx *store.Tx) (paused bool, ids []string, err error) {
	since, err := fleetpause.Since(tx)
	if err != nil || since.IsZero() {
		return false, nil, err
	}
	rows, err := tx.Query(`
		SELECT id FROM nodes WHERE status IN ('revoked', 'left') AND revoked_at >= $1 ORDER BY id`, since.UnixMilli())
	if err != nil {
		return true, nil, fmt.Errorf("list revoked nodes: %w", err)
	}
	ids, err = store.Collect(rows, store.ScanText)
	return true, ids, err
}

// ResetAfterRestore discards the reports of mesh nodes and makes all nodes send new
// ones. That includes nodes outside the mesh, which may have joined it after the
// backup.
func ResetAfterRestore(tx *store.Tx) error {
	if _, err := tx.Exec(`UPDATE node_mesh SET report = '', peer_status = '' WHERE address <> ''`); err != nil {
		return fmt.Errorf("reset mesh reports: %w", err)
	}
	_, err := node.Peers.BumpCursors(tx, `TRUE`)
	return err
}

// FleetResumed makes the nodes fetch and apply their peers documents. Call it when
// an operator resumes automatic changes after a restore from a backup.
func (s *Service) FleetResumed(tx *store.Tx) error { return s.bumpCursors(tx, `TRUE`) }

// Differences returns the nodes whose reported and stored settings differ.
func Differences(tx *store.Tx) (items []api.Difference, err error) {
	members, err := queryMembers(tx, `m.report <> ''`)
	for _, m := range members {
		if m.settingsApplied() {
			continue
		}
		reason := "the node's mesh settings differ from the stored ones and will be replaced"
		if actual, desired := describeSettings(m.report.Settings), describeSettings(m.settings); actual != desired {
			reason = fmt.Sprintf("the mesh is %s, but will be %s", actual, desired)
		}
		items = append(items, api.Difference{
			NodeID: m.id, Node: m.name, Mesh: true, NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: reason},
		})
	}
	return items, err
}
