package node

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Matches reports whether sel selects the node. sel must list nodes by ID; see
// [ResolveSelector].
func (r Row) Matches(sel api.NodeSelector) bool {
	return sel.AllNodes || slices.Contains(sel.Nodes, r.ID) ||
		len(sel.Labels) > 0 && r.HasLabels(sel.Labels)
}

// ResolveSelector returns a copy of sel that lists nodes by ID. Selectors are
// stored in this form so that a node that reuses a name does not inherit secrets
// or SSH access.
//
// It returns [api.NotFound] for an unknown node and [api.NodeInactive] for one
// that was revoked or has left.
func ResolveSelector(tx *store.Tx, sel api.NodeSelector) (api.NodeSelector, error) {
	resolved := api.NodeSelector{Nodes: []string{}, Labels: api.Labels{}, AllNodes: sel.AllNodes}
	maps.Copy(resolved.Labels, sel.Labels)
	for _, ref := range sel.Nodes {
		n, err := Find(tx, ref)
		if err != nil {
			return resolved, err
		}
		if n.Status == api.StatusRevoked || n.Status == api.StatusLeft {
			return resolved, api.Errorf(api.NodeInactive,
				"node %s has status %s and cannot be selected", n.Name, n.Status)
		}
		resolved.Nodes = append(resolved.Nodes, n.ID)
	}
	slices.Sort(resolved.Nodes)
	resolved.Nodes = slices.Compact(resolved.Nodes)
	return resolved, nil
}

// SelectorWithNames reverses [ResolveSelector] for display. It omits nodes that
// were revoked or have left.
func SelectorWithNames(tx *store.Tx, sel api.NodeSelector) (api.NodeSelector, error) {
	names := []string{}
	for _, id := range sel.Nodes {
		var name string
		err := tx.QueryRow(`
			SELECT name FROM nodes WHERE id = $1 AND status NOT IN ('revoked', 'left')`, id).Scan(&name)
		switch {
		case errors.Is(err, sql.ErrNoRows):
		case err != nil:
			return sel, fmt.Errorf("read node name: %w", err)
		default:
			names = append(names, name)
		}
	}
	slices.Sort(names)
	sel.Nodes = names
	return sel, nil
}
