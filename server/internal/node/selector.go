package node

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Matches reports whether sel selects the node. sel must list nodes by ID; see
// [ResolveSelector]. No selector matches a Kubernetes cluster.
func (r Row) Matches(sel api.NodeSelector) bool {
	if r.Kind == api.NodeKindKubernetes {
		return false
	}
	return sel.AllNodes || slices.Contains(sel.Nodes, r.ID) ||
		len(sel.Labels) > 0 && r.HasLabels(sel.Labels)
}

// Select returns the active machines that match any of the selectors, which must
// list nodes by ID. The rows are sorted by name, and only their ID, name and labels are
// set. Rows can share a label map, so callers must not modify the labels. Select is
// several times faster than [ListActiveMachines], which matters in write transactions.
func Select(tx *store.Tx, selectors ...api.NodeSelector) (nodes []Row, err error) {
	var filter store.Filter
	var named []string
	onlyNamed := true
	for _, sel := range selectors {
		named, onlyNamed = append(named, sel.Nodes...), onlyNamed && !sel.AllNodes && len(sel.Labels) == 0
	}
	if onlyNamed && len(named) == 0 {
		return nil, nil
	}
	if onlyNamed && len(named) <= maxIDsPerStatement {
		filter.In("id", named)
	}
	clause, args := filter.Clause(`AND ` + IsActiveMachine)
	rows, err := tx.Query(`SELECT id, name, labels FROM nodes `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("select nodes: %w", err)
	}
	decoded := map[string]api.Labels{} // many nodes have the same labels
	nodes, err = store.Collect(rows, func(row store.Scanner) (n Row, err error) {
		var labels string
		err = row.Scan(&n.ID, &n.Name, &labels)
		if n.Labels = decoded[labels]; err == nil && n.Labels == nil {
			err = store.JSON(&n.Labels).Scan(labels)
			decoded[labels] = n.Labels
		}
		return n, err
	})
	nodes = slices.DeleteFunc(nodes, func(n Row) bool { return !slices.ContainsFunc(selectors, n.Matches) })
	slices.SortFunc(nodes, func(a, b Row) int { return cmp.Compare(a.Name, b.Name) })
	return nodes, err
}

// maxIDsPerStatement limits the number of node IDs passed as parameters to one
// statement.
const maxIDsPerStatement = 100

// ResolveSelector returns a copy of sel that lists nodes by ID. Selectors are
// stored in this form so that a node that reuses a name does not inherit secrets
// or SSH access.
//
// It returns [api.NotFound] for an unknown node, [api.NodeInactive] for one that
// was revoked or has left, and [api.WrongNodeKind] for a Kubernetes cluster.
func ResolveSelector(tx *store.Tx, sel api.NodeSelector) (api.NodeSelector, error) {
	resolved := api.NodeSelector{Nodes: []string{}, Labels: api.Labels{}, AllNodes: sel.AllNodes}
	maps.Copy(resolved.Labels, sel.Labels)
	for _, ref := range sel.Nodes {
		n, err := FindMachine(tx, ref)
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
