package node

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Document identifies a document that agents refetch when its cursor (a version
// number) changes. Its value is the name of the cursor's column in the nodes
// table.
type Document string

// Documents that have a stored cursor for each node.
const (
	Secrets Document = "secrets_cursor"
	Access  Document = "access_cursor"
	Routes  Document = "routes_cursor"
	Upgrade Document = "upgrade_cursor"
)

// BumpCursor advances the node's cursor for d and notifies the node once tx
// commits.
func (d Document) BumpCursor(tx *store.Tx, hub *nudge.Hub, nodeID string) error {
	if _, err := tx.Exec(d.bumpStatement()+`WHERE id = $2`, tx.Now.UnixMilli(), nodeID); err != nil {
		return fmt.Errorf("advance %s: %w", d, err)
	}
	tx.AfterCommit(func() { hub.Nudge(nodeID) })
	return nil
}

// BumpCursors advances the cursor for d of the active nodes that match an SQL
// condition, whose parameters start at $2. It returns their IDs without notifying them.
func (d Document) BumpCursors(tx *store.Tx, condition string, args ...any) ([]string, error) {
	rows, err := tx.Query(d.bumpStatement()+`WHERE status = 'active' AND `+condition+` RETURNING id`,
		append([]any{tx.Now.UnixMilli()}, args...)...)
	if err != nil {
		return nil, fmt.Errorf("advance %s: %w", d, err)
	}
	return store.Collect(rows, store.ScanText)
}

// bumpStatement advances a cursor to at least $1, the current time, so that a
// database restored from a backup does not reuse a value that the agent has seen.
func (d Document) bumpStatement() string {
	return fmt.Sprintf(`UPDATE nodes SET %[1]s = CASE WHEN %[1]s >= $1 THEN %[1]s + 1 ELSE $1 END `, d)
}

// StoredCursors returns the cursors of a node that are stored in the database.
// A node that is awaiting approval has only the config cursor; the appearance of
// the commands cursor is how its agent detects approval.
func StoredCursors(tx *store.Tx, id string) (c api.Cursors, err error) {
	var settings layeredSettings
	var secrets, access int64
	err = tx.QueryRow(`
		SELECT CASE WHEN status <> 'awaiting_approval' THEN commands_cursor END,
			secrets_cursor, access_cursor, NULLIF(routes_cursor, 0), NULLIF(upgrade_cursor, 0),
			`+settingsColumns+`
		FROM nodes WHERE id = $1`, id).
		Scan(&c.Commands, &secrets, &access, &c.Routes, &c.Upgrade,
			store.JSON(&settings.node), store.JSON(&settings.global))
	if err != nil {
		return c, fmt.Errorf("read cursors: %w", err)
	}
	if c.Commands != nil {
		c.Secrets, c.Access = &secrets, &access
	}
	config, err := settings.config()
	c.Config = config.Digest
	return c, err
}
