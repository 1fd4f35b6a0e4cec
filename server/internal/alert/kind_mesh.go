package alert

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// meshDown detects nodes on which the mesh has failed, or that a gateway cannot reach.
type meshDown struct{ mesh *mesh.Service }

func (meshDown) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertMeshDown, Title: "Mesh down", Enabled: true, DelayS: 120,
		Description: "The mesh has failed on a node, or a gateway cannot reach the node.",
	}
}

func (k meshDown) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	checks, err := k.mesh.Check(tx)
	found := make(map[target]finding, len(checks))
	for id, c := range checks {
		f := finding{node: c.Name}
		switch {
		case c.NotReady:
			f.status = failing
		case c.UnreachableFrom != "":
			f.status, f.detail = failing, "unreachable from "+c.UnreachableFrom
		case c.Healthy:
			f.status = healthy
		}
		found[target{ID: id}] = f
	}
	return found, err
}

// check handles a node that has an alert but that scan omitted, which happens only if
// the node is no longer in the mesh.
func (meshDown) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	if f, err := checkNode(tx, t.ID); err != nil || f.status == obsolete {
		return f, err
	}
	return finding{status: obsolete, detail: "the mesh was disabled on an affected node"}, nil
}

func (meshDown) describe(a api.Alert, detail string) (summary, remedy string) {
	return "The mesh is down on " + describeNodes(a, detail), "Find the cause with `beckon mesh status`."
}
