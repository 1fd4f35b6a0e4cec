package mesh

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// revokedDuringPause reports whether automatic changes are paused after a server restore
// and, if so, returns the IDs of the nodes that were revoked or have left since then.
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

// ResetAfterRestore discards the reports of mesh nodes and makes all nodes report
// again. That includes nodes outside the mesh, which may have joined it after the
// backup.
func ResetAfterRestore(tx *store.Tx) error {
	if _, err := tx.Exec(`UPDATE node_mesh SET report = '', peer_status = '' WHERE address <> ''`); err != nil {
		return fmt.Errorf("reset mesh reports: %w", err)
	}
	_, err := node.Peers.BumpCursorsWhere(tx, `TRUE`)
	return err
}

// FleetResumed makes the nodes fetch and apply their peers documents. Call it when
// an operator resumes automatic changes after a restore from a backup.
func (s *Service) FleetResumed(tx *store.Tx) error { return s.bumpCursors(tx, `TRUE`) }

// describeDrift returns how applying d would change the address or peers of the node
// that sent r, or "" if it would not. It does not compare settings.
func describeDrift(r api.MeshReport, d api.PeersDocument) string {
	if r.Address == "" || d.Address == "" {
		return ""
	}
	if r.Address != d.Address {
		return fmt.Sprintf("the mesh address is %s, but will be %s", api.OneLine(r.Address, maxNameBytes), d.Address)
	}
	removed, added := map[string]bool{}, 0
	for _, p := range r.Peers {
		removed[p.NodeID] = true
	}
	for _, p := range d.Peers {
		if !removed[p.NodeID] {
			added++
		}
		delete(removed, p.NodeID)
	}
	if added == 0 && len(removed) == 0 {
		return ""
	}
	return fmt.Sprintf("the mesh peers will change: %d added, %d removed", added, len(removed))
}

// Differences returns the nodes whose reported mesh settings differ from the stored
// settings. After a server restore, it also returns nodes whose address or peers differ.
func Differences(tx *store.Tx) (items []api.Difference, err error) {
	nodes, err := queryMeshNodes(tx, `m.report <> ''`)
	for _, m := range nodes {
		reason := m.report.Drift
		switch actual, desired := describeSettings(m.report.Settings), describeSettings(m.settings); {
		case actual != desired:
			reason = fmt.Sprintf("the mesh is %s, but will be %s", actual, desired)
		case !m.settingsApplied():
			reason = "the node's mesh settings differ from the stored ones and will be replaced"
		case reason == "":
			continue
		}
		items = append(items, api.Difference{
			NodeID: m.id, Node: m.name, Mesh: true, NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: reason},
		})
	}
	return items, err
}
