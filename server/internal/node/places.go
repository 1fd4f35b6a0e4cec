package node

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Matches reports whether the node is one of the places, which name nodes by id.
func (r Row) Matches(p api.NodeSelector) bool {
	return p.AllNodes || slices.Contains(p.Nodes, r.ID) || len(p.Labels) > 0 && r.HasLabels(p.Labels)
}

// ResolveSelector is p with the ids of the nodes that it names, as it is kept: whoever gets the
// name of one later does not get what that one had.
func ResolveSelector(tx *store.Tx, p api.NodeSelector) (at api.NodeSelector, err error) {
	at = api.NodeSelector{Nodes: []string{}, Labels: api.Labels{}, AllNodes: p.AllNodes}
	maps.Copy(at.Labels, p.Labels)
	for _, ref := range p.Nodes {
		n, err := Find(tx, ref)
		if err != nil {
			return at, err
		}
		if n.Status == api.StatusRevoked || n.Status == api.StatusLeft {
			return at, api.Errorf(api.NodeInactive, "node %s is %s; it gets nothing any more", n.Name, n.Status)
		}
		at.Nodes = append(at.Nodes, n.ID)
	}
	slices.Sort(at.Nodes)
	at.Nodes = slices.Compact(at.Nodes)
	return at, nil
}

// SelectorWithNames is p, as Locate made it, with the names of its nodes: of those that are not out.
func SelectorWithNames(tx *store.Tx, p api.NodeSelector) (api.NodeSelector, error) {
	names := []string{}
	for _, id := range p.Nodes {
		var name string
		err := tx.QueryRow(`SELECT name FROM nodes WHERE id = $1 AND status NOT IN ('revoked', 'left')`, id).Scan(&name)
		switch {
		case errors.Is(err, sql.ErrNoRows):
		case err != nil:
			return p, fmt.Errorf("look for the name of a node: %w", err)
		default:
			names = append(names, name)
		}
	}
	slices.Sort(names)
	p.Nodes = names
	return p, nil
}

// Document is what nodes fetch anew when its cursor has moved.
type Document string

// The documents of which a node has a cursor in the database.
const (
	Secrets Document = "secrets_cursor"
	Access  Document = "access_cursor"
)

// BumpCursor has a node fetch a document anew, and wakes it.
func (d Document) BumpCursor(tx *store.Tx, hub *nudge.Hub, node string) error {
	// The clock keeps it from coming back to what a node has seen, when the database was
	// restored from a backup.
	_, err := tx.Exec(`UPDATE nodes SET `+string(d)+` = CASE WHEN `+string(d)+` >= $2 THEN `+string(d)+` + 1 ELSE $2 END WHERE id = $1`,
		node, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("move %s: %w", d, err)
	}
	tx.After(func() { hub.Nudge(node) })
	return nil
}
