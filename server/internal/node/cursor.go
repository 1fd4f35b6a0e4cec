package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Document identifies a set of data that an agent fetches from the server, such as its
// secrets or routes. The agent fetches it again when its cursor (a version number)
// changes. The value of a Document is the name of the cursor's column in the nodes
// table.
type Document string

// Documents that have a stored cursor for each node.
const (
	Secrets Document = "secrets_cursor"
	Access  Document = "access_cursor"
	Routes  Document = "routes_cursor"
	Peers   Document = "peers_cursor"
	Upgrade Document = "upgrade_cursor"
)

// BumpCursor advances the node's cursor for d and notifies the node once tx
// commits.
func (d Document) BumpCursor(tx *store.Tx, hub *nudge.Hub, nodeID string) error {
	if _, err := tx.Exec(d.bumpStatement()+`WHERE id = $2`, tx.Now.UnixMilli(), nodeID); err != nil {
		return fmt.Errorf("advance %s: %w", d, err)
	}
	Invalidate(tx, nodeID)
	tx.AfterCommit(func() { hub.Nudge(nodeID) })
	return nil
}

// BumpCursorsOf is like [Document.BumpCursor] for any number of nodes.
func (d Document) BumpCursorsOf(tx *store.Tx, hub *nudge.Hub, nodes []Row) error {
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = n.ID
		Invalidate(tx, n.ID)
	}
	slices.Sort(ids) // roughly the order in which the rows are stored
	for chunk := range slices.Chunk(ids, maxIDsPerStatement) {
		args := []any{tx.Now.UnixMilli()}
		statement := d.bumpStatement() + `WHERE TRUE` + store.AndIn(&args, "id", chunk)
		if _, err := tx.Exec(statement, args...); err != nil {
			return fmt.Errorf("advance %s: %w", d, err)
		}
	}
	tx.AfterCommit(func() {
		for _, id := range ids {
			hub.Nudge(id)
		}
	})
	return nil
}

// BumpCursorsWhere advances the cursor for d on every node that matches both
// [IsActiveMachine] and an SQL condition, whose parameters start at $2. It returns the
// IDs of those nodes, but does not notify them.
func (d Document) BumpCursorsWhere(tx *store.Tx, condition string, args ...any) ([]string, error) {
	rows, err := tx.Query(d.bumpStatement()+`WHERE `+IsActiveMachine+` AND `+condition+` RETURNING id`,
		append([]any{tx.Now.UnixMilli()}, args...)...)
	if err != nil {
		return nil, fmt.Errorf("advance %s: %w", d, err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	for _, id := range ids {
		Invalidate(tx, id)
	}
	return ids, err
}

// bumpStatement returns an UPDATE statement without a WHERE clause. The statement
// advances a cursor to at least $1, the current time in milliseconds, so that a
// database restored from a backup does not reuse a value that the agent has seen.
func (d Document) bumpStatement() string {
	return fmt.Sprintf(`UPDATE nodes SET %[1]s = CASE WHEN %[1]s >= $1 THEN %[1]s + 1 ELSE $1 END `, d)
}

// StoredCursors returns the cursors of a node that are stored in the database, or
// one of the errors of [Service.CheckJoined]. A node that is awaiting approval has
// only the config cursor; the appearance of the commands cursor is how its agent
// detects approval. A Kubernetes cluster has only the config and commands cursors.
func (s *Service) StoredCursors(ctx context.Context, id string) (api.Cursors, error) {
	state, err := s.joinedState(ctx, id)
	if err != nil {
		return api.Cursors{}, err
	}
	c := api.Cursors{Config: state.configDigest}
	if state.status != api.StatusAwaitingApproval {
		c.Commands = &state.commands
	}
	if c.Commands == nil || state.kind == api.NodeKindKubernetes {
		return c, nil
	}
	c.Secrets, c.Access = &state.secrets, &state.access
	if state.routes != 0 {
		c.Routes = &state.routes
	}
	if state.peers != 0 {
		c.Peers = &state.peers
	}
	if state.upgrade != 0 {
		c.Upgrade = &state.upgrade
	}
	return c, nil
}
